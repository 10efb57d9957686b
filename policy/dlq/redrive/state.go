package redrive

import (
	"slices"
)

// The values of Letter.State, and of the filter state.
const (
	stateOpen      = "open"
	stateReplayed  = "replayed"
	stateDiscarded = "discarded"
	stateAccepted  = "accepted"
)

var states = []string{stateOpen, stateReplayed, stateDiscarded, stateAccepted}

// state is the one decision of what has become of a dead letter. Its catalog must have tracked replays.
func (dead *deadLetter) state() string {
	switch {
	case len(dead.replayedTo) > 0:
		return stateReplayed
	case dead.discarded:
		return stateDiscarded
	case dead.accepted:
		return stateAccepted
	}
	return stateOpen
}

// IsOpen reports whether the dead letter's record is known to be neither replayed, discarded nor accepted later.
func (l *Letter) IsOpen() bool { return l.State == stateOpen }

// NeedsHistory reports whether the filter selects by state.
func (f Filter) NeedsHistory() bool {
	return slices.ContainsFunc(f.terms, func(t filterTerm) bool { return t.key == "state" })
}

// maySelectLater reports whether a dead letter can come to match, because its state changes.
func (f Filter) maySelectLater() bool {
	return slices.ContainsFunc(f.terms, func(t filterTerm) bool { return t.key == "state" && t.text != "state=open" })
}
