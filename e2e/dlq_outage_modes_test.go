package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// failureModes has the settings for a dead letter that cannot be written, and the expected fates of the offsets of all
// cases together. Each case rejects two records. The throttled case rejects one more before, which is produced.
// A mode without "produced" pauses its groups, and writes some dead letters whenever their faults end.
var failureModes = []struct {
	name, config string
	fates        map[string]int
}{
	{"spool", "on_failure: [spool, release, withhold]", map[string]int{"spooled": 8, "produced": 3}}, // a record that is too large goes without its payload
	{"release", "too_large: on_failure, on_failure: [release, withhold]", map[string]int{"released": 10, "withheld": 2}},
	{"withhold", "too_large: on_failure, on_failure: [withhold]", map[string]int{"withheld": 10}},
	{"forward", "too_large: on_failure, on_failure: [forward]", map[string]int{"forwarded": 10, "produced": 1}},
	{"close", "too_large: on_failure, on_failure: [close]", map[string]int{"closed": 10}},
}

// failures has the faults of the dead-letter topics. "slow" answers only after its repair.
var failures = []string{"slow", "missing", "unauthorised", "throttled", "large"}

// The throttled cases hold their records while later ones join, and then most cases reject at once. The lock leaves time
// for that on a busy machine. The budget leaves time for the several attempts to write a record that is too large.
const (
	modesLock   = 15 * time.Second
	modesBudget = 4 * time.Second
)

// modesRig is a broker with a tap, and a proxy for each mode.
type modesRig struct {
	source *kafka.Cluster
	fakes  *outage.Fakes
	ready  map[string]*gateway.Gateway

	mu      sync.Mutex
	reached map[string]*tap.Exchange // by group: the last request with acknowledgements
}

// modeCase is one mode with one fault. It has its own topic and group.
type modeCase struct {
	*modesRig
	t             *testing.T
	mode, failure string
	topic         string
	id            kadm.TopicID
	gateway       *gateway.Gateway
	hand          *outage.Hand
}

// TestDeadLetterFailures: each failure mode does what it says, whatever the fault of the dead-letter topic. Accepts of
// other partitions in the same request succeed.
func TestDeadLetterFailures(t *testing.T) {
	r := newModesRig(t)
	var cases []*modeCase
	for _, m := range failureModes {
		r.start(t, m.name, m.config)
		for _, f := range failures {
			cases = append(cases, r.prepare(t, m.name, f))
		}
	}
	// The cases of the spool come first. The large one must produce in time, so it runs alone. The throttled one must see
	// its throttling end, which takes longer with each case: all clients of the policies share one quota.
	for _, c := range cases {
		if c.failure == "throttled" {
			c.exhaust()
		}
		if c.rejectsAlone() {
			c.reject()
			c.spooled()
		}
	}
	noError(t, outage.Throttle(t.Context(), r.source, false)) // throttling that has begun goes on
	each := func(of func(*modeCase) func()) {                 // run all cases in parallel: most of the time is waiting
		var all sync.WaitGroup
		for _, c := range cases {
			if f := of(c); f != nil {
				all.Go(f)
			}
		}
		all.Wait()
	}
	each(func(c *modeCase) func() { return map[bool]func(){false: c.reject}[c.rejectsAlone()] })
	each(func(c *modeCase) func() {
		if c.mode == "spool" && !c.rejectsAlone() { // those were checked before: brokers throttle only for some seconds
			return c.spooled
		}
		return map[bool]func(){true: c.isPaused}[c.pausesGroup()]
	})
	each(func(c *modeCase) func() { // from here on, faults may be repaired
		next := map[string]func(){
			"spool": c.drained, "release": c.again, "withhold": c.comesBack, "forward": c.gone, "close": c.reconnects,
		}[c.mode]
		return func() {
			if !c.pausesGroup() || c.resumesAfterRepair() {
				next()
			}
		}
	})
	for _, m := range failureModes {
		got, err := outage.Fates(t.Context(), r.ready[m.name])
		if m.fates["produced"] == 0 {
			delete(got, "produced")
		}
		if err != nil || fmt.Sprint(got) != fmt.Sprint(m.fates) {
			t.Errorf("%s: offsets by what became of them are %v instead of %v, %v", m.name, got, m.fates, err)
		}
	}
}

func newModesRig(t *testing.T) *modesRig {
	r := &modesRig{source: exclusiveCluster(t, oneBroker), reached: map[string]*tap.Exchange{}, ready: map[string]*gateway.Gateway{}}
	node := r.source.Nodes[0]
	seen, err := tap.Listen(node.Relayed(), node.RelayTarget(), nil, func(x *tap.Exchange) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(x.Acks) > 0 {
			r.reached[x.Group] = x
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := seen.Close(); err != nil {
			t.Error(err)
		}
	})
	if r.fakes, err = outage.NewFakes(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.fakes.Close)
	if err := outage.Throttle(t.Context(), r.source, true); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := outage.Throttle(context.Background(), r.source, false); err != nil {
			t.Error(err)
		}
	})
	return r
}

// start starts the proxy of a mode.
func (r *modesRig) start(t *testing.T, mode, config string) {
	var clusters, rules []string
	for _, f := range failures {
		bootstrap := r.fakes.Bootstrap(f)
		if f == "throttled" {
			bootstrap = r.source.Bootstrap()
		}
		clusters = append(clusters, fmt.Sprintf("%s: {bootstrap: [%q]}", f, bootstrap))
		rules = append(rules, fmt.Sprintf("{match: {topic: %q}, cluster: %s}", "*-"+f, f))
	}
	text := fmt.Sprintf("policies:\n- name: dlq\n  builtin: dlq\n  config: {cluster: {bootstrap: [%q]}, source: {bootstrap: [%[1]q]}, clusters: {%s}, rules: [%s], budget: %v, create: false, infer: false, %s}\n",
		r.source.Bootstrap(), strings.Join(clusters, ", "), strings.Join(rules, ", "), modesBudget, config)
	path := filepath.Join(dir(t), "ackproxy.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r.ready[mode] = proxy(t, r.source, gateway.Options{Upstream: r.source.Nodes[0].Relayed(), Args: []string{"--config", path}})
}

// prepare creates the topic of a case, with ten records in each of two partitions, and its group.
func (r *modesRig) prepare(t *testing.T, mode, failure string) *modeCase {
	c := &modeCase{modesRig: r, t: t, mode: mode, failure: failure, topic: fmt.Sprintf("%s-%s-%s", t.Name(), mode, failure), gateway: r.ready[mode]}
	var err error
	if c.id, err = r.source.CreateTopic(t.Context(), c.topic, 2); err != nil {
		t.Fatal(err)
	}
	if err := r.source.ShareGroup(t.Context(), c.topic, map[string]string{"share.record.lock.duration.ms": fmt.Sprint(modesLock.Milliseconds()), "share.delivery.count.limit": "2"}); err != nil {
		t.Fatal(err)
	}
	if failure == "throttled" {
		if _, err := r.source.CreateTopic(t.Context(), "dlq."+c.topic, 2); err != nil {
			t.Fatal(err)
		}
	} else if err := r.fakes.Create(t.Context(), failure, "dlq."+c.topic); err != nil {
		t.Fatal(err)
	}
	var all []*kgo.Record
	for p := range int32(2) {
		for o := range 10 {
			all = append(all, &kgo.Record{Topic: c.topic, Partition: p, Key: []byte{byte(o)}, Value: outage.Value(failure, p, o)})
		}
	}
	if err := r.source.Client().ProduceSync(t.Context(), all...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *modeCase) rejectsAlone() bool {
	return c.mode == "spool" && (c.failure == "throttled" || c.failure == "large")
}

// join joins the group and acquires all records.
func (c *modeCase) join() (joined bool) {
	var err error
	if c.hand, err = outage.Join(c.gateway.Bootstrap(), c.topic, c.topic, c.id); err != nil {
		c.wrong("%v", err)
		return false
	}
	c.t.Cleanup(func() { c.hand.Close() })
	return c.fetch(2, 10) != nil
}

// fetch acquires n records of each partition. It returns nil if they do not arrive.
func (c *modeCase) fetch(partitions int32, n int) map[tap.Target]map[int64]int16 {
	got, err := c.hand.Fetch(within(c.t, 30*time.Second), partitions, n)
	if err != nil {
		c.wrong("%v", err)
		return nil
	}
	return got
}

func (c *modeCase) wrong(format string, args ...any) {
	c.t.Helper()
	c.t.Errorf("%s, %s: %s", c.mode, c.failure, fmt.Sprintf(format, args...))
}

// lettersOf returns the dead-letter ids of the two rejected records.
func (c *modeCase) lettersOf() []string {
	prefix := c.topic + "/" + codec.UUID(c.id).String() + "/0/"
	return []string{prefix + "3", prefix + "4"}
}

func (c *modeCase) spoolDir() string {
	return dlq.SpoolDir(filepath.Join(c.gateway.Dir, "state"), "dlq")
}
