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
	"github.com/ackproxy/ackproxy/internal/util/micros"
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
	Streak Span // the latest time in which they have lasted without a break; it may be empty
	// times has the times around the refusals, so that close ones join in any order. See extendStreak for its keys.
	times   map[int32]*ranges.Set
	Count   int64
	Message string
	Clients map[ClientKey]bool // a few
	// ConcernsGroup says that they concern the group: their user has received its records, or the brokers have let the
	// client use a group that has no deliveries. Anybody can cause the others.
	ConcernsGroup bool
	// HasMemberClientID says that they have no user, and the client id of a member. That is only a claim.
	HasMemberClientID bool
}

// applyRequestsEvent applies a share.requests event.
func (l *Ledger) applyRequestsEvent(e *story.Event, s *Stream) {
	r, at := e.Requests, eventTime(e)
	if r == nil || r.Count <= 0 || r.Count > maxRangeSize {
		return
	}

	count, from := r.Count, min(max(micros.FromTime(r.From), at.Add(-HistoricAfter)), at)
	longest := micros.FromMillis(r.LongestMs)
	empty := r.ErrorCode == 0
	s.logsFetches = s.logsFetches || empty

	fetched := empty || (r.Confirmed && r.API == "ShareFetch")
	// or else it has stopped in between
	if fetched && float64(count)*float64(minPause+longest) >= float64(at.Sub(from)) {
		result := otherResponse
		if empty {
			result = emptyFetch
			s.recordEmptyFetch(groupAtBroker{group: e.Target.Group, upstream: e.Target.Upstream}, at)
		} else if slices.Contains(leaderMoveErrors, r.ErrorCode) {
			result = leaderMoved
		}
		l.recordFetchActivity(sessionHash(e.Target.Group, e.Actor.MemberID, brokerIDOf(e)), from, at, result)
	}

	confirmed := empty || r.Confirmed
	if confirmed {
		s.recordWaitingGroup(e.Target.Group, from, at)
		l.sightings.recordRequests(e.Target.Group, e.Actor.MemberID, at)
		l.recordGroupOfMember(e.Target.Group, e.Actor.MemberID)
	}
	if at < l.Since {
		return
	}

	from = max(from, l.Since)
	key := timeline.Key{Measure: timeline.EmptyFetches}
	if !empty {
		errorName := cmp.Or(r.ErrorName, fmt.Sprint("code ", r.ErrorCode))
		key = timeline.Key{Measure: timeline.Errors, Detail: r.API + ": " + errorName}
		refused := refusalKey{
			group:     e.Target.Group,
			Topic:     e.Target.Topic,
			Principal: e.Actor.Principal,
			API:       r.API,
			ErrorName: errorName,
			Code:      r.ErrorCode,
		}

		l.addRefusals(e, confirmed, &Refusals{
			refusalKey: refused,
			Span:       Span{From: from, To: at},
			Count:      count,
			Message:    r.ErrorMessage,
		})
	}

	if l.Activities[e.Target.Group] == nil && (!confirmed || len(l.Activities) >= l.Limits.Members) {
		return
	}

	groupActivity := l.getOrAddGroupTimeline(e.Target.Group)
	proxy := coverage.ProxyOf(s.ID)
	if !confirmed {
		key.Detail += " (unconfirmed)"
		key.Of = podTimelineSubject(proxy, "", "")
		groupActivity.Spread(key, from, at, count)
		return
	}

	groupActivity.proxies[proxy] = max(groupActivity.proxies[proxy], at)
	key.Of = podTimelineSubject(proxy, memberKeyOf(e).clientID, hostOf(e.Actor.Address))
	groupActivity.Spread(key, from, at, count)
	key.Of = brokerTimelineSubject(brokerIDOf(e))
	groupActivity.Spread(key, from, at, count)

	if empty {
		groupActivity.recordFetchTime(proxy, at)
		groupActivity.longestEmptyFetch = max(groupActivity.longestEmptyFetch, longest)
		groupActivity.Add(timeline.Key{
			Measure: timeline.LongestResponse,
			Detail:  timeline.EmptyFetch,
			Of:      key.Of,
		}, at, int64(longest))
	}
}

// recordRefusedAck adds a member's acknowledgement that was refused, unless that is about its lock or a failing broker.
func (l *Ledger) recordRefusedAck(e *story.Event) {
	verdict, at := &e.Verdict, eventTime(e)
	isRefused := verdict.State == event.VerdictRefused && verdict.ErrorCode != nil
	if !isRefused || at < l.Since {
		return
	}
	if *verdict.ErrorCode == invalidRecordState || isBrokerFailure(e) {
		return
	}

	key := refusalKey{
		group:     e.Target.Group,
		Topic:     e.Target.Topic,
		Principal: e.Actor.Principal,
		API:       "",
		ErrorName: verdict.ErrorName,
		Code:      *verdict.ErrorCode,
	}

	l.addRefusals(e, true, &Refusals{
		refusalKey: key,
		Span:       Span{From: at, To: at},
		Count:      1,
		Message:    *cmp.Or(verdict.ErrorMessage, new("")),
	})
}

func (l *Ledger) addRefusals(e *story.Event, fromConfirmedMember bool, more *Refusals) {
	const maxUnconfirmed, maxClients = 200, 8
	all := l.refusals
	limit := l.Limits.Members
	if !fromConfirmedMember {
		all = l.unconfirmedRefusals
		more.Topic = ""
		if l.GroupsByName[more.group] == nil { // invented names leave room for the real ones
			limit = maxUnconfirmed
		}
	}

	r := all[more.refusalKey]
	if r == nil && len(all) >= limit {
		if fromConfirmedMember {
			l.Dropped.add(more.To, &l.Dropped.Events, 1)
		}
		return
	}

	if r == nil {
		r = &Refusals{
			refusalKey: unique.Make(more.refusalKey).Value(),
			Message:    strings.Clone(more.Message),
			Clients:    map[ClientKey]bool{},
			times:      map[int32]*ranges.Set{},
		} // Make copies the strings
		all[r.refusalKey] = r
	}

	r.Count += more.Count
	r.Span = r.Span.With(more.Span)
	r.extendStreak(e, more)

	if len(r.Clients) < maxClients {
		r.Clients[unique.Make(ClientKey{
			Group: r.group,
			Proxy: coverage.ProxyOf(e.Origin()),
			ID:    memberKeyOf(e).clientID,
		}).Value()] = true
	}
}

// leaderMoveErrors are what each client gets once when a partition has moved to another broker.
var leaderMoveErrors = []int16{
	kerr.NotLeaderForPartition.Code, kerr.FencedLeaderEpoch.Code, kerr.UnknownTopicOrPartition.Code,
}

// extendStreak adds the refusals of an event. Leaders move one after the other, and several times. So such errors last
// only if they are about one partition, and come as often as a client retries.
func (r *Refusals) extendStreak(e *story.Event, more *Refusals) {
	const maxRuns, maxPartitions = 32, 1024
	maxGap := MinTroubleDuration
	key := int32(-1)
	spans := []Span{more.Span}
	if slices.Contains(leaderMoveErrors, r.Code) {
		maxGap = minPause
		if r.times[e.Target.Partition] != nil || len(r.times) < maxPartitions {
			key = e.Target.Partition
		}
		if more.Length() > maxGap*micros.Duration(more.Count) { // only the first and the last have known times
			spans = []Span{{From: more.From, To: more.From}, {From: more.To, To: more.To}}
		}
	}

	if r.times[key] == nil {
		r.times[key] = new(ranges.Set)
	}
	times := r.times[key]
	for _, s := range spans {
		times.Set(int64(s.From), int64(s.To.Add(maxGap)), true)
	}

	for joined := range times.All() {
		run := Span{From: micros.Time(joined.First), To: micros.Time(joined.Last).Add(-maxGap)}
		if run.Length() >= MinTroubleDuration && run.To >= r.Streak.To {
			r.Streak = run
		}
	}
	if times.Len() > maxRuns {
		times.DropLowerHalf()
	}
}

func (v *View) refusalsByGroup() map[string][]*Refusals {
	type inGroup struct{ group, name string }
	users := map[inGroup]bool{}
	clientIDs := map[inGroup]bool{}
	for _, m := range v.Members {
		users[inGroup{group: m.Group, name: m.Principal}] = true
		clientIDs[inGroup{group: m.Group, name: m.Client.ID}] = true
	}

	all := map[string][]*Refusals{}
	add := func(r Refusals, confirmed bool) {
		for c := range r.Clients {
			r.HasMemberClientID = r.HasMemberClientID ||
				(r.Principal == "" && clientIDs[inGroup{group: r.group, name: c.ID}])
		}
		// Two clients whose users are unknown may have different rights.
		mayBeMember := r.HasMemberClientID || r.Code != kerr.TopicAuthorizationFailed.Code
		sameRights := r.Principal != "" || (confirmed && mayBeMember)
		isFromMember := users[inGroup{group: r.group, name: r.Principal}] && sameRights
		r.ConcernsGroup = (confirmed && v.ByGroup[r.group] == nil) || isFromMember
		all[r.group] = append(all[r.group], &r)
	}

	for _, r := range v.refusals {
		add(*r, true)
	}

	for _, r := range v.unconfirmedRefusals {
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
			slices.ContainsFunc(v.Refused[name], func(r *Refusals) bool {
				return r.Topic != "" || v.Options.Group != ""
			})
		if !known[name] && v.GroupsByName[name] == nil && selected && !v.hiddenGroups.Has(name) {
			v.Accounts[&Topic{Group: &group{Name: name}}] = nil
			known[name] = true
		}
	}
}
