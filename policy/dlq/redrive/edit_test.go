package redrive

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func (r *virtualRig) editOptions(terms ...string) Options {
	o := r.options(terms...)
	o.User = "support"
	o.EditValue = func(original []byte) ([]byte, error) { return fmt.Appendf(nil, "%s corrected", original), nil }
	return o
}

func editorsOf(record *kgo.Record) (users []string) {
	for _, h := range record.Headers {
		if h.Key == letter.HeaderEditedBy {
			users = append(users, string(h.Value))
		}
	}
	return users
}

func TestEditIsInTheCopyAndTheHistory(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, r.letterWith(3), r.letterWith(0, func(l *letter.Letter) {
			l.Source.Headers = append(l.Source.Headers, policy.RecordHeader{Key: letter.HeaderEditedBy, Value: []byte("earlier")})
		}))
		r.replay(r.editOptions("offset=0"), 1)
		r.replay(r.options(), 1)

		copies := r.arrived("orders")
		if got := string(copies[0].Value); got != "0 corrected" || !slices.Equal(editorsOf(copies[0]), []string{"support"}) {
			r.t.Errorf("got %q by %v, want the corrected value by support", got, editorsOf(copies[0]))
		}
		if got := string(copies[1].Value); got != "3" || editorsOf(copies[1]) != nil {
			r.t.Errorf("got %q by %v, want the other record as it was", got, editorsOf(copies[1]))
		}
		for _, l := range r.letters("dlq.orders") {
			if isEdited := l.SourceOffset == 0; l.Edited != isEdited || (l.EditedBy == "support") != isEdited || l.ValueBytes != 1 {
				r.t.Errorf("got %+v, want only offset 0 edited by support, and its original kept", l)
			}
		}
	})
}

func TestEditNeedsExactlyOneRecord(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, r.letterWith(0), r.letterWith(0), r.letterWith(3), r.letterWith(6, withoutPayload))
		for filter, want := range map[string]int64{"offset.in=0,3": 2, "offset.in=0,6": 2, "offset=9": 0} {
			o := r.editOptions(filter)
			o.Limit = 1
			_, err := Run(r.t.Context(), o)
			if notOne, isNotOne := errors.AsType[*NotOneRecordError](err); !isNotOne || notOne.Records != want {
				r.t.Errorf("%s: got %v, want an error about %d records", filter, err, want)
			}
		}

		result, err := Run(r.t.Context(), r.editOptions("offset=6"))
		if err != nil || result.Skipped.NoPayload != 1 || result.DryRun {
			r.t.Errorf("got %+v, %v; want it skipped", result, err)
		}

		refusing := r.editOptions("offset=0")
		refusing.EditValue = func([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
		if _, err := Run(r.t.Context(), refusing); !errors.Is(err, errors.ErrUnsupported) {
			r.t.Errorf("got %v, want the error of the edit", err)
		}
		r.wantArrived("orders", 0)

		r.replay(r.editOptions("offset=0"), 1) // two dead letters of one record
	})
}

// The run is killed between its intent and its copy.
func TestTakeoverSendsNoOtherValueThanTheHistorySays(t *testing.T) {
	for _, isFirstEdited := range []bool{true, false} {
		t.Run(fmt.Sprint("first edited: ", isFirstEdited), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.putLetters(0, 1, 1)
				first, second := r.editOptions(), r.options()
				if !isFirstEdited {
					first, second = second, first
				}
				_ = r.start(first, func(request []byte) time.Duration {
					if isRequest(request, kmsg.EndTxn) {
						return 24 * time.Hour
					}
					return 0
				})()
				r.wantArrived("orders", 0)

				r.replay(second, 1)
				r.wantArrived("orders", 1)
				isCopyEdited := editorsOf(r.arrived("orders")[0]) != nil
				if l := r.letters("dlq.orders")[0]; l.Edited == isFirstEdited || isCopyEdited != l.Edited {
					r.t.Errorf("the history says %v, and the copy %v; want %v", l.Edited, isCopyEdited, !isFirstEdited)
				}
			})
		})
	}
}
