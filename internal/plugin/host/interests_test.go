package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

func init() {
	plugins["interested"] = func() {
		sdk.Serve(func(config []byte) (policy.Policy, error) {
			p := &interested{}
			err := json.Unmarshal(config, p)
			for _, gone := os.Stat(p.WaitsWhile); gone == nil; _, gone = os.Stat(p.WaitsWhile) {
				time.Sleep(time.Millisecond)
			}
			return p, err
		})
	}
}

// interested has the methods for deliveries and lapses, whatever it declares. Its verdict lists what it has got.
type interested struct {
	Wants      sdk.Interests
	WaitsWhile string // it does not start while this file exists
	IsWriter   bool

	mu    sync.Mutex
	calls []string
}

func (*interested) Name() string { return "interested" }
func (p *interested) Traits() policy.Traits {
	return policy.Traits{Budget: testkit.Patience, WritesDeadLetters: p.IsWriter}
}
func (p *interested) Interests() sdk.Interests  { return p.Wants }
func (p *interested) Observe(o *policy.Outcome) { p.add("outcome %v", o.Request.DeliveryLimit) }
func (p *interested) Dropped(n uint64)          { p.add("dropped %d", n) }
func (p *interested) Delivered(d *policy.Delivery) {
	p.add("delivery %s/%d", d.Topic, d.Acquired[0].First)
}
func (p *interested) Lapsed(l *policy.Lapse) { p.add("lapse %v", l.DeliveryLimit) }

func (p *interested) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{Reason: p.add("request %v", r.DeliveryLimit)}, nil
}

func (p *interested) add(format string, args ...any) (all string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = slices.Compact(append(p.calls, fmt.Sprintf(format, args...)))
	return strings.Join(p.calls, ", ")
}

// launchInterested calls whileLoading before the plugin has declared anything, and returns when it runs.
func launchInterested(t *testing.T, wants sdk.Interests, whileLoading func(*Plugin)) *Plugin {
	loading := t.TempDir()
	s := spec(t, "interested", nil)
	s.Config, _ = json.Marshal(&interested{Wants: wants, WaitsWhile: loading})
	s.TopicName = func(codec.UUID) (string, bool) { return "orders", true }
	s.DeliveryLimits = &policy.DeliveryLimits{Groups: map[string]int{"billing": 3}}

	p, err := Launch(s, logTo(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })

	whileLoading(p)
	if err := errors.Join(os.Remove(loading), p.FirstStart(t.Context())); err != nil {
		t.Fatal(err)
	}
	return p
}

// More deliveries come than the queue takes. They displace no outcome, and only a plugin that wants them misses them.
func TestDeliveriesAndLapsesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	const always = "outcome {3 configured}, request {3 configured}"
	for want, wants := range map[string]sdk.Interests{
		always:                            {},
		"lapse {3 configured}, " + always: {Lapses: true},
		"dropped 1, delivery orders/7, " + always:                       {Deliveries: true},
		"dropped 1, lapse {3 configured}, delivery orders/7, " + always: {Deliveries: true, Lapses: true},
	} {
		p := launchInterested(t, wants, func(p *Plugin) {
			delivery := policy.Delivery{Group: "billing", Acquired: []policy.Acquisition{{First: 7, Last: 7}}}
			p.Lapsed(&policy.Lapse{Delivery: delivery})
			for range maxLeases {
				p.Delivered(&delivery)
			}
			clear(delivery.Acquired) // the proxy reuses it
			p.Observe(&policy.Outcome{Request: *request("billing")})
		})

		events := uint64(1)
		if wants.Lapses {
			events++
		}
		if wants.Deliveries {
			events += maxLeases - 1
		}
		testkit.Eventually(t, "all events", func() bool { return p.Stats().Observed >= events })
		if got, err := decide(p, "billing", testkit.Patience); got.Reason != want {
			t.Errorf("with %+v: got %q and the error %v, want %q", wants, got.Reason, err, want)
		}
	}
}

type rejectsAll struct{}

func (rejectsAll) Name() string          { return "rejects" }
func (rejectsAll) Traits() policy.Traits { return policy.Traits{} }

func (rejectsAll) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{Edits: []policy.Edit{{TopicID: topicID, Type: policy.Reject}}}, nil
}

func TestOnlyDeclaredTypesAreDecided(t *testing.T) {
	t.Parallel()
	var partition codec.AckPartition
	partition.Batches.Append(codec.AckBatch{Types: []byte{byte(policy.Accept)}})
	topic := codec.AckTopic{TopicID: topicID}
	topic.Partitions.Append(partition)
	accept := &policy.Request{}
	accept.Topics.Append(topic)

	newChain := func(p *Plugin, earlier ...policy.Member) *policy.Chain {
		chain, err := policy.NewChain(append(earlier, policy.Member{Policy: p, Filter: p, Repeatable: true})...)
		if err != nil {
			t.Fatal(err)
		}
		return chain
	}
	expectCall := func(name string, chain *policy.Chain, want bool) {
		trail := chain.Decide(t.Context(), accept, nil).Trail
		if got := trail[len(trail)-1].Took > 0; got != want {
			t.Errorf("%s: the plugin was called: got %v, want %v", name, got, want)
		}
	}

	p := launchInterested(t, sdk.Interests{AckTypes: []int8{policy.Reject}}, func(p *Plugin) {
		expectCall("before the first start", newChain(p), true)
	})
	expectCall("an Accept", newChain(p), false)

	changing := newChain(p, policy.Member{Policy: rejectsAll{}})
	expectCall("an Accept that has become a Reject", changing, true)
	if changing.Probe(p.Name(), accept, nil) != nil {
		t.Error("got a probe that would skip the plugin, want none")
	}

	p.Close()
	expectCall("while the plugin is down", newChain(p), false)
}

func TestAssumedLimitRisesWithoutBuiltinObserver(t *testing.T) {
	request := &policy.Request{Held: []policy.Held{{Acquired: []policy.Acquisition{{DeliveryCount: 7}}}}}
	m := new(policyv1.Request)
	fillDeliveryLimit(m, new(policy.DeliveryLimits), request)
	if got := m.GetDeliveryLimit().GetCount(); got != 7 {
		t.Errorf("got the limit %d, want 7", got)
	}
}
