// Package proxystatus defines what a proxy states about itself in the audit log: the member "status" of a control line
// of that kind. Each line is complete, so a reader needs only the latest. docs/reference/audit.md has the format.
package proxystatus

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Kind is the control.kind of the line, and the name of its member.
const Kind = "status"

// maxBytes leaves room for the rest of a control line.
const maxBytes = 5 << 10

// Status is the condition of a proxy. It has names and numbers only: no conditions of rules, and no texts of errors, which
// may quote a file.
type Status struct {
	Started   time.Time `json:"started"`
	Stopping  bool      `json:"stopping,omitempty"`  // it is the last of its run
	Ephemeral bool      `json:"ephemeral,omitempty"` // its disk is deleted with its pod
	// FoundLetters says that a spool had dead letters at the start. Otherwise those of an earlier run are on another disk.
	FoundLetters bool `json:"found_letters,omitempty"`

	Policies []string `json:"policies"`           // their names, in their order
	DryRuns  []string `json:"dry_runs,omitempty"` // those of them that change nothing

	Rules          []RuleSet `json:"rules"`
	Paused         []Pause   `json:"paused"`
	PausedOmitted  int       `json:"paused_omitted,omitempty"` // pauses that did not fit in the line
	Slowed         []Pause   `json:"slowed,omitempty"`         // the rates and easings of groups with partitions without a stored position
	PluginsDown    []string  `json:"plugins_down"`
	Failing        []string  `json:"failing,omitempty"` // policies that run, but whose decisions fail, or that handle no outcomes
	Letters        []Letters `json:"letters"`
	StrandedSpools int       `json:"stranded_spools,omitempty"` // they had letters at the start, which no policy delivers
}

// RuleSet describes the rules of one policy.
type RuleSet struct {
	Policy  string `json:"policy"`
	SHA256  string `json:"sha256"`
	Stale   bool   `json:"stale"`             // their file is broken or missing, so these are earlier rules
	InForce []Rule `json:"in_force"`          // without those that have expired, or select other proxies
	Omitted int    `json:"omitted,omitempty"` // rules in force that did not fit in the line
}

// Rule names a rule.
type Rule struct {
	Name   string `json:"name"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// Pause says that members of a group get no records, or that they are slowed.
type Pause struct {
	Group      string `json:"group"`
	Reason     string `json:"reason"` // as in a line of the kind limited
	Policy     string `json:"policy,omitempty"`
	Rule       string `json:"rule,omitempty"`
	AllMembers bool   `json:"all_members"`

	Positions *event.Positions `json:"positions,omitempty"` // as in a line of the kind limited
}

// Letters describes the spool of one policy.
type Letters struct {
	Policy  string    `json:"policy"`
	Unknown bool      `json:"unknown,omitempty"` // the spool cannot be used, or its plugin is down: it may have more
	Waiting int       `json:"waiting"`
	Oldest  time.Time `json:"oldest,omitzero"` // since when the oldest of those has waited
	Refused int       `json:"refused"`

	OldestRefused time.Time `json:"oldest_refused,omitzero"`
}

// Fit shortens the lists of rules and pauses until the status fits in a line, and counts what it leaves out.
func (s *Status) Fit() {
	for size(s) > maxBytes {
		var longest *RuleSet
		for i := range s.Rules {
			set := &s.Rules[i]
			if len(set.InForce) > 0 && (longest == nil || size(set.InForce) > size(longest.InForce)) {
				longest = set
			}
		}
		switch {
		case len(s.Slowed) > 0: // the lines of those limits have the same facts
			s.Slowed = shorten(s.Slowed, new(int))
		case longest != nil && size(longest.InForce) > size(s.Paused):
			longest.InForce = shorten(longest.InForce, &longest.Omitted)
		case len(s.Paused) > 0:
			s.Paused = shorten(s.Paused, &s.PausedOmitted)
		default:
			return // the log then names the whole member as omitted, and readers say "unknown"
		}
	}
}

func size(v any) int {
	encoded, _ := json.Marshal(v) // cannot fail
	return len(encoded)
}

func shorten[T any](list []T, omitted *int) []T {
	keep := len(list) * 3 / 4
	*omitted += len(list) - keep
	return list[:keep]
}

// Equal reports whether two statuses say the same. The time of the oldest letter does not count: it is computed from an age.
func (s *Status) Equal(other *Status) bool {
	return s.equalBy(other, func(l *Letters) {})
}

// Resembles is Equal, except that it takes any number of letters above zero for the same.
func (s *Status) Resembles(other *Status) bool {
	return s.equalBy(other, func(l *Letters) {
		l.Waiting = min(l.Waiting, 1)
		l.Refused = min(l.Refused, 1)
	})
}

func (s *Status) equalBy(other *Status, blur func(*Letters)) bool {
	encode := func(s Status) []byte {
		s.Letters = slices.Clone(s.Letters)
		for i := range s.Letters {
			s.Letters[i].Oldest = time.Time{}
			s.Letters[i].OldestRefused = time.Time{}
			blur(&s.Letters[i])
		}
		encoded, _ := json.Marshal(s) // cannot fail
		return encoded
	}
	return slices.Equal(encode(*s), encode(*other))
}
