package redrive

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func (r *virtualRig) newIndex() *LetterIndex {
	index, err := NewLetterIndex(LetterIndexOptions{
		Client:     r.opts,
		IsDLQTopic: func(topic string) bool { return strings.HasPrefix(topic, "dlq.") },
	})
	r.check(err)
	r.t.Cleanup(index.Close)
	return index
}

func (r *virtualRig) refresh(index *LetterIndex) *LetterView {
	r.t.Helper()
	time.Sleep(6 * time.Second) // the client keeps the list of topics for five
	r.check(index.Refresh(r.t.Context()))
	return index.View()
}

func (r *virtualRig) letterWith(offset int, changes ...func(*letter.Letter)) *kgo.Record {
	return dead(offset, func(l *letter.Letter) {
		l.TopicID = codec.UUID(r.cluster.TopicInfo("orders").TopicID)
		for _, change := range changes {
			change(l)
		}
	})
}

func withValue(value string) func(*letter.Letter) {
	return func(l *letter.Letter) { l.Source.Value = []byte(value) }
}

func withoutPayload(l *letter.Letter) { l.Strip("expired") }

func (r *virtualRig) applyRandomEvent(random *rand.Rand) {
	offset := random.IntN(12)
	group := []string{"billing", "shipping"}[random.IntN(2)]
	inGroup := func(l *letter.Letter) { l.Group = group }
	coveringAll := func(l *letter.Letter) { l.Time = time.Now().Add(24 * time.Hour) } // no record fails after its Accept
	selection := []string{"group=" + group, fmt.Sprint("offset=", offset)}
	switch random.IntN(12) {
	case 0:
		o := r.options(selection...)
		o.Include = []string{IncludeScheduled}
		_, err := Run(r.t.Context(), o)
		r.check(err)
	case 1:
		r.discard(selection...)
	case 2:
		put(r.t, r.client, r.letterWith(offset|1, inGroup, asNote(letter.AcceptedLater), coveringAll))
	case 3:
		put(r.t, r.client, r.letterWith(offset, inGroup, asNote(letter.AcceptedLate), coveringAll))
	case 4:
		put(r.t, r.client, r.letterWith(offset, inGroup, withoutPayload))
	case 5, 6:
		put(r.t, r.client, r.letterWith(offset, inGroup, func(l *letter.Letter) {
			l.LimitUnknown = true
			l.DeliveryCount = int16(2 + random.IntN(5))
		}))
	case 7: // the note of an Accept does not close the broker's dead letter, so these have other records
		put(r.t, r.client, brokerLetterIn("dlq.orders", offset&^1))
	case 8:
		r.schedule(offset, 1, time.Minute, inGroup)
	case 9:
		put(r.t, r.client, r.letterWith(100+offset, inGroup, func(l *letter.Letter) {
			l.Retry = &letter.Retry{Rounds: 1, Job: fmt.Sprintf("orders/%d/%d", offset%3, offset)}
		}))
	case 10:
		time.Sleep(4 * time.Minute)
	default:
		put(r.t, r.client, r.letterWith(offset, inGroup))
	}
}

func TestIndexCountsAsInspectDoes(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Rounds(40, 8)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				random := rand.New(rand.NewPCG(seed, 1))
				index := r.newIndex()
				for step := range 50 {
					r.applyRandomEvent(random)
					if random.IntN(4) > 0 {
						continue
					}

					view := r.refresh(index)
					got, want := view.Records, r.recordCounts()
					if listed := view.List(LetterQuery{}, 0, 0).Total; got != want || listed != want.Failed {
						r.t.Fatalf("step %d: got %+v and %d listed, want %+v", step, got, listed, want)
					}
				}
			})
		})
	}
}

func TestSelectionReplaysWhatAFilterWould(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Rounds(10, 3)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				random := rand.New(rand.NewPCG(seed, 2))
				for range 40 {
					r.applyRandomEvent(random)
				}

				view := r.refresh(r.newIndex())
				for _, l := range view.List(LetterQuery{}, 0, 100).Letters {
					selection, err := view.SelectPlaces([]letter.Place{l.Place})
					r.check(err)
					got, err := selection.Replay(r.t.Context(), Options{Client: r.opts, DryRun: true}, nil)
					r.check(err)

					_, filters := selection.split(nil)
					o := Options{Client: r.opts, Topic: "dlq.orders", Filter: filters[selectionPart{dlqTopic: "dlq.orders"}], DryRun: true}
					want, err := Run(r.t.Context(), o)
					r.check(err)
					if own := got.Results[0]; own.Redriven != want.Redriven || own.Skipped != want.Skipped {
						r.t.Errorf("%v: got %+v, want %+v", l.Place, own, want)
					}
				}
			})
		})
	}
}

func TestIndexForgetsDeletedLetters(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, chunkLetters+10, 3)
		index := r.newIndex()
		before := r.refresh(index)
		offsets := kadm.Offsets{"dlq.orders": {0: {Topic: "dlq.orders", At: chunkLetters + 5}}}
		_, err := kadm.NewClient(r.client).DeleteRecords(r.t.Context(), offsets)
		r.check(err)

		after := r.refresh(index)
		if after.Records.Open != 5 || after.letters.chunks[0] != nil {
			r.t.Errorf("got %d open, want 5 and the first chunk freed", after.Records.Open)
		}
		first := letter.Place{Topic: "dlq.orders"}
		if _, found := before.Find(first); !found {
			r.t.Error("the earlier view has changed")
		}
		for _, view := range []*LetterView{before, after} {
			if _, err := index.Describe(r.t.Context(), view, first); !errors.Is(err, ErrLetterGone) {
				r.t.Errorf("got %v, want ErrLetterGone", err)
			}
		}
	})
}

func TestCausesStayFewWhateverTheLettersSay(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		var records []*kgo.Record
		for i := range 3 * maxRows {
			records = append(records, r.letterWith(i, func(l *letter.Letter) { l.Group = fmt.Sprint("group-", i) }))
		}
		put(r.t, r.client, records...)

		if view := r.refresh(r.newIndex()); len(view.Causes) != 2*maxRows+1 || view.Records.Open != len(records) {
			r.t.Errorf("got %d causes and %d open, want %d and all", len(view.Causes), view.Records.Open, 2*maxRows+1)
		}
	})
}

func TestSelectionCoversNoLaterLetter(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 6, 1)
		index := r.newIndex()
		seen := r.refresh(index).Seen
		r.putLetters(6, 4, 1)
		selection := r.refresh(index).Select(LetterQuery{Seen: &seen})

		r.discard("offset=0")
		_, err := Purge(r.t.Context(), PurgeOptions{Client: r.opts, Topic: "dlq.orders"}) // it moves the others
		r.check(err)
		for _, want := range []int{5, 0} {
			outcome, err := selection.Replay(r.t.Context(), Options{Client: r.opts}, nil)
			if err != nil || outcome.Replayed != want || outcome.Left != 6-want {
				r.t.Fatalf("got %+v, %v; want %d replayed", outcome, err, want)
			}
		}
		r.wantArrived("orders", 5)

		sum, err := r.refresh(index).Select(LetterQuery{State: stateOpen}).Discard(r.t.Context(), DiscardOptions{Client: r.opts})
		if err != nil || sum.Discarded != 4 {
			r.t.Errorf("got %+v, %v; want the 4 later ones discarded", sum, err)
		}
	})
}

func TestSelectionNamesEachSkippedLetter(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		elsewhere := r.letterWith(6, func(l *letter.Letter) { l.Topic = "deleted" })
		put(r.t, r.client, r.letterWith(0), r.letterWith(3, withoutPayload), elsewhere)
		selection := r.refresh(r.newIndex()).Select(LetterQuery{})

		for _, test := range []struct {
			reread []string
			want   string
		}{
			{nil, "[{no_payload 1 [dlq.orders/0/1]} {no_topic 1 [dlq.orders/0/2]}]"},
			{[]string{"orders"}, "[{gone 1 [dlq.orders/0/1]} {no_topic 1 [dlq.orders/0/2]}]"},
		} {
			outcome, err := selection.Replay(r.t.Context(), Options{Client: r.opts, DryRun: true}, test.reread)
			slices.SortFunc(outcome.Skips, func(a, b Skip) int { return int(a.Letters[0].Offset - b.Letters[0].Offset) })
			if got := fmt.Sprint(outcome.Skips); err != nil || outcome.Replayed != 1 || got != test.want {
				r.t.Errorf("got %d replayed, %s, %v; want 1 and %s", outcome.Replayed, got, err, test.want)
			}
		}
	})
}

func TestDetailFindsTheFailureOfACopy(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, r.letterWith(300), r.letterWith(303))
		o := r.options()
		o.User = "support"
		r.replay(o, 2)
		put(r.t, r.client, r.letterWith(0))

		index := r.newIndex()
		for offset, want := range []string{"dlq.orders/0/2", ""} {
			detail, err := index.Describe(r.t.Context(), r.refresh(index), letter.Place{Topic: "dlq.orders", Offset: int64(offset)})
			r.check(err)
			got := ""
			if again := detail.Outcomes[0].FailedAgain; again != nil {
				got = again.Place.String()
			}
			if got != want || detail.ReplayedBy != "support" {
				r.t.Errorf("got %q by %q, want %q by support", got, detail.ReplayedBy, want)
			}
		}
	})
}

func TestSearch(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client,
			r.letterWith(48213, withValue(`{"customer":{"id":"cus_1019","name":"M\u00fcller","path":"C:\\tmp \"x\" Jose\u0301"}}`)),
			r.letterWith(3, func(l *letter.Letter) { l.Source.Key = []byte("order-777") }),
			r.letterWith(6, func(l *letter.Letter) { l.Source.Headers[0].Value = []byte("Acme") }),
			r.letterWith(9, func(l *letter.Letter) { l.Message = "card declined" }),
			r.letterWith(12, withValue("\x00\x00\x00\x00\x07cus_1019")),
			r.letterWith(15, withoutPayload))
		index := r.newIndex()
		view := r.refresh(index)

		for text, want := range map[string]string{
			"CUS_1019": "[0]", "müller": "[0]", "777": "[1]", "acme": "[2]", "Declined": "[3]",
			"value.customer.id=cus_1019": "[0]", "header.trace=A*": "[2]",
			`"id": "cus_1019"`: "[0]", `C:\tmp "x"`: "[0]", "José": "[0]", "value.customer.id = cus_1019": "[0]",
			"48213":          "[]", // only an offset
			"value.id=other": "[]",
		} {
			search := index.NewSearch(text, (*serde.Decoder)(nil))
			r.check(search.Continue(r.t.Context(), view))
			page := view.List(LetterQuery{Hits: search.Hits()}, 0, 10)
			offsets := []int64{}
			for _, l := range page.Letters {
				offsets = append(offsets, l.Place.Offset)
			}
			if got := fmt.Sprint(offsets); got != want || page.Undecodable != 1 || page.WithoutPayload != 1 {
				r.t.Errorf("%s: got %s, %+v; want %s, and one of each kind unchecked", text, got, page, want)
			}
		}

		search := index.NewSearch("777", (*serde.Decoder)(nil))
		r.check(search.Continue(r.t.Context(), view))
		put(r.t, r.client, r.letterWith(777))
		view = r.refresh(index)
		r.check(search.Continue(r.t.Context(), view))
		if hits := search.Hits(); view.List(LetterQuery{Hits: hits}, 0, 0).Total != 2 || hits.Seen != view.Seen {
			r.t.Errorf("got %+v, want the new dead letter too", hits)
		}
	})
}

func TestFoldedTextFindsWhatLowerCaseFinds(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	alphabet := []rune("aAbB1 _üÜрР")
	word := func(length int) string {
		var text strings.Builder
		for range length {
			text.WriteRune(alphabet[random.IntN(len(alphabet))])
		}
		return text.String()
	}

	for range 50_000 {
		text, data := word(1+random.IntN(4)), word(random.IntN(30))
		want := strings.Contains(strings.ToLower(data), strings.ToLower(text))
		if got := new(newFoldedText(text)).isIn([]byte(data)); got != want {
			t.Fatalf("%q in %q: got %v, want %v", text, data, got, want)
		}
	}
}
