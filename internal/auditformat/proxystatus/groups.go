package proxystatus

import (
	"slices"
	"time"
)

// Limit says what the active rules do to all members of a group that use a proxy.
type Limit string

// The limits, the strictest first.
const (
	Paused        Limit = "pause"    // on each proxy that has the rules
	MemberRemoval Limit = "take_out" // on the proxies that the rule selects
	Rate          Limit = "rate"
)

// Group is a share group that a broker has confirmed to the proxy within the last hour.
type Group struct {
	Name   string `json:"name"`
	Remote bool   `json:"remote,omitempty"` // a member has come from another machine, as to a gateway
	Limit  Limit  `json:"limit,omitempty"`
	Held   *Held  `json:"held,omitempty"` // an event has it only while the group is stopped

	SlowStart *SlowStart `json:"slow_start,omitempty"`
}

// SlowStart says that a pause or a limit of a group has ended recently.
type SlowStart struct {
	Rule  string    `json:"rule"`
	Until time.Time `json:"until"`
}

// IsStopped reports whether the members of this proxy get no new records.
func (g *Group) IsStopped() bool { return g.Limit == Paused || g.Limit == MemberRemoval }

// Held says what the members of a group hold through a proxy.
type Held struct {
	Members int   `json:"members"` // with a share session
	Records int64 `json:"records"`
	Fetches int   `json:"fetches"` // that are at a broker, and may still deliver
	// NoFetch says that the group has members, of which none has fetched yet. They may have records from before the
	// proxy's start.
	NoFetch bool     `json:"no_fetch,omitempty"`
	Holders []Holder `json:"holders,omitempty"` // up to MaxHolders, the oldest hold first
}

// MaxHolders is how many members a Held names.
const MaxHolders = 3

// IsEmpty reports whether no record is held, on its way, or perhaps still being worked on.
func (h *Held) IsEmpty() bool { return h.Records == 0 && h.Fetches == 0 && len(h.Holders) == 0 }

// Holder is a member that holds records, or may still work on some.
type Holder struct {
	MemberID string    `json:"member_id"`
	ClientID string    `json:"client_id"`
	Records  int64     `json:"records"`
	Since    time.Time `json:"since,omitzero"`    // when the oldest of these records was delivered
	Overdue  bool      `json:"overdue,omitempty"` // it may still work on records that it has lost
}

// Group returns the group with a name, or nil.
func (s *Status) Group(name string) *Group {
	if i := slices.IndexFunc(s.Groups, func(g Group) bool { return g.Name == name }); i >= 0 {
		return &s.Groups[i]
	}
	return nil
}

// NamesAllGroups reports whether the proxy has no group besides those in Groups.
func (s *Status) NamesAllGroups() bool { return s.Groups != nil && s.GroupsOmitted == 0 }

// trimGroupsWithoutFetchLimit shortens the groups without a limit.
func (s *Status) trimGroupsWithoutFetchLimit() {
	limited := slices.IndexFunc(s.Groups, func(g Group) bool { return g.Limit == "" })
	kept := dropLastQuarter(s.Groups[limited:], &s.GroupsOmitted)
	s.Groups = s.Groups[:limited+len(kept)]
}
