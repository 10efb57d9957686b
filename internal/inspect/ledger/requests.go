package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// refusalKey tells the errors apart with which brokers have answered the clients of a group.
type refusalKey struct {
	group, Topic, Principal string
	API                     string // empty for acknowledgements
	ErrorName               string
	Code                    int16
}

// Refusals sums up the requests that got one error.
type Refusals struct {
	refusalKey
	Span
	Run     Span // the latest time in which they have lasted without a break; it may be empty
	latest  Span // the same, however short
	Count   int64
	Message string
	Clients map[ClientKey]bool // a few
	// Own says that they concern the group: their user has received its records, or the brokers have let the client use a
	// group that has no deliveries. Anybody can cause the others.
	Own bool
}

// addRequests applies a share.requests line.
func (a *Ledger) addRequests(e *story.Event, s *Stream) {
	r, at := e.Requests, e.At().UnixMicro()
	if r == nil || r.Count <= 0 || r.Count > maxRange {
		return
	}
	count, from := r.Count, min(max(r.From.UnixMicro(), at-HistoricAfter), at)
	longest := int64(r.LongestMs * 1000)
	empty := r.ErrorCode == 0
	s.logsFetches = s.logsFetches || empty
	if empty && float64(count)*float64(shortestPause+longest) >= float64(at-from) { // or else it has stopped in between
		a.noteFetches(sessionHash(e.Target.Group, e.Actor.MemberID, brokerOf(e)), from, at)
	}
	if at < a.Since {
		return
	}
	from = max(from, a.Since)
	confirmed := empty || r.Confirmed
	key := timeline.Key{Measure: timeline.EmptyFetches}
	if !empty {
		errorName := cmp.Or(r.ErrorName, fmt.Sprint("code ", r.ErrorCode))
		key = timeline.Key{Measure: timeline.Errors, Detail: r.API + ": " + errorName}
		refused := refusalKey{e.Target.Group, e.Target.Topic, e.Actor.Principal, r.API, errorName, r.ErrorCode}
		a.addRefusals(e, confirmed, &Refusals{refusalKey: refused, Span: Span{From: from, To: at}, Count: count, Message: r.ErrorMessage})
	}
	if a.Activities[e.Target.Group] == nil && (!confirmed || len(a.Activities) >= a.Limits.Members) {
		return
	}
	of, proxy := a.activityOf(e.Target.Group), coverage.ProxyOf(s.ID)
	if !confirmed {
		key.Detail += " (unconfirmed)"
		key.Of = podSubject(proxy, "", "")
		of.Spread(key, from, at, count)
		return
	}
	of.proxies[proxy] = max(of.proxies[proxy], at)
	key.Of = podSubject(proxy, memberKeyOf(e).clientID, hostOf(e.Actor.Address))
	of.Spread(key, from, at, count)
	key.Of = brokerSubject(brokerOf(e))
	of.Spread(key, from, at, count)
	if empty {
		of.Add(timeline.Key{Measure: timeline.LongestAnswer, Of: key.Of}, at, longest)
	}
}

// noteRefusedAck adds a member's acknowledgement that was refused, unless that is about its lock or a failing broker.
func (a *Ledger) noteRefusedAck(e *story.Event) {
	verdict, at := &e.Verdict, e.At().UnixMicro()
	if verdict.State != event.VerdictRefused || verdict.ErrorCode == nil || *verdict.ErrorCode == invalidRecordState || brokerFailed(e) || at < a.Since {
		return
	}
	key := refusalKey{e.Target.Group, e.Target.Topic, e.Actor.Principal, "", verdict.ErrorName, *verdict.ErrorCode}
	a.addRefusals(e, true, &Refusals{refusalKey: key, Span: Span{From: at, To: at}, Count: 1, Message: *cmp.Or(verdict.ErrorMessage, new(""))})
}

func (a *Ledger) addRefusals(e *story.Event, confirmed bool, more *Refusals) {
	const mostClaims, mostClients = 200, 8
	all, limit := a.refusals, a.Limits.Members
	if !confirmed {
		all = a.claims
		more.Topic = ""
		if a.GroupsByName[more.group] == nil { // invented names leave room for the real ones
			limit = mostClaims
		}
	}
	r := all[more.refusalKey]
	if r == nil && len(all) >= limit {
		if confirmed {
			a.Dropped.add(more.To, &a.Dropped.Lines, 1)
		}
		return
	}
	if r == nil {
		r = &Refusals{refusalKey: unique.Make(more.refusalKey).Value(), Message: strings.Clone(more.Message), Clients: map[ClientKey]bool{}} // Make copies the strings
		all[r.refusalKey] = r
	}
	r.Count += more.Count
	r.Span = r.Span.With(more.Span)
	if !r.latest.Extended(Lasting / 2).Overlaps(more.Extended(Lasting / 2)) {
		r.latest = Span{}
	}
	r.latest = r.latest.With(more.Span)
	if r.latest.Length() >= Lasting && r.latest.To > r.Run.To {
		r.Run = r.latest
	}
	if len(r.Clients) < mostClients {
		r.Clients[unique.Make(ClientKey{r.group, coverage.ProxyOf(e.Origin()), memberKeyOf(e).clientID}).Value()] = true
	}
}

func (v *View) refusalsByGroup() map[string][]*Refusals {
	all := map[string][]*Refusals{}
	add := func(r Refusals, confirmed bool) {
		members := v.ByGroup[r.group]
		sameUser := slices.ContainsFunc(members, func(m *Member) bool { return m.Principal == r.Principal })
		r.Own = confirmed && members == nil || sameUser && (confirmed || r.Principal != "")
		all[r.group] = append(all[r.group], &r)
	}
	for _, r := range v.refusals {
		add(*r, true)
	}
	for _, r := range v.claims {
		add(*r, false)
	}
	for _, ofGroup := range all {
		slices.SortFunc(ofGroup, func(a, b *Refusals) int {
			return cmp.Compare(fmt.Sprint(a.refusalKey, a.Span), fmt.Sprint(b.refusalKey, b.Span))
		})
	}
	return all
}

// addGroupsWithoutRecords gives a topic without a name to the groups that only their requests show.
func (v *View) addGroupsWithoutRecords() {
	known := map[string]bool{}
	for t := range v.Accounts {
		known[t.Group.Name] = true
	}
	for name := range v.Activities {
		if !known[name] && v.GroupsByName[name] == nil && (v.Options.Topic == "" || v.Refused[name] != nil) {
			v.Accounts[&Topic{Group: &group{Name: name}}] = nil
		}
	}
}
