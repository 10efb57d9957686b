package audit

import (
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestVerdicts lists how the broker's responses are interpreted.
func TestVerdicts(t *testing.T) {
	t.Parallel()
	ok, bad := row(ordersID, 4, 0), row(ordersID, 4, 121)
	for _, c := range []struct {
		name         string
		reply        func(*policy.Reply)
		state, scope string
		code         int16 // -1: null
		errorName    string
		reason       string
		anomaly      string
	}{
		{name: "not refused", reply: rows(ok), state: "accepted", scope: "partition", errorName: "NONE"},
		{
			name:      "refused",
			reply:     rows(bad),
			state:     "refused",
			scope:     "partition",
			code:      121,
			errorName: "INVALID_RECORD_STATE",
		},
		{
			name:      "two rows, the later one not zero",
			reply:     rows(ok, bad),
			state:     "refused",
			scope:     "partition",
			code:      121,
			errorName: "INVALID_RECORD_STATE",
		},
		{
			name:      "two rows, the earlier one not zero",
			reply:     rows(bad, ok),
			state:     "refused",
			scope:     "partition",
			code:      121,
			errorName: "INVALID_RECORD_STATE",
		},
		{
			name:      "rows of others",
			reply:     rows(row(otherID, 4, 121), row(ordersID, 5, 121), ok),
			state:     "accepted",
			scope:     "partition",
			errorName: "NONE",
		},
		{name: "no row", reply: rows(row(ordersID, 5, 0)), state: "unknown", scope: "partition", code: -1,
			reason: "partition_missing_in_reply", anomaly: "partition_missing_in_reply"},
		{
			name:      "top level",
			reply:     top(123),
			state:     "refused",
			scope:     "request",
			code:      123,
			errorName: "INVALID_SHARE_SESSION_EPOCH",
		},
		{
			name:      "session limit",
			reply:     top(133),
			state:     "refused",
			scope:     "request",
			code:      133,
			errorName: "SHARE_SESSION_LIMIT_REACHED",
		},
		{name: "top level beats rows", reply: func(r *policy.Reply) { rows(ok)(r); top(122)(r) },
			state: "refused", scope: "request", code: 122, errorName: "SHARE_SESSION_NOT_FOUND"},
		{name: "a code of no release", reply: top(999), state: "refused", scope: "request", code: 999},
		{
			name:      "unknown server error",
			reply:     rows(row(ordersID, 4, -1)),
			state:     "refused",
			scope:     "partition",
			code:      -1,
			errorName: "UNKNOWN_SERVER_ERROR",
		},
		{
			name:      "leader",
			reply:     rows(row(ordersID, 4, 6)),
			state:     "refused",
			scope:     "partition",
			code:      6,
			errorName: "NOT_LEADER_OR_FOLLOWER",
		},
		{name: "lost", reply: func(r *policy.Reply) { rows(ok)(r); r.State = policy.Lost },
			state: "unknown", scope: "request", code: -1, reason: "reply_lost"},
		{name: "unreadable", reply: func(r *policy.Reply) { r.State = policy.Unreadable },
			state: "unknown", scope: "request", code: -1, reason: "reply_unreadable"},
		{name: "no reply given", reply: func(r *policy.Reply) { *r = policy.Reply{} },
			state: "unknown", scope: "request", code: -1, reason: "reply_not_seen"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := share(t, orders(4, batch(10, 12, 1)))
			c.reply(&o.Reply)
			_, events := audit(t, o)
			if len(events) != 1 {
				t.Fatalf("%d events, want 1", len(events))
			}

			e, v := events[0], events[0].Verdict
			if e.Type != "share.ack" || v.State != c.state || v.Scope != c.scope || v.ErrorName != c.errorName ||
				v.Reason != c.reason {
				t.Errorf("got %s with verdict %+v, want share.ack with %q %q %q %q",
					e.Type, v, c.state, c.scope, c.errorName, c.reason)
			}

			known := c.state != "unknown"
			if known != (v.ErrorCode != nil) || known && *v.ErrorCode != c.code || known != (v.AnsweredBy == "broker") {
				t.Errorf("got code %v from %q, want %d from the broker unless the state is unknown",
					v.ErrorCode, v.AnsweredBy, c.code)
			}

			var want []string
			if c.anomaly != "" {
				want = []string{c.anomaly}
			}
			if !slices.Equal(e.Anomalies, want) {
				t.Errorf("anomalies %q, want %q", e.Anomalies, want)
			}
		})
	}
}

func rows(r ...policy.PartitionResult) func(*policy.Reply) {
	return func(reply *policy.Reply) { reply.Partitions = r }
}

func top(code int16) func(*policy.Reply) {
	return func(reply *policy.Reply) { reply.ErrorCode = code }
}

// TestOneEventAPartition: each partition with acknowledgements has one event. Entries without batches have none.
func TestOneEventAPartition(t *testing.T) {
	t.Parallel()
	o := share(t, orders(0, batch(0, 1, 1)), orders(1),
		part{otherID, 0, orders(0, batch(5, 5, 2), batch(6, 9, 3)).batches})
	o.Request.Carrier, o.Request.APIKey = policy.ShareFetch, 78
	answered(o, row(otherID, 0, 0), row(ordersID, 0, 121), row(ordersID, 1, 0))

	_, events := audit(t, o)
	if len(events) != 2 {
		t.Fatalf("%d events, want 2", len(events))
	}

	first, second := events[0], events[1]
	if first.Verdict.State != "refused" || second.Verdict.State != "accepted" {
		t.Errorf("verdicts: got %s and %s, want refused and accepted", first.Verdict.State, second.Verdict.State)
	}
	if first.Target.Topic != "orders.v1" || first.Target.TopicNameFrom != "metadata-cache" ||
		first.Target.TopicID != ordersID.String() {
		t.Errorf("first target: got %+v, want orders.v1 from the metadata cache, with its id", first.Target)
	}
	if second.Target.Topic != "" || second.Target.TopicNameFrom != "unknown" ||
		second.Target.TopicID != otherID.String() {
		t.Errorf("second target: got %+v, want only the topic id", second.Target)
	}
	if len(second.Ack.Asked) != 2 || second.Ack.Records != 5 || second.Ack.Mode != "not_observable" {
		t.Errorf("second ack: got %+v, want 2 ranges, 5 records and mode not_observable", second.Ack)
	}

	if first.Request.API != "ShareFetch" || first.Request.Carrier != "share_fetch" || first.ID == second.ID {
		t.Errorf("got request %+v and ids %s, %s; want a ShareFetch and different ids",
			first.Request, first.ID, second.ID)
	}
}

// TestRepeatedPartition: a partition that appears several times in a request has one event with one verdict. Replaced
// ranges are not counted.
func TestRepeatedPartition(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		entries []part
		anomaly string
		records event.Offset
	}{
		{"the same again", []part{orders(4, batch(0, 4, 1)), orders(4, batch(0, 4, 1))}, "duplicate_ack", 5},
		{"another type", []part{orders(4, batch(0, 4, 1)), orders(4, batch(0, 4, 3))}, "conflicting_acks", 5},
		{"other offsets", []part{orders(4, batch(0, 4, 1)), orders(5, batch(9, 9, 1)), orders(4, batch(5, 5, 1))},
			"conflicting_acks", 1},
		{"more batches", []part{orders(4, batch(0, 4, 1)), orders(4, batch(0, 4, 1), batch(5, 5, 1))},
			"conflicting_acks", 6},
		{"three", []part{orders(4, batch(0, 4, 1)), orders(4, batch(7, 7, 2)), orders(4, batch(0, 4, 1))},
			"conflicting_acks", 5},
		{"nothing", []part{orders(4, batch(0, 4, 1)), orders(4), orders(4)}, "conflicting_acks", 0},
		{"nothing in between", []part{orders(4), orders(4, batch(0, 4, 1)), orders(4), orders(4, batch(5, 5, 1))},
			"conflicting_acks", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, events := audit(t, answered(share(t, c.entries...), row(ordersID, 4, 0), row(ordersID, 5, 0)))
			e := events[0]
			if !slices.Equal(e.Anomalies, []string{c.anomaly}) || e.Ack.Records != c.records ||
				e.Verdict.State != "accepted" {
				t.Errorf("got anomalies %q, %d records, %s; want %q, %d, accepted",
					e.Anomalies, e.Ack.Records, e.Verdict.State, c.anomaly, c.records)
			}

			n, superseded := 0, 0
			for _, p := range c.entries {
				if p.index == 4 {
					n += len(p.batches)
				}
			}

			for _, r := range e.Ack.Asked {
				if r.Superseded {
					superseded++
				}
			}

			if len(e.Ack.Asked) != n || superseded == 0 || (superseded == n) != (c.records == 0) {
				t.Errorf("%d ranges, want %d; %d superseded", len(e.Ack.Asked), n, superseded)
			}
		})
	}
}

// TestManyPartitions has so many partitions that the map is used. The response has its rows in reverse order, and one
// is missing. Replaced entries appear in the summary.
func TestManyPartitions(t *testing.T) {
	t.Parallel()
	const n = 48
	var entries []part
	var rows []policy.PartitionResult
	for i := range int32(n) {
		entries = append(entries, orders(i, batch(int64(i), int64(i), 1)))
		if i != 20 {
			rows = append(rows, row(ordersID, n-1-i, int16((n-1-i)%2)*121))
		}
	}

	entries = append(entries, orders(2, batch(2, 2, 3)))
	_, events := audit(t, answered(share(t, entries...), rows...))
	if len(events) != n+1 || events[n].Type != "share.summary" {
		t.Fatalf("%d events, want %d", len(events), n+1)
	}

	for i, e := range events[:n] {
		want := [...]string{"accepted", "refused"}[i%2]
		if i == n-1-20 {
			want = "unknown"
		}
		if int(e.Target.Partition) != i || e.Verdict.State != want || (e.Ack.Asked[0].Type == "reject") != (i == 2) {
			t.Errorf("event %d: got partition %d, %s, %+v; want that partition, %s, and a reject only in partition 2",
				i, e.Target.Partition, e.Verdict.State, e.Ack.Asked, want)
		}
	}
}

// TestNoEvent: a fetch without acknowledgements has no event, but the end of a session has one.
func TestNoEvent(t *testing.T) {
	t.Parallel()
	poll := share(t, orders(0), orders(1))
	closing := share(t)
	closing.Request.SessionEpoch = -1
	closingListed := share(t, orders(0))
	closingListed.Request.SessionEpoch = -1
	closingListed.Reply.ErrorCode = 122
	closingAcks := answered(share(t, orders(4, batch(1, 2, 2))), row(ordersID, 4, 0))
	closingAcks.Request.SessionEpoch = -1
	txn := share(t)
	txn.Request.Carrier, txn.Request.SessionEpoch = policy.TxnShareAcknowledge, -1

	_, events := audit(t, poll, share(t), closing, closingListed, closingAcks, txn)
	if len(events) != 3 {
		t.Fatalf("%d events, want 3", len(events))
	}

	for i, want := range []struct{ typ, state string }{
		{"share.session", "accepted"},
		{"share.session", "refused"},
		{"share.ack", "accepted"},
	} {
		e := events[i]
		if e.Type != want.typ || e.Verdict.State != want.state || !e.Request.ClosesSession ||
			*e.Request.SessionEpoch != -1 {
			t.Errorf("event %d: got %s %s, closes_session %v; want %v, closing with epoch -1",
				i, e.Type, e.Verdict.State, e.Request.ClosesSession, want)
		}
	}

	if s := events[1].Verdict.Scope; s != "request" {
		t.Errorf("scope: got %s, want request", s)
	}
}
