package policy

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// deliveries are the deliveries from orders-0. Their records are available.
type deliveries []Acquisition

func (d deliveries) Record(codec.UUID, int32, int64) (Record, error) {
	return Record{Value: []byte("value")}, nil
}

// TestDeliveriesWithinRanges: each policy sees only the parts of the deliveries that lie in the ranges it is asked
// about.
func TestDeliveriesWithinRanges(t *testing.T) {
	now := time.Now()
	known := deliveries{
		{First: 0, Last: 1, DeliveryCount: 1, Acquired: now},
		{First: 4, Last: 11, DeliveryCount: 2, Acquired: now, LockUntil: now.Add(time.Second)},
		{First: 12, Last: 40, DeliveryCount: 3, Acquired: now},
	}

	entries := []entry{
		{payments, 0, []codec.AckBatch{batch(0, 9, Accept)}},
		{orders, 0, []codec.AckBatch{batch(2, 5, Accept), batch(8, 12, Reject), batch(30, 31, Accept)}},
	}
	for _, waits := range []bool{false, true} {
		r := request(t, false, entries...)
		r.Held = []Held{{TopicID: orders, Acquired: known}}
		r.Records = known
		var seen [][]Acquisition
		note := func(_ context.Context, r *Request) (Verdict, error) {
			if r.Records != nil {
				t.Errorf("a policy without Traits.Records got %v, want nil", r.Records)
			}
			for _, p := range r.Partitions {
				seen = append(seen, append([]Acquisition(nil), p.Acquired...))
			}
			return Verdict{}, nil
		}

		look := func(name string) Member {
			return Member{Timeout: time.Minute, Policy: fake{name: name, traits: Traits{Waits: waits}, decide: note}}
		}
		withholds := says("withholds", Verdict{Edits: []Edit{{TopicID: orders, First: 9, Last: 30, Action: Withhold}}})
		chain(t, look("looks"), withholds, look("looks again")).Decide(context.Background(), r, nil)
		cut := func(i int, first, last int64) Acquisition {
			a := known[i]
			a.First, a.Last = first, last
			return a
		}

		want := [][]Acquisition{
			nil, {cut(1, 4, 5), cut(1, 8, 11), cut(2, 12, 12), cut(2, 30, 31)},
			nil, {cut(1, 4, 5), cut(1, 8, 8), cut(2, 31, 31)},
		}
		if !reflect.DeepEqual(seen, want) {
			t.Errorf("waits=%v: deliveries: got %v\nwant %v", waits, seen, want)
		}
		if r.Partitions != nil || !reflect.DeepEqual(r.Records, known) {
			t.Errorf("request after Decide: got partitions %v and records %v, want nil and the original records",
				r.Partitions, r.Records)
		}
	}
}

// TestRecordsOnlyOnRequest: only policies that ask for records can read them.
func TestRecordsOnlyOnRequest(t *testing.T) {
	for _, known := range []Records{nil, deliveries{}} {
		for _, waits := range []bool{false, true} {
			asked := 0
			c := chain(t, says("no", Verdict{}), Member{
				Timeout: time.Minute,
				Policy: fake{name: "yes", traits: Traits{Waits: waits, Records: true},
					decide: func(_ context.Context, r *Request) (Verdict, error) {
						if asked++; (r.Records != nil) != (known != nil) {
							t.Errorf("the policy got the records %v, want %v", r.Records, known)
						}
						return Verdict{}, nil
					}},
			})

			r := request(t, false, accepting(0, 9))
			r.Records = known
			if c.Decide(context.Background(), r, nil); asked != 1 || !c.Records() {
				t.Errorf("got %d calls and Records() = %v, want 1 and true", asked, c.Records())
			}
		}
	}

	if chain(t, says("no", Verdict{})).Records() {
		t.Error("Records() = true, want false if no policy reads records")
	}
}
