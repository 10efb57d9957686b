package journal

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

// The proxy reuses an outcome, so what remains of one request would be taken for the next.
func TestNothingRemainsOfAFinishedRequest(t *testing.T) {
	j := newJournal(t)
	owner := fair.Owner{Confirmed: true}
	saved, unsaved := new(policy.Outcome), new(policy.Outcome)

	j.SaveUndecided(saved, entryOf(owner))
	if err := j.Intend(saved, entryOf(owner)); err != nil {
		t.Fatal(err)
	}
	j.Complete(saved, nil, true)
	j.CountUnsaved(unsaved, 1, time.Now())
	j.Add(unsaved, entryOf(owner))

	if len(j.undecided)+len(j.open)+len(j.unsaved) > 0 {
		t.Errorf("got %d undecided, %d open and %d unsaved requests, want none",
			len(j.undecided), len(j.open), len(j.unsaved))
	}
}
