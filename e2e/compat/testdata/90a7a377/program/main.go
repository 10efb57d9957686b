// This program uses the name that 90a7a377 added for policies that observe lapses.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
)

func main() {
	lapse := policy.Lapse{Why: policy.LeaderChanged, NewLeaderUnseen: true}
	fmt.Println(lapse.Why, lapse.NewLeaderUnseen)
}
