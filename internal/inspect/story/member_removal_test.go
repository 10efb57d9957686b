package story

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
)

// The members that the rule has not met may have stopped, and lifting it would not bring them back.
func TestTakeOutDoesNotHideThatNoMemberIsLeft(t *testing.T) {
	takeOut := &limitlog.Limit{
		Terms: limitlog.Terms{Group: "billing", Pause: true, Leave: true},
		State: limitlog.Active,
	}

	u := Undelivered{
		Record: Record{Group: "billing", Offset: 800},
		Group:  &SourceGroup{Started: true, Start: 723, Unassigned: true},
		Log:    &Log{Limits: []*limitlog.Limit{takeOut}},
	}
	if got := u.Reason(); got != NoMembers || len(u.Limits()) != 1 {
		t.Errorf("got the reason %s and %d limits, want %s and the take-out", got, len(u.Limits()), NoMembers)
	}
}
