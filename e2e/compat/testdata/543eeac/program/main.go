// This program uses the types of 543eeac that apidiff reports as changed, and prints what they do.
package main

import (
	"encoding/json"
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

func main() {
	c, err := dlq.Parse([]byte(`{"cluster": {"bootstrap": ["k:1"]}, "spool": {"max_age": "1h"}, "rules": [{"match": {"group": "a*"}, "topic": "dlq.a"}]}`))
	fmt.Println(err, c.SpoolLimits, c.SpoolAge, c.GroupDefaults, c.Lock, c.Rules[0].Match, c.Rules[0].Group)

	// No other module could name the type of these addresses.
	c.Cluster.Bootstrap = append(c.Cluster.Bootstrap, "k:2")
	_, err = c.Cluster.Options()
	fmt.Println(err, string(c.Cluster.Bootstrap[1]))

	var event audit.Event
	fmt.Println(json.Unmarshal([]byte(`{"v": 1, "stream": {"seq": 7}, "type": "share.ack"}`), &event), event.Stream.Seq, event.Type)
}
