package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// delivery returns a delivery to the member in share.
func delivery(all ...policy.Acquisition) policy.Delivery {
	return policy.Delivery{
		Client: &policy.Client{
			Conn:      testConn(),
			Principal: policy.Principal{Name: "User:orders-svc", Source: "sasl:SCRAM-SHA-512", VerifiedBy: "broker"},
			ClientID:  "orders-1",
			Software:  "apache-kafka-java/4.4.0",
		},
		Group: "orders", Member: "m1", TopicID: ordersID, Partition: 4, Acquired: all,
	}
}

// logged returns what an auditor writes when tell is called with it.
func logged(t *testing.T, cfg Config, tell func(*Auditor)) (lines []string, events []*event.Event) {
	t.Helper()
	var out buffer
	cfg.Sinks = []Sink{{Type: Writer, W: &out}}
	a := start(t, cfg)
	tell(a)
	stop(t, a)

	lines = out.lines()
	lines = lines[1 : len(lines)-1]
	for _, l := range lines {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatalf("cannot parse the line: %v\n%s", err, l)
		}
		events = append(events, e)
	}

	if s := a.Stats(); s.Queued != 0 || s.QueuedBytes != 0 {
		t.Errorf("stats: got %+v, want an empty queue", s)
	}
	return lines, events
}

// told returns an event about leases in a short form.
func told(e *event.Event) string {
	s := fmt.Sprint(e.Type, " ", e.Lease.Reason)
	for _, d := range e.Lease.Ranges {
		s += fmt.Sprintf(" %d-%d#%d", d.First, d.Last, d.Count)
	}
	return s
}

// TestLeaseEvents: each delivery has an event, and so has each lease that ends without an acknowledgement. The event
// says whether the record has reached the delivery limit.
func TestLeaseEvents(t *testing.T) {
	t.Parallel()
	d := delivery(acquired(3, 5, 1), acquired(6, 8, 1), acquired(9, 8, 1), acquired(9, 9, 2), acquired(12, 12, 5))
	lapse := func(why policy.LapseReason) *policy.Lapse { return &policy.Lapse{Delivery: d, Why: why} }
	for _, c := range []struct {
		name string
		cfg  Config
		tell func(*Auditor)
		want []string
	}{
		{"delivered", Config{}, func(a *Auditor) {
			a.Delivered(&d)
		}, []string{"share.acquire  3-8#1 9-9#2 12-12#5"}},
		{"not wanted", Config{OmitAcquisitions: true}, func(a *Auditor) { a.Delivered(&d) }, nil},
		{"nothing", Config{}, func(a *Auditor) {
			none := delivery(acquired(9, 8, 1))
			a.Delivered(&none)
		}, nil},
		{"lock", Config{}, func(a *Auditor) { a.Lapsed(lapse(policy.LockExpired)) },
			[]string{"share.lease_lapsed lock_timeout 3-8#1 9-9#2", "share.presumed_archived lock_timeout 12-12#5"}},
		{"session, another limit", Config{DeliveryLimit: 2}, func(a *Auditor) { a.Lapsed(lapse(policy.SessionClosed)) },
			[]string{"share.lease_lapsed session_closed 3-8#1",
				"share.presumed_archived session_closed 9-9#2 12-12#5"}},
		{"connection", Config{DeliveryLimit: 9}, func(a *Auditor) { a.Lapsed(lapse(policy.ConnectionClosed)) },
			[]string{"share.lease_lapsed connection_closed 3-8#1 9-9#2 12-12#5"}},
		{"stop", Config{DeliveryLimit: 1}, func(a *Auditor) { a.Lapsed(lapse(policy.ProxyStopped)) },
			[]string{"share.presumed_archived proxy_stopped 3-8#1 9-9#2 12-12#5"}},
		{"again", Config{}, func(a *Auditor) {
			a.Lapsed(lapse(policy.Redelivered))
		}, []string{"share.lease_lapsed redelivered 3-8#1 9-9#2 12-12#5"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, events := logged(t, c.cfg, c.tell)
			var got []string
			for _, e := range events {
				got = append(got, told(e))
				if want := map[bool]string{true: "confirmed",
					false: "inferred"}[e.Lease.Reason == "redelivered"]; e.Type != "share.acquire" &&
					e.Lease.Confidence != want {
					t.Errorf("confidence for %s: got %s, want %s", e.Lease.Reason, e.Lease.Confidence, want)
				}
			}

			if !slices.Equal(got, c.want) {
				t.Errorf("events: got %q, want %q", got, c.want)
			}
		})
	}
}

// TestLeaseLinesAreSeparate: a line contains nothing about the member of the line before.
func TestLeaseLinesAreSeparate(t *testing.T) {
	t.Parallel()
	known, unknown := delivery(acquired(0, 9, 1)), delivery(acquired(0, 9, 1))
	unknown.Client, unknown.Group, unknown.Member = &policy.Client{Conn: testConn()}, "g", "m"

	_, events := logged(t, Config{}, func(a *Auditor) {
		a.Delivered(&known)
		a.Delivered(&unknown)
	})
	if a := events[0].Actor; a.Principal != "User:orders-svc" || a.MemberID != "m1" ||
		*a.Claimed.ClientID != "orders-1" || events[0].Target.Group != "orders" {
		t.Errorf("first actor: got %+v, want User:orders-svc, member m1 and client orders-1, in group orders", a)
	}
	if a := events[1].Actor; a.Principal != "" || a.MemberID != "m" || a.Claimed.ClientID != nil ||
		a.Claimed.Software != "" || events[1].Target.Group != "g" {
		t.Errorf("second actor: got %+v, want only member m, in group g", a)
	}
}

func TestThrottleIsLogged(t *testing.T) {
	t.Parallel()
	throttled, plain := delivery(acquired(0, 9, 1)), delivery(acquired(10, 19, 1))
	throttled.Throttle = 1500 * time.Millisecond
	_, events := logged(t, Config{}, func(a *Auditor) {
		a.Delivered(&throttled)
		a.Delivered(&plain)
	})
	if events[0].Lease.ThrottleMs != 1500 || events[1].Lease.ThrottleMs != 0 {
		t.Errorf("leases: got %+v and %+v, want throttles of 1500 and 0 ms", events[0].Lease, events[1].Lease)
	}
}

// TestReleasedAtTheLimit: if the broker accepts a Release after the last delivery, the log says that the record will
// not come again. Only the forwarded part counts.
func TestReleasedAtTheLimit(t *testing.T) {
	t.Parallel()
	request := func(code int16, batches ...part) *policy.Outcome {
		o := answered(share(t, batches...), row(ordersID, 4, code))
		o.Request.Held = []policy.Held{
			{TopicID: ordersID, Partition: 4, Acquired: []policy.Acquisition{acquired(0, 9, 4), acquired(10, 19, 5)}},
		}
		return o
	}

	mixed := orders(4, batch(5, 12, 2), batch(13, 14, 1), batch(15, 16, 2))
	withheld := decided(request(0, orders(4, batch(10, 19, 3))), changedPiece(10, 12, 3, 2, "retry", ""),
		withheldPiece(13, 19, 3, 121, "dlq", ""))
	txn := request(0, mixed)
	txn.Request.Carrier = policy.TxnShareAcknowledge

	for _, c := range []struct {
		o    *policy.Outcome
		want string
	}{
		{request(0, mixed), " 10-12#5 15-16#5"},
		{request(121, mixed), ""},
		{withheld, " 10-12#5"},
		{txn, ""},
		{request(0, orders(4, batch(0, 9, 2))), ""},
	} {
		_, events := audit(t, c.o)
		last, got := events[len(events)-1], ""
		if last.Type != "share.ack" {
			got = strings.TrimPrefix(told(last), "share.presumed_archived released")
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// TestManyLeases: a delivery with many ranges and long names is split into short lines, and counts once.
func TestManyLeases(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("\x01", 1000)
	var all []policy.Acquisition
	for i := range int64(1000) {
		all = append(all, acquired(1<<60+2*i, 1<<60+2*i, 5))
	}

	d := delivery(all...)
	d.Group, d.Member, d.Client.ClientID, d.Client.Software, d.Client.Principal.Name = long, long, long, long, long
	lines, events := logged(t, Config{Instance: long, TopicName: nil}, func(a *Auditor) {
		a.Delivered(&d)
		a.Lapsed(&policy.Lapse{Delivery: d})
	})

	records := map[string]event.Offset{}
	for i, e := range events {
		records[e.Type] += e.Lease.Records
		if len(lines[i]) >= maxLine {
			t.Fatalf("line length: got %d bytes, want it within the limit of 8 KiB", len(lines[i]))
		}
	}

	if records["share.acquire"] != 1000 || records["share.presumed_archived"] != 1000 {
		t.Errorf("records by event type: got %v, want 1000 acquired and 1000 presumed archived", records)
	}
}

// TestLeasesAreFair: a connection that gets more deliveries than the log can take loses only its own events, and these
// are counted.
func TestLeasesAreFair(t *testing.T) {
	t.Parallel()
	var v buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &v}}, QueueBytes: 1 << 19})
	greedy, honest := delivery(acquired(0, 9, 1)), delivery(acquired(10, 19, 1))
	greedy.Client.Conn.ID = "c-1"

	for range 5000 {
		a.Delivered(&greedy)
		a.Lapsed(&policy.Lapse{Delivery: greedy})
	}

	// The flood leaves a ninth of the sink's room. More lines than fit there would need a sink that is quick enough.
	const honestLines = 10
	for range honestLines {
		a.Delivered(&honest)
	}

	resume()
	stop(t, a)
	dropped := a.Stats().Dropped

	written, lost := map[string]uint64{}, uint64(0)
	for _, l := range v.lines() {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatal(err)
		}
		written[e.Lease.Connection]++
		if e.Control != nil {
			lost += e.Control.Lost["share.acquire"] + e.Control.Lost["share.lease_lapsed"]
		}
	}

	if written["c-17"] != honestLines || dropped == 0 || lost != dropped || written["c-1"]+lost != 10_000 {
		t.Errorf("got written %v, %d dropped and %d in gaps; want losses only for c-1, all counted in gaps",
			written, dropped, lost)
	}
}

// TestAnomalies: anomalies are found by comparing an acknowledgement with the known deliveries.
func TestAnomalies(t *testing.T) {
	t.Parallel()
	late := acquired(0, 9, 1)
	late.LockUntil = noon.Add(-time.Millisecond)
	dense := acquired(0, 9, 1)
	dense.Dense = true

	for name, c := range map[string]struct {
		held []policy.Acquisition
		asks part
		want string
	}{
		"all is well": {
			[]policy.Acquisition{acquired(0, 4, 1), acquired(5, 9, 2)},
			orders(4, batch(0, 9, 1)),
			"",
		},
		"nothing seen":         {nil, orders(4, batch(0, 9, 1)), "ack_not_held"},
		"more than seen":       {[]policy.Acquisition{acquired(0, 9, 1)}, orders(4, batch(0, 10, 1)), "ack_not_held"},
		"before what was seen": {[]policy.Acquisition{acquired(1, 9, 1)}, orders(4, batch(0, 9, 1)), "ack_not_held"},
		"a hole": {
			[]policy.Acquisition{acquired(0, 3, 1), acquired(5, 9, 1)},
			orders(4, batch(0, 9, 1)),
			"ack_not_held",
		},
		"around the hole": {
			[]policy.Acquisition{acquired(0, 3, 1), acquired(5, 9, 1)},
			orders(4, batch(0, 3, 1), batch(5, 9, 3)),
			"",
		},
		"late":                  {[]policy.Acquisition{late}, orders(4, batch(3, 3, 2)), "late_ack"},
		"a gap":                 {[]policy.Acquisition{acquired(0, 9, 1)}, orders(4, batch(3, 3, 0)), ""},
		"a gap over a record":   {[]policy.Acquisition{dense}, orders(4, batch(3, 5, 1, 0, 1)), "gap_over_delivered"},
		"no gap":                {[]policy.Acquisition{dense}, orders(4, batch(3, 5, 1, 3, 1)), ""},
		"a batch without sense": {nil, orders(4, batch(5, 3, 1)), ""},
	} {
		o := answered(share(t, c.asks), row(ordersID, 4, 0))
		if o.Request.Held = nil; c.held != nil {
			o.Request.Held = []policy.Held{{TopicID: ordersID, Partition: 4, Acquired: c.held}}
		}
		_, events := audit(t, o)
		if got := strings.Join(events[0].Anomalies, " "); got != c.want {
			t.Errorf("%s: got anomalies %q, want %q", name, got, c.want)
		}
	}
}

// TestDeliveriesOfAnAck: the event of an acknowledgement shows the delivery count, the time and the lock of its
// offsets, for a few deliveries at most.
func TestDeliveriesOfAnAck(t *testing.T) {
	t.Parallel()
	o := answered(share(t, orders(4, batch(0, 99, 1))), row(ordersID, 4, 0))
	o.Request.Held[0].Acquired = nil
	for i := range int64(10) {
		o.Request.Held[0].Acquired = append(o.Request.Held[0].Acquired, acquired(10*i, 10*i+9, int16(1+i/2)))
	}

	o.Request.Held[0].Acquired[0].LockUntil = time.Time{}
	_, events := audit(t, o)
	a := events[0].Ack
	if len(a.Delivery) != 4 || a.DeliveryOmitted != 2 || a.Delivery[0].LockMs != nil {
		t.Fatalf("ack: got %+v, want 4 deliveries, 2 omitted, and no lock for the first", a)
	}
	if d := a.Delivery[2]; d.First != 20 || d.Last != 39 || d.Count != 2 || d.HeldMs != 2112.278 ||
		*d.LockMs != 30000 || !d.Acquired.Equal(noon.Add(-2112278*time.Microsecond)) {
		t.Errorf("third delivery: got %+v, want offsets 20-39, count 2, held 2112.278 ms of a 30 s lock", d)
	}
}
