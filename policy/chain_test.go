package policy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

func TestNewChainReportsAllMistakes(t *testing.T) {
	p := func(name string) Policy { return fake{name: name} }
	_, err := NewChain(Member{Policy: p("a")}, Member{Policy: p("")}, Member{}, Member{Policy: p("a")},
		Member{Policy: p("b"), OnFailure: FailClose + 1},
		Member{Policy: p("c"), Timeout: -1}, Member{Policy: fake{name: "d", traits: Traits{Budget: -1}}})
	if err == nil {
		t.Fatal("NewChain accepted invalid policies, want an error")
	}

	for i, want := range []string{"policy 1: the name is empty", "policy 2: there is none",
		`policy 3: the name "a" is taken`,
		`policy 4: "b": failure mode`,
		`policy 5: "c": a negative time`, `policy 6: "d": a negative time`} {
		if lines := strings.Split(err.Error(), "\n"); len(lines) != 6 || !strings.HasPrefix(lines[i], want) {
			t.Errorf("line %d of the error %q: want %q, and six lines", i, err, want)
		}
	}

	if c := chain(t, Member{Policy: p("a")}); c.Waits() {
		t.Error("Waits() = true, want false if no policy waits")
	}
	if c := chain(t, Member{Policy: p("a")}, Member{Policy: fake{name: "b", traits: Traits{Waits: true}}}); !c.Waits() {
		t.Error("Waits() = false, want true if a policy waits")
	}
}

// TestLaterPolicySeesEdits: a later policy sees the request as the first one has left it, whether or not it waits.
func TestLaterPolicySeesEdits(t *testing.T) {
	for _, waits := range []bool{false, true} {
		t.Run(fmt.Sprint("waits=", waits), func(t *testing.T) {
			var before, after []Partition
			look := func(name string, at *[]Partition) Member {
				return Member{
					Policy: fake{name, Traits{Waits: waits, Budget: time.Minute},
						func(_ context.Context, r *Request) (Verdict, error) {
							*at = nil
							for _, p := range r.Partitions {
								p.Ranges = slices.Clone(p.Ranges)
								*at = append(*at, p)
							}
							return Verdict{}, nil
						}},
				}
			}

			r := request(t, false, entry{orders, 0, []codec.AckBatch{batch(0, 4, Accept), batch(5, 9, Reject)}},
				entry{orders, 1, []codec.AckBatch{batch(7, 7, Accept)}},
				entry{payments, 0, []codec.AckBatch{batch(1, 3, 1, 2, 1)}})
			gone := Edit{TopicID: orders, Partition: 1, First: 0, Last: 99, Action: Withhold}
			v := edits(withhold(0, 1, 42), change(5, 6, Accept), gone)
			d := chain(t, look("before", &before), says("edits", v), look("after", &after)).
				Decide(context.Background(), r, topicName)

			same := func(got []Partition, want ...Partition) bool {
				return slices.EqualFunc(got, want, func(a, b Partition) bool {
					return a.TopicID == b.TopicID && a.Topic == b.Topic && a.Index == b.Index &&
						slices.Equal(a.Ranges, b.Ranges)
				})
			}

			third := Partition{TopicID: payments, Ranges: []Range{{1, 1, Accept}, {2, 2, Release}, {3, 3, Accept}}}
			if !same(before, Partition{
				TopicID: orders,
				Topic:   "orders",
				Ranges:  []Range{{0, 4, Accept}, {5, 9, Reject}},
			},
				Partition{TopicID: orders, Topic: "orders", Index: 1, Ranges: []Range{{7, 7, Accept}}}, third) {
				t.Errorf("partitions before the edits: got %+v, want what the client sent", before)
			}

			if !same(after, Partition{
				TopicID: orders,
				Topic:   "orders",
				Ranges:  []Range{{2, 6, Accept}, {7, 9, Reject}},
			}, third) {
				t.Errorf("partitions after the edits: got %+v, want the changed types, and nothing that was withheld",
					after)
			}

			if r.Partitions != nil || len(d.Trail) != 3 || d.Partitions[1].Topic != "orders" ||
				d.Partitions[2].Topic != "" {
				t.Errorf("after Decide: got partitions %+v and decision %+v, want nil, three steps and only known topic names",
					r.Partitions, d)
			}
		})
	}
}

func TestFailureModes(t *testing.T) {
	broken := errors.New("broken")
	r := request(t, false, accepting(0, 9), entry{orders, 1, []codec.AckBatch{batch(0, 0, Reject)}},
		entry{orders, 2, []codec.AckBatch{batch(1, 0, 1)}})
	for _, tc := range []struct {
		mode   FailureMode
		codes  []int16 // for each partition
		close  Close
		trail  int
		pieces []Piece
	}{
		{FailForward, []int16{121, 0, 0}, CloseNever, 3, []Piece{held(0, 4, Accept, 56, "first"), as(5, 9, Accept)}},
		{FailRespond, []int16{56, 56, 0}, CloseNever, 3, nil},
		{FailClose, []int16{121, 0, 0}, CloseBefore, 2, []Piece{held(0, 4, Accept, 56, "first"), as(5, 9, Accept)}},
	} {
		t.Run(fmt.Sprint(tc.mode), func(t *testing.T) {
			left := -1
			last := Member{Policy: fake{name: "last", decide: func(_ context.Context, r *Request) (Verdict, error) {
				left = len(r.Partitions)
				return Verdict{}, nil
			}}}

			failing := Member{
				OnFailure: tc.mode,
				Policy: fake{name: "failing", decide: func(context.Context, *Request) (Verdict, error) {
					return edits(change(5, 9, Reject)), broken // a verdict is ignored if there is an error
				}},
			}

			d := chain(t, says("first", edits(withhold(0, 4, 56))), failing, last).Decide(context.Background(), r, nil)
			if len(d.Trail) != tc.trail || !errors.Is(d.Trail[1].Err, broken) || d.Trail[1].Failed != tc.mode ||
				d.Close != tc.close || d.Gone {
				t.Errorf("decision: got %+v, want %d steps, failure mode %v and close %v",
					d, tc.trail, tc.mode, tc.close)
			}

			for i, code := range tc.codes {
				if got := d.Partitions[i].Code(); got != code {
					t.Errorf("partition %d: code %d, want %d", i, got, code)
				}
			}

			if tc.pieces != nil && !slices.Equal(d.Partitions[0].Pieces, tc.pieces) {
				t.Errorf("pieces: got %+v, want %+v", d.Partitions[0].Pieces, tc.pieces)
			}
			if want := map[FailureMode]int{FailForward: 3, FailRespond: 1, FailClose: -1}[tc.mode]; left != want {
				t.Errorf("the next policy sees %d partitions, want %d", left, want)
			}
		})
	}
}

// TestClientGone ends the context before the chain, between two policies, and while a policy waits.
func TestClientGone(t *testing.T) {
	var cancel context.CancelFunc
	cancels := Member{
		Policy: fake{name: "cancels", decide: func(context.Context, *Request) (Verdict, error) {
			cancel()
			return Verdict{}, nil
		}},
	}

	over := make(chan struct{})
	defer close(over)

	heedless := waiting(FailForward, func(context.Context, *Request) (Verdict, error) {
		cancel()
		<-over
		return Verdict{}, nil
	})

	heeding := waiting(FailForward, func(ctx context.Context, _ *Request) (Verdict, error) {
		cancel()
		return Verdict{}, ctx.Err()
	})
	for _, tc := range []struct {
		name    string
		members []Member
		early   bool
		trail   int
		gone    bool
	}{
		{"before", []Member{says("a", Verdict{})}, true, 0, true},
		{"between", []Member{cancels, says("a", Verdict{})}, false, 1, true},
		{"after the last", []Member{says("a", Verdict{}), cancels}, false, 2, false},
		{"heedless", []Member{heedless, says("a", Verdict{})}, false, 1, true},
		{"heeding", []Member{says("a", Verdict{}), heeding}, false, 2, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var ctx context.Context
			ctx, cancel = context.WithCancel(context.Background())
			defer cancel()

			if tc.early {
				cancel()
			}

			d := chain(t, tc.members...).Decide(ctx, request(t, false, accepting(0, 9)), nil)
			if len(d.Trail) != tc.trail || d.Gone != tc.gone || (d.Close == CloseBefore) != tc.gone || d.Edited() {
				t.Errorf("decision: got %+v, want %d steps, Gone = %v and no edit", d, tc.trail, tc.gone)
			}
			if waited := tc.name[0] == 'h'; waited && !errors.Is(d.Trail[tc.trail-1].Err, context.Canceled) {
				t.Errorf("error of the last step: got %v, want context.Canceled", d.Trail[tc.trail-1].Err)
			}
		})
	}
}

func TestCloseBeforeStopsTheChain(t *testing.T) {
	d := chain(t, says("a", Verdict{Close: CloseBefore, Edits: []Edit{withhold(0, 9, 42)}}),
		says("b", edits(change(0, 9, Reject)))).
		Decide(context.Background(), request(t, false, accepting(0, 9)), nil)
	if len(d.Trail) != 1 || d.Close != CloseBefore || d.Gone || d.Partitions[0].Code() != 42 {
		t.Errorf("decision: got %+v, want one step, CloseBefore and code 42", d)
	}
}

func TestTooManyPieces(t *testing.T) {
	types := make([]int8, MaxPieces+1)
	for i := range types {
		types[i] = int8(1 + i%2)
	}

	r := request(t, false, entry{orders, 0, []codec.AckBatch{batch(0, MaxPieces, types...)}})
	for _, mode := range []FailureMode{FailForward, FailRespond, FailClose} {
		asked := false
		never := fake{name: "never", decide: func(context.Context, *Request) (Verdict, error) {
			asked = true
			return Verdict{}, nil
		}}

		d := chain(t, Member{Policy: never, OnFailure: mode}).Decide(context.Background(), r, topicName)
		var many *TooManyPiecesError
		if asked || len(d.Trail) != 1 || !errors.As(d.Trail[0].Err, &many) || d.Trail[0].Failed != FailClose {
			t.Errorf("%v: policy called: %v, trail %+v; want no call, and FailClose for too many pieces",
				mode, asked, d.Trail)
		}
		if d.Edited() || len(d.Partitions) != 0 || d.Close != CloseBefore {
			t.Errorf("%v: got the decision %+v, want CloseBefore without partitions", mode, d)
		}
	}
}

// If a policy says that a request is too large, the request is not forwarded, whatever the failure mode.
func TestTooLargeIsNotForwarded(t *testing.T) {
	for mode, want := range map[FailureMode]FailureMode{
		FailForward: FailClose,
		FailRespond: FailRespond,
		FailClose:   FailClose,
	} {
		full := fake{name: "full", decide: func(context.Context, *Request) (Verdict, error) {
			return Verdict{}, fmt.Errorf("a plugin: %w", ErrTooMuch)
		}}
		d := chain(t, Member{Policy: full, OnFailure: mode}).
			Decide(context.Background(), request(t, false, accepting(0, 9)), nil)
		if got := d.Trail[0].Failed; got != want || (d.Close == CloseBefore) != (want == FailClose) ||
			d.Edited() != (want == FailRespond) {
			t.Errorf("%v: got the failure mode %v in %+v, want %v", mode, got, d, want)
		}
	}
}

func TestEmptyChain(t *testing.T) {
	d := chain(t).Decide(context.Background(), request(t, false, accepting(0, 9)), nil)
	if len(d.Partitions) != 1 || d.Edited() || d.Close != CloseNever {
		t.Errorf("decision: got %+v, want one partition, forwarded unchanged", d)
	}
}

type filterFunc func(*Request) bool

func (f filterFunc) Wants(r *Request) bool { return f(r) }

// TestFilter: the caller prepares for a wait only if a policy that waits wants the request as earlier ones have left
// it.
func TestFilter(t *testing.T) {
	rejects := filterFunc(func(r *Request) bool {
		return slices.ContainsFunc(r.Partitions[0].Ranges, func(r Range) bool { return r.Type == Reject })
	})
	for name, c := range map[string]struct {
		sent    int8
		earlier Verdict
		filter  Filter
		asked   bool
	}{
		"not wanted":           {Accept, Verdict{}, rejects, false},
		"wanted":               {Reject, Verdict{}, rejects, true},
		"wanted after an edit": {Accept, edits(change(1, 1, Reject)), rejects, true},
		"no filter":            {Accept, Verdict{}, nil, true},
		"a panic":              {Accept, Verdict{}, filterFunc(func(*Request) bool { panic("broken") }), true},
	} {
		var steps []string
		waits := fake{"waits", Traits{Waits: true, Budget: time.Minute},
			func(context.Context, *Request) (Verdict, error) {
				steps = append(steps, "asked")
				return Verdict{}, nil
			}}

		prepare := func() context.Context {
			steps = append(steps, "prepared")
			return t.Context()
		}

		r := request(t, false, entry{orders, 0, []codec.AckBatch{batch(0, 4, c.sent)}})
		d := chain(t, says("earlier", c.earlier), Member{Policy: waits, Filter: c.filter}).
			DecideLazily(prepare, r, topicName)
		if want := map[bool]string{true: "prepared asked"}[c.asked]; strings.Join(steps, " ") != want ||
			len(d.Trail) != 2 || d.Trail[1].Err != nil {
			t.Errorf("%s: %q, want %q; trail %+v", name, steps, want, d.Trail)
		}
	}
}
