package live

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Limits of one viewer's list. Brokers allow 1,000 members in a group. The search field reaches those beyond.
const (
	maxGroupRows  = 50
	maxMemberRows = 1000
)

// A member's rates are measured over the last minute, in steps of ten seconds.
const (
	memberStep  = 10 * time.Second
	memberSteps = 6
)

// memberRates counts what a member did with its records, in the current step and those before it.
type memberRates struct {
	first time.Time // when the first count was made
	steps [memberSteps + 1]struct {
		number int64 // since 1970
		counts [numCounters]int32
	}
}

func (r *memberRates) addRecords(at time.Time, counter int, records int64) {
	if r.first.IsZero() {
		r.first = at
	}

	number := at.UnixNano() / int64(memberStep)
	if number < 0 {
		return
	}

	step := &r.steps[number%int64(len(r.steps))]
	if number < step.number {
		return
	}
	if number > step.number {
		step.number = number
		clear(step.counts[:])
	}
	step.counts[counter] += int32(records)
}

// perSecond returns the rates that are not 0, by name.
func (r *memberRates) perSecond(now time.Time) map[string]float64 {
	oldest := now.UnixNano()/int64(memberStep) - memberSteps
	period := now.Sub(time.Unix(0, oldest*int64(memberStep)))
	period = max(memberStep, min(period, now.Sub(r.first)))

	var sums [numCounters]int64
	for _, step := range r.steps {
		if step.number < oldest {
			continue
		}
		for counter, records := range step.counts {
			sums[counter] += int64(records)
		}
	}

	rates := map[string]float64{}
	for counter, records := range sums {
		if records > 0 {
			rates[counterNames[counter]] = math.Round(float64(records)/period.Seconds()*1000) / 1000
		}
	}
	return rates
}

type groupsView struct {
	Total   int         `json:"total"`
	Members int         `json:"members"`
	Omitted int         `json:"omitted"` // members that match the viewer's filter, but are not in Rows
	Rows    []groupView `json:"rows"`

	withMembers map[string]bool // all groups that have some
}

type groupView struct {
	Group   string       `json:"group"`
	Members int          `json:"members"`
	Removed int          `json:"removed,omitempty"` // of Members
	Held    int64        `json:"held"`
	List    []memberView `json:"worst"` // all members that match the filter; the one with the oldest record is first
}

type memberView struct {
	N       int                `json:"n"`
	ID      string             `json:"member_id"`
	Client  string             `json:"client_id"`
	Proxy   string             `json:"proxy,omitempty"` // if there are several
	Held    int64              `json:"held"`
	Oldest  int64              `json:"oldest_ms"` // age of its oldest record, across Renews
	Late    bool               `json:"late"`
	Removed bool               `json:"removed,omitempty"` // a rule keeps it out of the group
	Idle    int64              `json:"idle_ms"`           // time since its last event
	Rates   map[string]float64 `json:"rates"`             // records per second
}

// shouldShowMember reports whether a member still belongs on the page.
func (m *model) shouldShowMember(actor *member, now time.Time) bool {
	lastEventAt := actor.lastEventAt.Std()
	if m.endedStreams.Contains(actor.stream) || (m.proxyGone != nil && m.proxyGone(actor.stream, lastEventAt)) {
		return false
	}
	hasLeft := actor.leftAt > 0 && actor.leftAt >= actor.receivedAt
	return actor.held > 0 || (!hasLeft && now.Sub(lastEventAt) < recentPeriod)
}

// groupViews returns all groups with all their members. The group with the oldest record is first.
func (m *model) groupViews(members []*member, now time.Time) []groupView {
	byName := map[string]groupView{}
	removals := slices.DeleteFunc(slices.Clone(m.analysis.latest.Limits), func(l findings.FetchLimit) bool {
		return !l.Leave || l.DryRun || l.LeaveUnseen || l.State != limitlog.Active
	})
	for _, actor := range members {
		group := byName[actor.group]
		group.Group = actor.group
		group.Members++
		group.Held += actor.held
		view := m.memberView(actor, now)
		view.Removed = slices.ContainsFunc(removals, actor.isRemovedBy)
		if view.Removed {
			group.Removed++
		}
		group.List = append(group.List, view)
		byName[actor.group] = group
	}

	for _, group := range byName {
		slices.SortFunc(group.List, func(a, b memberView) int {
			return cmp.Or(cmp.Compare(b.Oldest, a.Oldest), cmp.Compare(a.Idle, b.Idle), cmp.Compare(a.N, b.N))
		})
	}

	return slices.SortedFunc(maps.Values(byName), func(a, b groupView) int {
		return cmp.Or(cmp.Compare(b.List[0].Oldest, a.List[0].Oldest), strings.Compare(a.Group, b.Group))
	})
}

func (actor *member) isRemovedBy(removal findings.FetchLimit) bool {
	isNamed := slices.ContainsFunc(removal.Members, func(m event.LimitedMember) bool { return m.MemberID == actor.id })
	return removal.Group == actor.group && (isNamed || (removal.AllMembers && slices.Contains(removal.Proxies,
		actor.proxy)))
}

func (m *model) memberView(actor *member, now time.Time) memberView {
	v := memberView{
		N:      actor.number,
		ID:     actor.id,
		Client: actor.client,
		Proxy:  m.proxyNameIfSeveral(actor.proxy),
		Held:   actor.held,
		Late:   isLockNearExpiry(actor.firstLockExpiry, actor.lockMs, now),
		Idle:   max(0, now.UnixMilli()-actor.lastEventAt.UnixMilli()),
		Rates:  actor.rates.perSecond(now),
	}

	if actor.since > 0 {
		v.Oldest = max(0, now.UnixMilli()-actor.since.UnixMilli())
	}
	return v
}

// filterGroups returns the groups and members that a viewer sees. A filter that names no group and no member, such as
// that for a topic, leaves all of them. Groups in trouble get their room first.
func (o *overview) filterGroups(filter string, troubled ...triage.Group) groupsView {
	v := groupsView{Total: len(o.groups), Rows: []groupView{}, withMembers: map[string]bool{}}
	var matching []groupView
	for _, group := range o.groups {
		v.Members += group.Members
		v.withMembers[group.Group] = true
		group.List = group.matchingMembers(strings.ToLower(filter))
		if len(group.List) > 0 {
			matching = append(matching, group)
		}
	}

	if len(matching) == 0 {
		matching = slices.Clone(o.groups)
	}

	urgency := map[string]int{}
	for i := range troubled {
		urgency[troubled[i].Group] = len(troubled) - i
	}

	slices.SortStableFunc(matching, func(a, b groupView) int { return urgency[b.Group] - urgency[a.Group] })

	remaining := maxMemberRows
	for _, group := range matching {
		shown := min(len(group.List), remaining)
		if len(v.Rows) == maxGroupRows {
			shown = 0
		}
		v.Omitted += len(group.List) - shown
		remaining -= shown
		if shown > 0 {
			group.List = group.List[:shown]
			v.Rows = append(v.Rows, group)
		}
	}

	slices.SortFunc(v.Rows, func(a, b groupView) int { return strings.Compare(a.Group, b.Group) })
	return v
}

// matchingMembers returns the members for a text in lower case: all if it is in the name of the group.
func (g *groupView) matchingMembers(text string) []memberView {
	isNamed := func(v memberView) bool {
		return text != "" && (strings.EqualFold(v.Client, text) || strings.EqualFold(v.Proxy, text))
	}
	namesMember := slices.ContainsFunc(g.List, isNamed)
	if strings.EqualFold(g.Group, text) || (strings.Contains(strings.ToLower(g.Group), text) && !namesMember) {
		return g.List
	}
	var members []memberView
	for _, v := range preferExact(g.List, isNamed) {
		if searchMatchesMember(text, v.Client, v.Proxy, v.ID) {
			members = append(members, v)
		}
	}
	return members
}

// searchMatchesMember reports whether a search for a text in lower case finds a member.
func searchMatchesMember(text, client, proxy, memberID string) bool {
	return strings.Contains(strings.ToLower(client), text) || strings.EqualFold(proxy, text) ||
		strings.EqualFold(memberID, text)
}
