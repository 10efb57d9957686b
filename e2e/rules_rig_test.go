package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// sideBySide runs subtests that mostly wait at the same time, however few processors there are.
func sideBySide(t *testing.T, cases map[string]func(*testing.T)) {
	var all sync.WaitGroup
	for name, run := range cases {
		all.Go(func() { t.Run(name, run) })
	}
	all.Wait()
}

// worker describes a member with the defaults of its library. It uses no proxy if its group ends in -direct.
func (r *rulesRig) worker(kind client.Kind, group string, number int) client.Spec {
	spec := client.Spec{Kind: kind, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: group, ID: fmt.Sprint("pod-", number),
		Mode: client.Explicit, Defaults: true, Work: time.Millisecond}
	if isDirect(group) {
		spec.Bootstrap = r.cluster.Bootstrap()
	}
	return spec
}

func isDirect(group string) bool { return strings.HasSuffix(group, "-direct") }

func (r *rulesRig) producer(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.cluster.Nodes[0].Client()), kgo.DefaultProduceTopic(r.topic))...)
	noError(r, err)
	r.Cleanup(cl.Close)
	return cl
}

// produceBatches writes batches of 500 records to each partition.
func (r *rulesRig) produceBatches(batches int) {
	cl := r.producer(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
	for range batches {
		for i := range 500 * r.partitions {
			record := &kgo.Record{Partition: i / 500, Value: bytes.Repeat([]byte{'a' + byte(i%26)}, 100)}
			cl.Produce(r.Context(), record, func(_ *kgo.Record, err error) {
				if err != nil {
					r.Error(err)
				}
			})
		}
		noError(r, cl.Flush(r.Context()))
	}
}

// stream writes so many records a second until stop is called, which returns their number.
func (r *rulesRig) stream(perSecond int) (stop func() int) {
	cl := r.producer(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	ctx, cancel := context.WithCancel(r.Context())
	var writing sync.WaitGroup
	records := 0
	writing.Go(func() {
		tick := time.NewTicker(time.Second / time.Duration(perSecond))
		defer tick.Stop()
		for began := time.Now(); ctx.Err() == nil; <-tick.C {
			for ; records < int(time.Since(began).Seconds()*float64(perSecond)); records++ {
				cl.Produce(context.Background(), kgo.StringRecord("job"), nil)
			}
		}
	})
	return func() int {
		cancel()
		writing.Wait()
		noError(r, cl.Flush(r.Context()))
		return records
	}
}

// setRules replaces the rules, and returns when the proxy has put them in force.
func (r *rulesRig) setRules(rules string) (inForce time.Time) {
	isRules := func(e *event.Event) bool { return e.Control != nil && e.Control.Kind == event.KindRules }
	before := len(r.lines(isRules))
	noError(r, os.WriteFile(r.file, []byte(rules), 0o600))
	testkit.Within(r, time.Minute, "the new rules", func() bool {
		all := r.lines(isRules)
		if len(all) > before {
			inForce = all[before].At()
		}
		return len(all) > before
	})
	return inForce
}

// lines returns the chosen lines that the audit log has so far, apart from acknowledgements.
func (r *rulesRig) lines(chosen func(*event.Event) bool) (all []*event.Event) {
	text, _ := os.ReadFile(r.proxy.Audit)
	for line := range bytes.Lines(text) {
		if bytes.Contains(line, []byte(`"type":"share.ack"`)) {
			continue
		}
		if e, err := event.Parse(line); err == nil && chosen(e) { // the last one may be incomplete
			all = append(all, e)
		}
	}
	return all
}

// deliveries returns the lines about the deliveries to a group.
func (r *rulesRig) deliveries(group string) []*event.Event {
	return r.lines(func(e *event.Event) bool { return e.Type == event.TypeAcquire && e.Target.Group == group })
}

// acks returns what members have acknowledged after a time, by their own output, in the order of time.
func acks(after time.Time, members ...*client.Client) (all []client.Event) {
	for _, m := range members {
		for _, e := range m.Events() {
			if e.Event == "ack" && e.At.After(after) {
				all = append(all, e)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b client.Event) int { return a.At.Compare(b.At) })
	return all
}

// acceptances returns how often members have accepted each record.
func acceptances(members ...*client.Client) map[client.Record]int {
	times := map[client.Record]int{}
	for _, e := range acks(time.Time{}, members...) {
		if e.Type == "accept" {
			times[client.Record{Partition: e.Partition, Offset: e.Offset}]++
		}
	}
	return times
}

// awaitAcks waits until each member has acknowledged a record after a time.
func (r *rulesRig) awaitAcks(after time.Time, members ...*client.Client) {
	for _, m := range members {
		testkit.Within(r, 3*time.Minute, "a record for "+m.ID+" of "+m.Group, func() bool { return len(acks(after, m)) > 0 })
	}
}

// stopWithoutErrors stops members, and fails if a library has told its application of an error.
func (r *rulesRig) stopWithoutErrors(members ...*client.Client) {
	for _, m := range members {
		events := m.Events()
		noError(r, m.Stop())
		if i := slices.IndexFunc(events, func(e client.Event) bool { return e.Error != nil }); i >= 0 && !isDirect(m.Group) && !isCountingError(*events[i].Error) {
			r.Errorf("%s of %s has seen the error %q, want none", m.ID, m.Group, *events[i].Error)
		}
	}
}

// isCountingError is for the test client of franz-go, which cannot assign results to batches while its library fetches ahead.
func isCountingError(text string) bool { return text == "a result for no acknowledgement" }

func (r *rulesRig) hasMetric(line string) bool {
	text, err := r.proxy.Metrics(r.Context())
	noError(r, err)
	return strings.Contains(text, "\nackproxy_"+line+"\n")
}

func (r *rulesRig) metric(g *gateway.Gateway, name string) float64 {
	sums, err := gateway.Sums(r.Context(), g.Admin)
	noError(r, err)
	return sums[name]
}

// awaitPausedRounds waits until rules have paused so many further fetches for each broker.
func (r *rulesRig) awaitPausedRounds(rounds int) {
	paused := func() float64 { return r.metric(r.proxy, `ackproxy_limited_fetches_total{reason="rule"}`) }
	want := paused() + float64(rounds*len(r.cluster.Nodes))
	testkit.Within(r, time.Minute, "paused fetches", func() bool { return paused() >= want })
}
