package roster

import (
	"slices"
	"testing"
)

func TestEarlierKillIsNoConcernOfAnOutage(t *testing.T) {
	t.Parallel()
	for state, want := range map[State][]Concern{
		Running: {WasKilled},
		Silent:  {NotSeen, WasKilled},
		Unknown: {NotSeen},
	} {
		p := Proxy{State: state, Kills: 1}
		if p.findConcerns(); !slices.Equal(p.Concerns, want) {
			t.Errorf("%s: got the concerns %v, want %v", state, p.Concerns, want)
		}
	}
}
