// Package fetchlimit describes the limits that the proxy puts on the fetches of share groups, and keeps track of the
// active ones. The policy rules makes limits, the proxy applies them, and the audit log states them. Start with
// [Limit], then [Tracker].
package fetchlimit

import (
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Reason says why a fetch is limited. Its text is in the audit log and in metrics.
type Reason string

// The reasons.
const (
	ByRule       Reason = event.ReasonRule
	PolicyDown   Reason = event.ReasonPolicyDown
	PolicyFailed Reason = event.ReasonPolicyFailed
	Drain        Reason = event.ReasonDrain
	Delay        Reason = event.ReasonDelay
	Undelivered  Reason = event.ReasonUndelivered
	Memory       Reason = event.ReasonMemory
	SlowStarting Reason = event.ReasonEasing
	Quota        Reason = event.ReasonQuota
	HoldsRecords Reason = event.ReasonHoldsRecords
	NotRejoined  Reason = event.ReasonNotRejoined // it limits no fetch, but the member gets no records all the same
)

// Reasons has all reasons for which the gate limits a fetch.
var Reasons = []Reason{ByRule, PolicyDown, PolicyFailed, Drain, Delay, Undelivered, Memory, SlowStarting,
	Quota, HoldsRecords}

// concernsSingleFetch reports whether a reason concerns single fetches, and not a state that has an end of its own.
func (r Reason) concernsSingleFetch() bool { return r == Delay || r == Undelivered || r == Memory }

// Limit is one reason to let fetches take fewer records than they ask for. Equal values are the same limit.
type Limit struct {
	Reason Reason
	Policy string // the policy that has the rule, is down, or has failed
	Cause  string // why the policy holds the group, if it has said so
	Rule   string
	Match  string // the conditions of the rule, in words

	// Member is whom slow start or the end of a member removal concerns. For all members, it has only the group.
	Member MemberKey

	Pause      bool
	NoEase     bool      // no slow start follows its end
	FitLock    bool      // each member takes what it finishes in half a lock
	Leave      bool      // the members also leave their group
	MaxRecords int32     // 0: no limit
	Rate       float64   // records a second for each member; 0: no limit
	Until      time.Time // in UTC; zero: it does not expire
	Ended      time.Time // for slow start: when its rule has ended
	DryRun     bool
	AllMembers bool // it applies to each member of its groups that uses this proxy
	AnyMember  bool // it selects members, but only by *
}

// IsRate reports whether a limit is an enforced rate. It counts as a limit only for fetches that find it used up.
// Otherwise a generous rate would be blamed for a group that is slow by itself.
func (l *Limit) IsRate() bool { return l.Rate > 0 && !l.Pause && !l.DryRun }

// IsPause reports whether a limit keeps all records from its members until its cause is over.
func (l *Limit) IsPause() bool { return l.Pause && !l.DryRun && !l.Reason.concernsSingleFetch() }

// KeepsWaiting reports whether a limit lets records wait that members could take. A partition may then go for long
// without the acknowledgement that stores its start offset.
func (l *Limit) KeepsWaiting() bool { return l.IsPause() || l.IsRate() || l.Reason == SlowStarting }

// SlowStart returns the limit that follows a pause or a limit. With NoEase, the result only ends an earlier slow start.
func (l *Limit) SlowStart(ended time.Time) Limit {
	return Limit{
		Reason:     SlowStarting,
		Policy:     l.Policy,
		Rule:       l.Rule,
		Ended:      ended,
		FitLock:    !l.NoEase,
		NoEase:     l.NoEase,
		AllMembers: l.AllMembers || l.AnyMember,
	}
}

// Supersedes reports whether a result of SlowStart takes precedence over another, which may be the zero value.
func (l *Limit) Supersedes(other *Limit) bool {
	return l.Ended.After(other.Ended) || (l.NoEase && l.Ended.Equal(other.Ended))
}

// Positions and TopicPartitions say where a paused group has no stored start offset, in the form of the audit log.
type (
	Positions       = event.Positions
	TopicPartitions = event.TopicPartitions
)

// FormatUnstored returns the partitions without a stored start offset as Kafka's tools take them, as in "orders:1,2".
func FormatUnstored(p *event.Positions) string {
	var topics []string
	for _, t := range p.Unstored {
		numbers := make([]string, len(t.Partitions))
		for i, n := range t.Partitions {
			numbers[i] = strconv.Itoa(int(n))
		}
		topics = append(topics, t.Topic+":"+strings.Join(numbers, ","))
	}

	if p.Omitted > 0 {
		topics = append(topics, "and "+strconv.Itoa(p.Omitted)+" more")
	}
	return strings.Join(topics, " ")
}

// Rules is a set of rules that may limit fetches. Its methods return at once.
type Rules interface {
	// FetchLimits appends the limits for the member that has sent a request. It reads only who that is.
	FetchLimits(to []Limit, r *policy.Request) []Limit
	// SlowStart returns what follows from the member's latest pause or limit, if that has ended recently. Otherwise it
	// returns the zero value.
	SlowStart(r *policy.Request) Limit
	// Pauses reports whether any rule may pause members.
	Pauses() bool
	// InForce reports whether a limit from FetchLimits still has its rule.
	InForce(Limit) bool
	// CountFetch counts a fetch that a limit has met, if the limit is from these rules.
	CountFetch(Limit)
}

// Hooks connect a proxy to the rest of the program. All fields are optional.
type Hooks struct {
	Rules []Rules
	// DownPolicy names a policy that pauses all deliveries because its process is down.
	DownPolicy func() string
	// Report is called at the start and the end of each limit, and each minute in between. It is also called for
	// each hidden delivery. It may wait.
	Report func(kind string, c *event.Control)
}
