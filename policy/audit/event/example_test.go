package event_test

import (
	"bufio"
	"fmt"
	"log"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// auditLog has one event, with only the fields that the example reads.
const auditLog = `{"v":1,"type":"share.ack","target":{"group":"billing","topic":"orders","partition":0},` +
	`"ack":{"asked":[{"first":10,"last":12,"type":"reject"}],"forwarded":"same"},"verdict":{"state":"refused"}}`

// An acknowledgement is only what the client has asked for. The verdict says whether the broker has applied it.
func ExampleParse() {
	lines := bufio.NewScanner(strings.NewReader(auditLog))
	for lines.Scan() {
		e, err := event.Parse(lines.Bytes())
		if err != nil {
			log.Print(err) // a killed proxy can leave half a line
			continue
		}
		for _, ack := range e.Ack.Asked {
			fmt.Println(e.Target.Topic, ack.First, ack.Last, ack.Type, e.Verdict.State)
		}
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
	// Output: orders 10 12 reject refused
}
