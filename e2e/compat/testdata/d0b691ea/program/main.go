// This program uses names that 0e88ad46 added for programs that embed the proxy.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/chaos"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

func main() {
	fmt.Println(spool.Options{MaxAgeAbove: 1}.MaxAgeAbove)
	fmt.Println(chaos.Do{}.FetchError, redrive.Result{}.ShareGroups)
}
