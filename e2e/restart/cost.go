package restart

import (
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Cost is what restarts cost one or more members.
type Cost struct {
	Redelivered int             // redeliveries that a member or the audit saw
	Failed      int             // records whose acknowledgement failed, for a member or in the audit
	Gaps        []time.Duration // for each restart: the longest time between two of a member's polls that returned records
}

// String returns the numbers. For the gaps, it has the median.
func (c Cost) String() string {
	gap := time.Duration(0)
	if len(c.Gaps) > 0 {
		gap = slices.Sorted(slices.Values(c.Gaps))[len(c.Gaps)/2]
	}
	return fmt.Sprintf("redelivered=%d failed_acks=%d gap_ms=%d", c.Redelivered, c.Failed, gap.Milliseconds())
}

func (c *Cost) add(other Cost) {
	c.Redelivered += other.Redelivered
	c.Failed += other.Failed
	c.Gaps = append(c.Gaps, other.Gaps...)
}

// delivery is the delivery of a record to the only member of a group.
type delivery struct {
	partition int32
	offset    int64
	count     int // begins at 1; 0: does not matter
}

// costOf counts the cost for the only member of a group, from the member's output and from the audit.
func costOf(group string, events []client.Event, lines []*event.Event, restarts []span) Cost {
	again, failed := map[delivery]bool{}, map[delivery]bool{}
	var polls []time.Time
	for _, e := range events {
		switch {
		case e.Event == "poll":
			polls = append(polls, e.At)
		case e.Event == "ack" && e.DeliveryCount > 1:
			again[delivery{e.Partition, e.Offset, e.DeliveryCount}] = true
		case e.Event == "result" && e.Error != nil:
			for _, o := range e.Offsets {
				failed[delivery{e.Partition, o, 0}] = true
			}
		}
	}
	for _, l := range lines {
		if l.Target.Group != group {
			continue
		}
		if l.Type == "share.acquire" {
			for _, r := range l.Lease.Ranges {
				for o := r.First; o <= r.Last && r.Count > 1; o++ {
					again[delivery{l.Target.Partition, int64(o), r.Count}] = true
				}
			}
		}
		if l.Type == "share.ack" && l.Verdict.State != "accepted" {
			for _, r := range l.Ack.Asked {
				for o := r.First; o <= r.Last; o++ {
					failed[delivery{l.Target.Partition, int64(o), 0}] = true
				}
			}
		}
	}
	return Cost{len(again), len(failed), gaps(polls, restarts)}
}

// settle is how long a restart may still delay records after the new process is ready.
const settle = time.Second

// gaps returns, for each restart, the longest time between two polls that overlaps the restart.
func gaps(polls []time.Time, restarts []span) []time.Duration {
	var all []time.Duration
	for _, s := range restarts {
		longest := time.Duration(0)
		for i := 1; i < len(polls); i++ {
			if polls[i].After(s.from) && polls[i-1].Before(s.to.Add(settle)) {
				longest = max(longest, polls[i].Sub(polls[i-1]))
			}
		}
		all = append(all, longest)
	}
	return all
}
