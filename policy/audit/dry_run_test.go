package audit

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

// However many dry runs there are, the lines keep their size, and each rule that they name has its exact count, once.
func TestDryRunsInLines(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{1, 20, 256} {
		const each = 200
		o := answered(share(t, orders(0,
			batch(0, 2*each-1, slices.Repeat([]int8{policy.Reject, policy.Accept}, each)...))), row(ordersID, 0, 0))
		o.Decision = &policy.Decision{}
		for offset := int64(0); offset < 2*each; offset += 2 {
			for rule := range rules {
				o.Decision.DryRuns = append(o.Decision.DryRuns, policy.DryRun{
					TopicID: ordersID,
					First:   offset,
					Last:    offset,
					Would:   "change",
					From:    policy.Reject,
					To:      policy.Release,
					Policy:  "rules",
					Reason:  fmt.Sprint("rule r", rule),
				})
			}
		}

		otherTopic, otherPartition := o.Decision.DryRuns[0], o.Decision.DryRuns[0]
		otherTopic.TopicID = otherID
		otherPartition.Partition = 1
		o.Decision.DryRuns = append(o.Decision.DryRuns, otherTopic, otherPartition)

		lines, events := audit(t, o)
		named, omitted := 0, 0
		for i, e := range events {
			if len(lines[i]) > 8<<10 {
				t.Errorf("line length: got %d bytes, want it within the limit of 8 KiB", len(lines[i]))
			}
			for _, a := range e.Policy {
				omitted += a.Omitted
				if a.Action == "dry_run" && a.Records == each && a.Ranges[0].To == "release" && e.Ack.Forwarded.Same {
					named++
				}
			}
		}

		if named+omitted != rules || named < min(rules, 20) {
			t.Errorf("of %d rules, %d are named and %d omitted; want all counted, and the first 20 named",
				rules, named, omitted)
		}
	}
}
