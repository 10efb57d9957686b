// Package fair has the one rule by which connections share capacity: in the journal, and in the backlog of each sink.
// Start with [Quota].
//
// A connection may use eight times as much as is still free. So one that floods leaves a ninth for all others, and many
// equal ones can use nearly everything. What neither a delivery nor the broker has confirmed may be invented. Of that,
// a connection may use a third of what is free, and all connections together half of the capacity.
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
type Quota struct {
	Limit int64 // bytes; it may change

	used        int64
	unconfirmed int64             // the part of used that is not confirmed
	accounts    map[Owner]account // only owners that use something have one
}

// Used returns how many bytes are in use.
func (q *Quota) Used() int64 { return q.used }

// IsNearlyEmpty reports whether so little is in use that nobody needs an account. That is the usual state, and costs no
// lookup.
func (q *Quota) IsNearlyEmpty() bool { return q.used < q.Limit/8 }

// Admit reports whether an owner may use n more bytes, and remembers a refusal. It charges nothing.
func (q *Quota) Admit(owner Owner, n int64) bool {
	if q.used+n < q.Limit/8 {
		return true
	}

	acct, known := q.accounts[owner]
	free := q.Limit - q.used - n
	if acct.refused { // without this margin, an overload would produce single lines and gaps in turn
		free -= q.Limit / 32
	}

	allowed := acct.bytes+n < 8*free
	if !owner.Confirmed {
		allowed = acct.bytes+n < free/3 && q.unconfirmed+n <= q.Limit/2
	}
	if known && acct.refused == allowed {
		acct.refused = !allowed
		q.accounts[owner] = acct
	}
	return allowed
}

// Charge records that an owner uses n bytes, whether or not they are allowed. The caller must return the grant.
func (q *Quota) Charge(owner Owner, n int64) Grant {
	q.used += n
	if !owner.Confirmed {
		q.unconfirmed += n
	}
	if q.IsNearlyEmpty() {
		return Grant{Bytes: n, owner: Owner{Confirmed: owner.Confirmed}}
	}
	if q.accounts == nil {
		q.accounts = make(map[Owner]account)
	}

	acct := q.accounts[owner]
	acct.bytes += n
	q.accounts[owner] = acct
	return Grant{Bytes: n, owner: owner, tracked: true}
}

// Return frees the capacity of a grant.
func (q *Quota) Return(g Grant) {
	q.used -= g.Bytes
	if !g.owner.Confirmed {
		q.unconfirmed -= g.Bytes
	}
	if !g.tracked {
		return
	}

	acct := q.accounts[g.owner]
	acct.bytes -= g.Bytes
	if acct.bytes > 0 {
		q.accounts[g.owner] = acct
	} else {
		delete(q.accounts, g.owner)
	}
}

// Shrink frees capacity because what the grants stand for now takes only a fraction of it. It returns one grant for
// each account in their place.
func (q *Quota) Shrink(grants []Grant, fraction float64) []Grant {
	sums := map[Grant]int64{}
	for _, g := range grants {
		sums[Grant{owner: g.owner, tracked: g.tracked}] += g.Bytes
	}
	shrunk := make([]Grant, 0, len(sums))
	for g, before := range sums {
		g.Bytes = min(before, int64(float64(before)*fraction)+1)
		q.Return(Grant{Bytes: before - g.Bytes, owner: g.owner, tracked: g.tracked})
		shrunk = append(shrunk, g)
	}
	return shrunk
}
