// Package fair has the one rule by which connections share capacity: in the journal, and in the backlog of each sink. Start with [Quota].
//
// A connection may use eight times as much as is still free. So one that floods leaves a ninth for all others, and many equal ones can use nearly everything. What neither a delivery nor the broker has confirmed may be invented. Of that, a connection may use a third of what is free, and all connections together half of the capacity.
package fair

// Owner says whom something is charged to.
type Owner struct {
	Connection string
	Confirmed  bool
}

// Grant is capacity that is in use. The zero value is none.
type Grant struct {
	Bytes int64

	owner   Owner
	tracked bool // the owner's account includes it
}

// Merge adds other to g if both belong to one account, and reports whether it did.
func (g *Grant) Merge(other Grant) bool {
	if g.tracked != other.tracked || g.owner != other.owner {
		return false
	}
	g.Bytes += other.Bytes
	return true
}

type account struct {
	bytes   int64
	refused bool // its last request did not fit
}

// Quota keeps the accounts of the connections that share one capacity. It is not safe for concurrent use.
type Ledger struct {
	Limit int64 // bytes; it may change

	used        int64
	unconfirmed int64             // the part of used that is not confirmed
	accounts    map[Owner]account // only owners that use something have one
}

// Used returns how many bytes are in use.
func (l *Ledger) Used() int64 { return l.used }

// Idle reports whether so little is in use that nobody needs an account. That is the usual state, and costs no lookup.
func (l *Ledger) Idle() bool { return l.used < l.Limit/8 }

// Allows reports whether an owner may use n more bytes, and remembers a refusal. It charges nothing.
func (l *Ledger) Allows(owner Owner, n int64) bool {
	if l.used+n < l.Limit/8 {
		return true
	}
	own, known := l.accounts[owner]
	free := l.Limit - l.used - n
	if own.refused { // without this margin, an overload would produce single lines and gaps in turn
		free -= l.Limit / 32
	}
	allowed := own.bytes+n < 8*free
	if !owner.Confirmed {
		allowed = own.bytes+n < free/3 && l.unconfirmed+n <= l.Limit/2
	}
	if known && own.refused == allowed {
		own.refused = !allowed
		l.accounts[owner] = own
	}
	return allowed
}

// Charge notes that an owner uses n bytes, whether or not they are allowed. The caller must return the grant.
func (l *Ledger) Charge(owner Owner, n int64) Grant {
	l.used += n
	if !owner.Confirmed {
		l.unconfirmed += n
	}
	if l.Idle() {
		return Grant{Bytes: n, owner: Owner{Confirmed: owner.Confirmed}}
	}
	if l.accounts == nil {
		l.accounts = make(map[Owner]account)
	}
	own := l.accounts[owner]
	own.bytes += n
	l.accounts[owner] = own
	return Grant{Bytes: n, owner: owner, tracked: true}
}

// Return frees the capacity of a grant.
func (l *Ledger) Return(g Grant) {
	l.used -= g.Bytes
	if !g.owner.Confirmed {
		l.unconfirmed -= g.Bytes
	}
	if !g.tracked {
		return
	}
	own := l.accounts[g.owner]
	own.bytes -= g.Bytes
	if own.bytes > 0 {
		l.accounts[g.owner] = own
	} else {
		delete(l.accounts, g.owner)
	}
}

// Shrink frees capacity because what the grants stand for now takes only a fraction of it. It returns one grant for each account in their place.
func (l *Ledger) Shrink(grants []Grant, fraction float64) []Grant {
	sums := map[Grant]int64{}
	for _, g := range grants {
		sums[Grant{owner: g.owner, tracked: g.tracked}] += g.Bytes
	}
	shrunk := make([]Grant, 0, len(sums))
	for g, before := range sums {
		g.Bytes = min(before, int64(float64(before)*fraction)+1)
		l.Return(Grant{Bytes: before - g.Bytes, owner: g.owner, tracked: g.tracked})
		shrunk = append(shrunk, g)
	}
	return shrunk
}
