package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unique"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// refusalKey distinguishes the errors that brokers have returned to the clients of a group.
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
	Run     Span       // the latest time in which they have lasted without a break; it may be empty
	times   ranges.Set // around the refusals, so that close ones join in any order
	Count   int64
	Message string
	Clients map[ClientKey]bool // a few
	// Own says that they concern the group: their user has received its records, or the brokers have let the client use a
	// group that has no deliveries. Anybody can cause the others.
	Own bool
	// Alike says that they have no user, and the client id of a member. That is only a claim.
	Alike bool
}

// addRequests applies a share.requests event.
func (a *Ledger) addRequests(e *story.Event, s *Stream) {
	r, at := e.Requests, e.At().UnixMicro()
	if r == nil || r.Count <= 0 || r.Count > maxRange {
		return
	}
	count, from := r.Count, min(max(r.From.UnixMicro(), at-HistoricAfter), at)
	longest := int64(r.LongestMs * 1000)
	empty := r.ErrorCode == 0
	s.logsFetches = s.logsFetches || empty
	fetched := empty || r.Confirmed && r.API == "ShareFetch"
	if fetched && float64(count)*float64(shortestPause+longest) >= float64(at-from) { // or else it has stopped in between
		a.noteFetches(sessionHash(e.Target.Group, e.Actor.MemberID, brokerOf(e)), from, at)
	}
	confirmed := empty || r.Confirmed
	if confirmed {
		s.noteGroup(&s.waited, e.Target.Group, at)
	}
	if at < a.Since {
		return
	}
	from = max(from, a.Since)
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
	of := a.activityOf(e.Target.Group)
	proxy := coverage.ProxyOf(s.ID)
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
		of.noteFetched(proxy, at)
		of.Add(timeline.Key{Measure: timeline.LongestAnswer, Detail: "empty fetch", Of: key.Of}, at, longest)
	}
}

// noteRefusedAck adds a member's acknowledgement that was refused, unless that is about its lock or a failing broker.
func (a *Ledger) noteRefusedAck(e *story.Event) {
	verdict, at := &e.Verdict, e.At().UnixMicro()
	isRefused := verdict.State == event.VerdictRefused && verdict.ErrorCode != nil
	if !isRefused || at < a.Since {
		return
	}
	if *verdict.ErrorCode == invalidRecordState || brokerFailed(e) {
		return
	}
	key := refusalKey{e.Target.Group, e.Target.Topic, e.Actor.Principal, "", verdict.ErrorName, *verdict.ErrorCode}
	a.addRefusals(e, true, &Refusals{refusalKey: key, Span: Span{From: at, To: at}, Count: 1, Message: *cmp.Or(verdict.ErrorMessage, new(""))})
}

func (a *Ledger) addRefusals(e *story.Event, confirmed bool, more *Refusals) {
	const mostClaims, mostClients = 200, 8
	all := a.refusals
	limit := a.Limits.Members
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
	r.extendRun(more.Span)
	if len(r.Clients) < mostClients {
		r.Clients[unique.Make(ClientKey{r.group, coverage.ProxyOf(e.Origin()), memberKeyOf(e).clientID}).Value()] = true
	}
}

func (r *Refusals) extendRun(more Span) {
	const margin, mostRuns = Lasting / 2, 32
	r.times.Set(more.From, more.To+2*margin, true)
	for joined := range r.times.All() {
		run := Span{From: joined.First, To: joined.Last - 2*margin}
		if run.Length() >= Lasting && run.To >= r.Run.To {
			r.Run = run
		}
	}
	if r.times.Len() > mostRuns {
		r.times.DropLowerHalf()
	}
}

func (v *View) refusalsByGroup() map[string][]*Refusals {
	type inGroup struct{ group, name string }
	users := map[inGroup]bool{}
	clientIDs := map[inGroup]bool{}
	for _, m := range v.Members {
		users[inGroup{m.Group, m.Principal}] = true
		clientIDs[inGroup{m.Group, m.Client.ID}] = true
	}
	all := map[string][]*Refusals{}
	add := func(r Refusals, confirmed bool) {
		for c := range r.Clients {
			r.Alike = r.Alike || r.Principal == "" && clientIDs[inGroup{r.group, c.ID}]
		}
		// Two clients whose users are unknown may have different rights.
		mayBeMember := r.Alike || r.Code != kerr.TopicAuthorizationFailed.Code
		sameRights := r.Principal != "" || confirmed && mayBeMember
		isFromMember := users[inGroup{r.group, r.Principal}] && sameRights
		r.Own = confirmed && v.ByGroup[r.group] == nil || isFromMember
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
			return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.From, b.From), cmp.Compare(a.Code, b.Code),
				cmp.Compare(a.API, b.API), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Principal, b.Principal))
		})
	}
	return all
}

// addGroupsWithoutRecords gives a topic without a name to the groups that only their requests or limits show.
func (v *View) addGroupsWithoutRecords() {
	known := map[string]bool{}
	for t := range v.Accounts {
		known[t.Group.Name] = true
	}
	names := slices.Collect(maps.Keys(v.Activities))
	for _, l := range v.FetchLimits {
		names = append(names, l.Group)
	}
	for _, name := range names {
		isSelectedAndLimited := v.Options.Group != "" && v.LimitsByGroup[name] != nil
		selected := v.Options.Topic == "" || isSelectedAndLimited ||
			slices.ContainsFunc(v.Refused[name], func(r *Refusals) bool { return r.Topic != "" || v.Options.Group != "" })
		if !known[name] && v.GroupsByName[name] == nil && selected {
			v.Accounts[&Topic{Group: &group{Name: name}}] = nil
			known[name] = true
		}
	}
}
