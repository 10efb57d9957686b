package wiring

import "time"

// Census reports which groups a proxy serves, and what their members hold.
type Census interface {
	// Groups returns the groups that have had a share session through the proxy within an hour, or are limited, by
	// their names.
	Groups() []Group
	// Holders returns who holds records, and by group how many fetches are at a broker and may still deliver. A record
	// that such a fetch delivers during the call is in at least one of the results.
	Holders() (holders []Holder, fetches map[string]int)
}

// Group is a share group that a broker has confirmed.
type Group struct {
	Name    string
	Members int  // with a share session now
	Remote  bool // a member has come from another machine
	// HeartbeatsOnly says that it is limited, and that no member has fetched yet.
	HeartbeatsOnly bool
}

// Holder is a member with what it holds over all its connections.
type Holder struct {
	Group, MemberID, ClientID string

	Records int64
	Since   time.Time // when the oldest of its records was delivered
	// Overdue says that it has lost records with their lock or its connection, and may still be at work on them.
	Overdue bool
}
