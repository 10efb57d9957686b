// This program uses the name that 0644c096 added for policies that withhold an acknowledgement.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
)

func main() {
	edit := policy.Ack{Offset: 7}.Withhold(56, "later")
	fmt.Println(edit.First, edit.Last, edit.ErrorCode, edit.Reason)
}
