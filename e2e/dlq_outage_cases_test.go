package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The acknowledgement types.
const (
	accepts  = 1
	releases = 2
	rejects  = 3
)

// storageError is the error that a client gets for a withheld partition.
const storageError = 56

// exhaust uses up the quota with one record of partition 0. That record still gets its dead letter: brokers throttle
// only the requests after it.
func (c *modeCase) exhaust() {
	if !c.join() {
		return
	}
	x, err := c.hand.Acknowledge(attack.Ack{Types: attack.Rejects})
	if err != nil || x.Codes[c.partition(0)] != 0 {
		c.wrong("the first record: %+v, %v", x, err)
	}
	c.forget()
}

// reject rejects two records between others, all at their first delivery. It checks the request that reached the broker
// and the answer that the client got.
func (c *modeCase) reject() {
	first := int64(0)
	if c.failure == "throttled" {
		first = 1
	} else if !c.join() {
		return
	}
	start := time.Now()
	types := slices.Concat(attack.Repeat(3-int(first), accepts), attack.Repeat(2, rejects), attack.Repeat(5, accepts))
	x, err := c.hand.Acknowledge(attack.Ack{First: first, Last: 9, Types: types}, attack.Ack{Partition: 1, Last: 9, Types: []int8{accepts}})
	if c.mode == "close" {
		if err == nil || c.at() != nil {
			c.wrong("answered %+v; %+v reached the broker", x, c.at())
		}
		return
	}
	if err != nil {
		c.wrong("%v", err)
		return
	}
	want := int16(0)
	switch c.mode {
	case "spool", "forward":
		c.sent(0, first, rejects)
	case "release":
		c.sent(0, first, releases)
	case "withhold":
		want = storageError
		c.unsent(0)
	}
	c.sent(1, 0, accepts)
	if got := x.Codes; x.Top != 0 || got[c.partition(0)] != want || got[c.partition(1)] != 0 {
		c.wrong("after %v, the client is told %d, %v", time.Since(start), x.Top, got)
	}
}

func (c *modeCase) partition(p int32) tap.Target { return tap.Target{Topic: c.id, Partition: p} }

// at returns the group's last request with acknowledgements that reached the broker.
func (c *modeCase) at() *tap.Exchange {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reached[c.topic]
}

// forget clears what at returns.
func (c *modeCase) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.reached, c.topic)
}

// sent checks the acknowledgements of a partition that reached the broker, from offset first to 9: all are Accepts,
// except 3 and 4.
func (c *modeCase) sent(p int32, first int64, middle int8) {
	x := c.at()
	if x == nil {
		c.wrong("nothing reached the broker")
		return
	}
	want := map[int64]int8{}
	for o := first; o <= 9; o++ {
		want[o] = accepts
	}
	want[3], want[4] = middle, middle
	if got := x.Acks[c.partition(p)]; fmt.Sprint(got) != fmt.Sprint(want) || x.Top != 0 || x.Codes[c.partition(p)] != 0 {
		c.wrong("partition %d reached the broker as %v, which said %d, %d", p, got, x.Top, x.Codes[c.partition(p)])
	}
}

func (c *modeCase) unsent(p int32) {
	if x := c.at(); x != nil && len(x.Acks[c.partition(p)]) > 0 {
		c.wrong("partition %d reached the broker as %v", p, x.Acks)
	}
}

// spooled checks the mode spool: after the answer to a Reject, both dead letters are in the spool.
func (c *modeCase) spooled() {
	kept, _, err := outage.Spooled(c.spoolDir())
	if err != nil {
		c.wrong("%v", err)
		return
	}
	for _, id := range c.lettersOf() {
		if !kept[id] != (c.failure == "large") {
			c.wrong("in the spool: %v: %v", id, kept[id])
		}
	}
}

// drained checks the mode spool after the repair: both dead letters reach their topic.
func (c *modeCase) drained() {
	bootstrap := c.source.Bootstrap()
	if c.failure != "throttled" {
		bootstrap = c.fakes.Bootstrap(c.failure)
		if err := c.fakes.Repair(c.t.Context(), c.failure, "dlq."+c.topic); err != nil {
			c.wrong("%v", err)
			return
		}
	}
	if err := testkit.Until(within(c.t, time.Minute), "the letters to be delivered", func(ctx context.Context) bool {
		kept, _, err := outage.Spooled(c.spoolDir())
		return err == nil && !kept[c.lettersOf()[0]] && !kept[c.lettersOf()[1]]
	}); err != nil {
		c.wrong("%v", err)
		return
	}
	c.letters(bootstrap)
}

// letters checks the dead-letter topic. Both records are there, unchanged. Those that were too large have no payload.
func (c *modeCase) letters(bootstrap string) {
	all, err := deadletter.Read(c.t.Context(), bootstrap, "dlq."+c.topic)
	if err != nil {
		c.wrong("%v", err)
		return
	}
	found := map[string]string{}
	for _, l := range all {
		found[outage.ID(l.Headers)] = string(l.Value)
	}
	for i, id := range c.lettersOf() {
		want := string(outage.Value(c.failure, 0, 3+i))
		if c.failure == "large" {
			want = ""
		}
		if got, ok := found[id]; !ok || got != want {
			c.wrong("letter %s: %v, a value of %d bytes", id, ok, len(got))
		}
	}
}

// pausesGroup reports whether the dead letters have no place. One that is too large would never get any.
func (c *modeCase) pausesGroup() bool {
	return c.mode != "spool" && c.mode != "forward" && c.failure != "large"
}

// isPaused checks that released records keep their attempts during the fault.
func (c *modeCase) isPaused() {
	c.awaitLog("dead letters wait in memory")
	if c.mode != "release" || c.failure == "throttled" { // throttling ends by itself
		return
	}
	if got, err := c.hand.Fetch(within(c.t, 2*time.Second), 1, 1); err == nil {
		c.wrong("came during the fault: %v", got)
	}
}

// resumesAfterRepair does not wait for the end of throttling, which can take a minute.
func (c *modeCase) resumesAfterRepair() bool {
	if c.failure == "throttled" {
		return false
	}
	if err := c.fakes.Repair(c.t.Context(), c.failure, "dlq."+c.topic); err != nil {
		c.wrong("%v", err)
		return false
	}
	return c.awaitLog("have a place again")
}

func (c *modeCase) awaitLog(text string) bool {
	err := testkit.Until(within(c.t, time.Minute), text, func(context.Context) bool {
		return slices.ContainsFunc(strings.Split(c.gateway.Logs(1000), "\n"), func(line string) bool {
			return strings.Contains(line, text) && strings.Contains(line, `"group":"`+c.topic+`"`)
		})
	})
	if err != nil {
		c.wrong("%v", err)
	}
	return err == nil
}

// again checks the mode release: both records are redelivered. Their Reject at the last delivery is withheld if the
// fault lasts, and otherwise gets dead letters.
func (c *modeCase) again() {
	got := c.fetch(1, 2)
	if want := fmt.Sprint(map[tap.Target]map[int64]int16{c.partition(0): {3: 2, 4: 2}}); fmt.Sprint(got) != want {
		c.wrong("came again: %v", got)
	}
	c.forget()
	x, err := c.hand.Acknowledge(attack.Ack{First: 3, Last: 4, Types: attack.Rejects})
	switch {
	case err != nil || (x.Codes[c.partition(0)] == storageError) == c.pausesGroup():
		c.wrong("told %+v, %v", x, err)
	case c.pausesGroup():
		c.letters(c.fakes.Bootstrap(c.failure))
	default:
		c.unsent(0)
	}
}

// comesBack checks the mode withhold: nothing of the partition was settled, and all its records are redelivered after
// their locks expire.
func (c *modeCase) comesBack() {
	n := 10
	if c.failure == "throttled" {
		n = 9
	}
	if got := c.fetch(2, n/2); got[c.partition(0)][3] != 2 || got[c.partition(0)][4] != 2 || len(got[c.partition(1)]) > 0 {
		c.wrong("came again: %v", got)
	}
}

// gone checks the mode forward: the records are lost, as configured. A dead letter that was only slow may exist.
func (c *modeCase) gone() {
	if c.failure == "slow" || c.failure == "missing" {
		return
	}
	bootstrap := c.fakes.Bootstrap(c.failure)
	if c.failure == "throttled" {
		bootstrap = c.source.Bootstrap()
	}
	all, err := deadletter.Read(c.t.Context(), bootstrap, "dlq."+c.topic)
	if err != nil {
		c.wrong("%v", err)
		return
	}
	for _, l := range all {
		if id := outage.ID(l.Headers); id == c.lettersOf()[0] || id == c.lettersOf()[1] {
			c.wrong("letter %s is there", id)
		}
	}
}

// reconnects checks the mode close: the member lost its records with its connection, and gets them again on the next
// one.
func (c *modeCase) reconnects() {
	if err := c.hand.Dial(); err != nil {
		c.wrong("%v", err)
		return
	}
	n := 10
	if c.failure == "throttled" {
		n = 9
	}
	got := c.fetch(2, n)
	if len(got[c.partition(0)])+len(got[c.partition(1)]) == n+9 { // after the pause, records come one at a time
		for partition, last := range c.fetch(1, 1) { // the session still has both partitions
			maps.Copy(got[partition], last)
		}
	}
	if len(got[c.partition(0)]) != n || len(got[c.partition(1)]) != 10 || got[c.partition(0)][3] != 2 {
		c.wrong("came again: %v", got)
	}
}
