package audittopic

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestEveryLineLiesInASpan(t *testing.T) {
	for seed := range uint64(10) {
		r, x, p := rand.New(rand.NewPCG(seed, 1)), newIndexer(), logtest.Proxy{
			Name:  "a",
			Group: `g\",\"partition\":9}`,
			Topic: "orders",
		}

		var spans []*Span
		now, source, offset, partition := time.Now(), int64(0), int64(0), int32(0)
		for range 2000 {
			first := source
			switch r.IntN(300) {
			case 0: // the group is reset
				source = r.Int64N(1 << 40)
			case 1, 2, 3: // a redelivery
				first = r.Int64N(source + 1)
			case 4: // an outage
				now, offset = now.Add(2*time.Hour), offset+r.Int64N(1e6)
			case 5: // the topic has gained partitions
				partition, offset = partition+1, 0
			}

			last := first + r.Int64N(100)
			source, offset, now = source+100, offset+1+r.Int64N(50), now.Add(10*time.Millisecond)
			if s := x.indexEvent(new(parseEventForIndex(p.Acquire(nil, first, last, 1))), partition, offset,
				now); s != nil {
				spans = append(spans, s)
			}

			if !slices.ContainsFunc(spans, func(s *Span) bool {
				return s.LogPartition == partition && s.First <= offset && offset <= s.Last && s.Low <= first &&
					last <= s.High
			}) {
				t.Fatalf("seed %d: no span has %d to %d at %d", seed, first, last, offset)
			}
		}

		if len(spans) > 200 {
			t.Errorf("seed %d: got %d spans for 2000 events, want at most 200", seed, len(spans))
		}
	}
}

func TestClaimsGetNoSpans(t *testing.T) {
	x, p := newIndexer(), logtest.Proxy{Name: "a", Group: "g", Topic: "orders"}
	acquire, ack, _ := bytes.Cut(p.Settle(nil, 10, 19, 1, "accept"), []byte("\n"))
	head, _, _ := bytes.Cut(ack, []byte(`"delivery":`))

	claim := parseEventForIndex(append(head,
		`"delivery":[],"asked":[{"first":0,"last":"9223372036854775806","type":"accept"}]},"verdict":{"state":"unknown"}}`...))
	if s := x.indexEvent(&claim, 0, 0, time.Now()); s != nil || x.groups != nil {
		t.Errorf("claim without a delivery: got the span %+v and the groups %q, want none", s, x.groups)
	}

	x.indexEvent(new(parseEventForIndex(acquire)), 0, 1, time.Now())
	if s := x.indexEvent(&claim, 0, 1e6, time.Now()); s == nil || s.High > 100 {
		t.Errorf("claim after a delivery of 10 to 19: got the span %+v, want one that ends by offset 100", s)
	}
}
