package fair

import (
	"fmt"
	"testing"
)

// fill takes all that an owner may have.
func fill(l *Quota, owner Owner) (grants []Grant) {
	for l.Admit(owner, 10) {
		grants = append(grants, l.Charge(owner, 10))
	}
	return grants
}

func TestShares(t *testing.T) {
	for _, c := range []struct {
		connections int
		confirmed   bool
		least, most int64 // of 90,000 bytes
	}{
		{1, true, 80_000, 82_000},
		{1, false, 22_000, 32_000},
		{100, true, 89_000, 90_000},
		{100, false, 44_000, 45_000},
	} {
		l := &Quota{Limit: 90_000}
		var grants []Grant
		for i := range c.connections {
			grants = append(grants, fill(l, Owner{fmt.Sprint(i), c.confirmed})...)
		}

		if l.Used() < c.least || l.Used() > c.most {
			t.Errorf("%+v: got %d bytes in use, want %d to %d", c, l.Used(), c.least, c.most)
		}

		for _, g := range grants {
			l.Return(g)
		}

		if l.Used() != 0 || l.unconfirmed != 0 || len(l.accounts) != 0 {
			t.Errorf("%+v: after all grants are returned, got %+v, want nothing in use", c, l)
		}
	}
}

// An owner that was refused has to wait for more than the room of one request.
func TestRefusalLasts(t *testing.T) {
	l := &Quota{Limit: 90_000}
	owner := Owner{"c", true}
	grants := fill(l, owner)
	returned := 0
	for ; !l.Admit(owner, 10); returned++ {
		l.Return(grants[len(grants)-1-returned])
	}
	if returned < 100 || returned > 500 {
		t.Errorf("admitted again after %d of %d grants were returned, want 100 to 500", returned, len(grants))
	}
}

func TestOnlyGrantsOfOneOwnerMerge(t *testing.T) {
	quota := &Quota{Limit: 100}
	grant := quota.Charge(Owner{Connection: "a"}, 50)
	for connection, want := range map[string]bool{"a": true, "b": false} {
		if got := grant.Merge(quota.Charge(Owner{Connection: connection}, 10)); got != want {
			t.Errorf("a grant of connection a merges with one of %s: %v, want %v", connection, got, want)
		}
	}
}
