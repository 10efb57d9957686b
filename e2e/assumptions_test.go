package e2e

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// A script comes under one of these rules by the name of its group, or for as long as it uses a client id.
const assumptionRules = `rules:
- {name: paused-group, match: {type: fetch, group: "*-paused"}, do: {pause: true}}
- {name: paused-client, match: {type: fetch, group: "*", client_id: paused}, do: {pause: true}}
- {name: cap, match: {type: fetch, group: "*", client_id: capped}, do: {max_records: 1}}
- {name: rate, match: {type: fetch, group: "*", client_id: slow}, do: {rate_per_member: 0.001}}
- {name: delay, match: {type: release, group: "*-delayed"}, do: {delay: 4s}}`

// TestAssumptions: clients that do what brokers allow, and the usual libraries never do. Each script runs through a proxy
// with audit, dead letters and rules, and without one. The client must see the same, each Reject must have its letter, and
// the audit log must have exactly the deliveries, acknowledgements and lapses that there were.
//
// No script sends ApiVersions or Metadata, so the proxy learns nothing from a client's.
//
// Three subtests show a limit. Pipelined fetches can each take the whole allowance of a rate, and the member then waits
// longer. A delay holds up all groups on its connection, within their locks. A rule on client_id takes a member out
// only if its heartbeats have that id. proxy/second_connection_test.go has the cases that need exact timing.
func TestAssumptions(t *testing.T) {
	if gateway.Direct() {
		t.Skip("the test has controls without ackproxy")
	}
	rig := newRulesRig(t, sharedCluster(t, oneBroker), assumptionRules, true)
	rig.produce(rawRecords)
	topics, err := rig.cluster.Admin().ListTopics(t.Context(), rig.topic)
	noError(t, err)

	// The audit log is complete only when the proxy has stopped. So each subtest waits for all scripts before it checks.
	var lines []*event.Event
	var letters []*kgo.Record
	var scripts, subtests sync.WaitGroup
	collected := make(chan struct{})
	defer subtests.Wait()
	defer close(collected)
	for i, c := range unusualClients {
		scripts.Add(1)
		scriptEnded := sync.OnceFunc(scripts.Done)
		subtests.Go(func() {
			defer scriptEnded() // if it fails, or is not selected
			t.Run(c.name, func(t *testing.T) {
				run := func(side string) *rawRun {
					r := &rawRun{T: t, rig: rig, topicID: topics[rig.topic].ID, proxied: side == "proxied", prefix: fmt.Sprint(rig.topic, "-", i, "-", side)}
					t.Log("the run:", side)
					c.script(r)
					return r
				}
				control := run("direct")
				proxied := run("proxied")
				proxied.closeConnections()
				scriptEnded()
				<-collected
				for n, g := range proxied.groups {
					g.check(t, control.groups[n], letters, lines)
				}
			})
		})
	}
	scripts.Wait()
	lines = audited(t, rig.proxy)
	letters, err = deadletter.Read(t.Context(), rig.cluster.Bootstrap(), "dlq."+rig.topic)
	noError(t, err)
	t.Logf("%d audit lines, %d dead letters", len(lines), len(letters))
}

// unusualClients has the scripts. Each breaks a habit of clients on which a proxy could come to rely.
var unusualClients = []struct {
	name   string
	script func(*rawRun)
}{
	// One connection to each broker.
	{"acknowledges on another connection", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(6))
		r.send(other, m.acknowledge(offsetsAs(policy.Renew, 0, 5)))
		r.send(other, m.acknowledge(offsets(0, 2)))
		r.send(other, m.fetchWith(0, offsets(3, 5)))
	}},
	{"fetches on two connections in turn", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(2))
		r.send(other, m.fetchWith(2, offsets(0, 1)))
		r.send(c, m.fetch(2))
		r.send(other, m.fetchWith(2, offsets(2, 5))) // of both connections
		r.send(c, m.fetch(2))
		r.send(r.dial("worker"), m.acknowledge(offsets(6, 9)))
	}},
	{"ends its session on another connection", func(r *rawRun) {
		c, m := r.begin()
		m.fetchRest(c)
		r.send(r.dial("worker"), m.ending().acknowledge(offsets(0, 5)))
		successor := r.join(c, m.group)
		r.send(c, successor.fetch(4))
		r.send(c, successor.acknowledge(offsets(6, 9)))
	}},
	{"closes a connection that only acknowledged", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(4))
		r.send(other, m.acknowledge(offsets(0, 1)))
		r.hangUp(other)
		r.send(c, m.acknowledge(offsets(2, 3)))
	}},
	{"closes a connection that fetched in the session of another", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(2))
		r.send(other, m.fetch(2))
		r.hangUp(other)
		r.send(c, m.acknowledge(offsets(0, 3)))
	}},
	{"closes the connection that opened its session", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(4))
		m.fetchRest(other)
		r.addBystander(m.group)
		r.hangUp(c) // the broker takes back the records of both connections
		successor := r.join(other, m.group)
		for again := 0; again < rawRecords; {
			again += r.send(other, successor.fetch(rawRecords))[0]
		}
		r.send(other, successor.acknowledge(offsets(0, 9)))
	}},
	{"is a stranger who knows the id of a member", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		r.send(r.dial("stranger"), m.acknowledge(offsets(0, 3)))
	}},

	// One request at a time.
	{"pipelines", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(2), m.fetch(2))
		r.send(c, m.acknowledge(offsets(0, 1)), m.fetch(2), m.fetchWith(2, offsets(2, 3)), m.fetch(2))
		r.send(c, m.acknowledge(offsets(4, 5)), m.acknowledge(offsets(6, 7)), m.ending().acknowledge(offsets(8, 9)))
	}},
	{"pipelines under a pause", func(r *rawRun) { pipelineUnder(r, "paused", 0) }},
	{"pipelines under a cap", func(r *rawRun) { pipelineUnder(r, "capped", 1) }},
	{"pipelines under a rate", func(r *rawRun) {
		c, m := r.begin()
		c.ClientID = "slow"
		// Fetches that are under way together can each take the whole allowance. The member then waits for that much longer.
		burst := r.send(c, m.fetch(2), m.fetch(2), m.fetch(2))
		r.Logf("three fetches have brought %v records", burst)
		r.wantAtMost(1, burst)
		r.wantAtMost(0, r.send(c, m.fetchWith(2, offsets(0, 0)), m.fetch(2)))
		c.ClientID = "worker"
		m.fetchRest(c)
		r.send(c, m.acknowledge(offsets(1, 9)))
	}},

	// One group, and one member, on a connection.
	{"has two groups on a connection", func(r *rawRun) {
		c, m := r.begin()
		founder := r.join(c, r.newGroup("other", time.Minute))
		twin := r.outsider(founder.group)
		twin.ID = m.ID // only the group tells the two apart
		r.send(c, m.fetch(4), twin.fetch(6))
		r.send(c, twin.acknowledge(offsets(0, 3)), m.ending().acknowledge(offsets(0, 3)), twin.acknowledge(offsets(4, 5)))
	}},
	{"has two members on a connection", func(r *rawRun) {
		c, m := r.begin()
		other := r.join(c, m.group)
		r.send(c, m.fetch(4), other.fetch(4))
		r.send(c, m.ending().acknowledge(offsets(0, 3)), other.acknowledge(offsets(4, 7)))
	}},
	{"has a paused group beside another", func(r *rawRun) {
		c, m := r.begin()
		paused := r.join(c, r.newGroup("paused", time.Minute))
		records := r.pausedRecords()
		r.send(c, paused.fetch(records), m.fetch(4), paused.fetch(records))
		r.send(c, paused.fetch(records), m.acknowledge(offsets(0, 3)))
	}},
	{"has a paused member beside another", func(r *rawRun) {
		c, m := r.begin()
		paused := r.join(c, m.group)
		r.send(c, paused.fetch(2))
		c.ClientID = "paused"
		records := r.pausedRecords()
		r.send(c, paused.fetchWith(records, offsets(0, 1)))
		c.ClientID = "worker"
		r.send(c, m.fetch(4))
		r.send(c, m.acknowledge(offsets(2, 5)))
	}},
	{"has a delayed group beside another", func(r *rawRun) {
		// The acknowledgements of the other group wait behind the Release, so the delay must leave them half of their lock.
		const lock = 7 * time.Second
		c := r.dial("worker")
		delayed := r.join(c, r.newGroup("delayed", time.Minute))
		delayed.group.longestDelay = lock / 2
		m := r.join(c, r.newGroup("plain", lock))
		r.send(c, delayed.fetch(2), m.fetch(4))
		r.send(c, delayed.acknowledge(offsetsAs(policy.Release, 0, 1)), m.acknowledge(offsets(0, 3)))
	}},

	// ApiVersions first.
	{"fetches in version 1 under a cap", func(r *rawRun) {
		// The cap needs version 2, and the proxy must know by itself that the broker has it.
		c, m := r.begin()
		c.ClientID = "capped"
		for len(m.group.history) < rawRecords {
			r.wantAtMost(1, r.send(c, m.fetch(rawRecords).inVersion(1)))
		}
		r.send(c, m.acknowledge(offsets(0, 9)).inVersion(1))
	}},

	// A heartbeat before a fetch.
	{"never sends a heartbeat", func(r *rawRun) {
		_, founder := r.begin() // a group is served only once it has had a member
		m := r.outsider(founder.group)
		c := r.dial("worker")
		r.send(c, m.fetch(4))
		r.send(c, m.acknowledge(offsets(0, 3)))
	}},
	{"leaves its group before it acknowledges", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		m.memberEpoch = -1
		m.heartbeat(c)
		r.send(c, m.acknowledge(offsets(0, 3)))
	}},

	// The same client id everywhere.
	{"has a client id for each connection", func(r *rawRun) {
		threeConnections(r, r.dial("heartbeats"), r.dial("fetches"), r.dial("acknowledgements"))
	}},
	{"has no client id", func(r *rawRun) {
		nameless := func() *attack.Conn {
			c := r.dial("")
			c.NullID = true
			return c
		}
		threeConnections(r, nameless(), nameless(), nameless())
	}},
	{"is taken out by a client id that it sends only once", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		c.ClientID = "paused"
		r.send(c, m.acknowledge(offsets(0, 1)))
		c.NullID = true
		m.heartbeat(c)
		r.wantTakenOut(m.group)
		r.wantAtMost(0, r.send(c, m.fetchWith(2, offsets(2, 3))))
		c.NullID, c.ClientID = false, "worker"
		m.fetchRest(c)
		r.send(c, m.acknowledge(offsets(4, 9)))
	}},
	{"is taken out by the client id of its heartbeats", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		m.heartbeat(r.dial("paused"))
		r.wantTakenOut(m.group)
		r.send(r.dial("acknowledgements"), m.acknowledge(offsets(0, 3)))
	}},
	{"is paused by the client id of its fetches", func(r *rawRun) {
		heartbeats, m := r.begin()
		c := r.dial("fetches")
		r.send(c, m.fetch(4))
		c.ClientID = "paused"
		r.wantAtMost(0, r.send(c, m.fetch(2)))
		m.heartbeat(heartbeats)
		if got := r.rig.members(m.Group); got != 1 {
			r.Errorf("the group has %d members, want 1: the rule does not match the heartbeats", got)
		}
		c.ClientID = "fetches"
		m.fetchRest(c)
		r.send(r.dial("acknowledgements"), m.acknowledge(offsets(0, 9)))
	}},

	// A session that is closed.
	{"never ends its session", func(r *rawRun) {
		c, m := r.begin()
		m.fetchRest(c)
		r.send(c, m.acknowledge(offsets(0, 5)))
		r.addBystander(m.group)
		r.hangUp(c)
		c = r.dial("worker")
		successor := r.join(c, m.group)
		r.send(c, successor.fetch(4))
		r.send(c, successor.acknowledge(offsets(6, 9)))
	}},
	{"opens its session again", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		m.Epoch = 0
		r.send(c, m.fetch(2))
		r.send(c, m.acknowledge(offsets(0, 5)))
	}},
	{"opens its session again on another connection", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(4))
		m.Epoch = 0
		r.send(other, m.fetch(2))
		r.send(other, m.acknowledge(offsets(0, 5)))
	}},
	{"moves its session and closes the old connection", func(r *rawRun) {
		c, m := r.begin()
		other := r.dial("worker")
		r.send(c, m.fetch(4))
		m.Epoch = 0
		r.send(other, m.fetch(2))
		r.hangUp(c)
		r.send(other, m.acknowledge(offsets(0, 5)))
	}},

	// The usual form of requests.
	{"never lets a fetch wait", func(r *rawRun) {
		c, m := r.begin()
		for len(m.group.history) < rawRecords {
			q := m.fetch(2)
			q.Request.(*kmsg.ShareFetchRequest).MaxWaitMillis = 0
			r.send(c, q)
		}
		r.send(c, m.acknowledge(offsets(0, 9)))
	}},
	{"changes the version within a session", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(rawRecords).inVersion(1))
		r.send(c, m.acknowledge(offsets(0, 1)))
		r.send(c, m.acknowledge(offsets(2, 3)).inVersion(1))
		r.send(c, m.fetchWith(0, offsets(4, 5)))
		r.send(c, m.fetchWith(0, offsets(6, 9)).inVersion(1))
	}},
	{"sends only ShareFetch", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(2))
		r.send(c, m.fetchWith(2, offsets(0, 1)))
		r.send(c, m.ending().fetchWith(0, offsets(2, 3)))
	}},
	{"acknowledges backwards with ShareAcknowledge", func(r *rawRun) {
		c, m := r.begin()
		m.fetchRest(c)
		for offset := int64(rawRecords - 1); offset >= 0; offset-- {
			r.send(c, m.acknowledge(offsets(offset, offset)))
		}
	}},
	{"acknowledges a partition that has left its session", func(r *rawRun) {
		c, m := r.begin()
		r.send(c, m.fetch(4))
		q := m.fetch(0)
		forgetting := q.Request.(*kmsg.ShareFetchRequest)
		forgetting.Topics = nil
		forgetting.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: r.topicID, Partitions: []int32{0}}}
		r.send(c, q)
		r.send(c, m.acknowledge(offsets(0, 3)))
	}},
}

// pipelineUnder mixes fetches and acknowledgements under the rule for a client id, which lets a fetch take so many records.
func pipelineUnder(r *rawRun, clientID string, most int) {
	c, m := r.begin()
	r.send(c, m.fetch(4))
	c.ClientID = clientID
	r.wantAtMost(most, r.send(c, m.fetch(2), m.acknowledge(offsets(0, 1)), m.fetchWith(2, offsets(2, 3)), m.fetch(2)))
	c.ClientID = "worker"
	m.fetchRest(c)
	r.send(c, m.acknowledge(offsets(4, 9)))
}

func threeConnections(r *rawRun, heartbeats, fetches, acknowledgements *attack.Conn) {
	m := r.join(heartbeats, r.newGroup("plain", time.Minute))
	r.send(fetches, m.fetch(4))
	m.heartbeat(heartbeats)
	r.send(acknowledgements, m.acknowledge(offsets(0, 3)))
}

// pausedRecords returns how many records a paused member asks for. The control has no rule, so it pauses itself.
func (r *rawRun) pausedRecords() int32 {
	if r.proxied {
		return 4
	}
	return 0
}
