package live

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// query describes the viewer's screen.
type query struct {
	open, sort, filter string
	group              string // the selected group; all panels show only this one
	page, size         int
}

// viewer is one viewer of a feed.
type viewer struct {
	query
	feed              *feed
	shown             []*partitionWindow
	matchingWindows   int // number of windows that match the filter
	groupWindows      int // number of windows of the selected group
	totalWindows      int // number of windows when these were chosen
	second            int64
	sentWindowVersion int64                      // change counter of the open window when it was sent last
	sent              map[string]json.RawMessage // latest sent version of each part
}

type windowsView struct {
	Total    int          `json:"total"`
	InGroup  int          `json:"in_group"` // whatever the search finds
	Matching int          `json:"matching"`
	Late     int          `json:"late"`
	Rows     []windowView `json:"rows"`
}

type windowView struct {
	ID        string         `json:"id"`
	Group     string         `json:"group"`
	Topic     string         `json:"topic"`
	Partition int32          `json:"partition"`
	Start     int64          `json:"start"`
	End       int64          `json:"end"`
	InFlight  int64          `json:"in_flight"` // records that are held, or wait for their next delivery
	Lock      int64          `json:"lock_ms"`
	Lapsed    int64          `json:"lapsed"`
	Refused   int64          `json:"refused"`
	Again     int64          `json:"again"`
	Members   map[int]string `json:"members"`
	Proxies   map[int]string `json:"proxies,omitempty"` // by member, if there are several proxies
	Lag       *int64         `json:"lag,omitempty"`
	Blocked   bool           `json:"blocked,omitempty"`
	Runs      rangesView     `json:"runs"`
}

// rangesView encodes ranges as short arrays: first offset, last offset, state, delivery count. Held ranges also have
// the number of the member and the end of the lock. Others may have two zeros there, followed by the assumed delivery
// limit and by whether the dead letter lacks its payload. If a held range's lock does not have the usual duration, as
// after a Renew, the time of its delivery comes last, at index 8.
type rangesView struct {
	ranges []deliveryRange
	scope  *story.Scope
	lockMs int64 // usual duration of a lock, in milliseconds
}

// MarshalJSON implements json.Marshaler.
func (v rangesView) MarshalJSON() ([]byte, error) {
	b := append(make([]byte, 0, 2+60*len(v.ranges)), '[')
	for i := 0; i < len(v.ranges); i++ {
		r := &v.ranges[i]
		result := r.Result(v.scope)
		last := r.last
		state := result.State

		if i > 0 {
			b = append(b, ',')
			// no remembered event mentions the offsets in between
			if before := v.ranges[i-1].last + 1; before < r.first {
				b = fmt.Appendf(b, `[%d,%d,"unknown",0],`, before, r.first-1)
			}
		}

		for ; state != "acquired" && i+1 < len(v.ranges) &&
			v.ranges[i+1].canMergeInView(last, r, result, v.scope); i++ {
			last = v.ranges[i+1].last
		}

		b = append(strconv.AppendInt(append(b, '['), r.first, 10), ',')
		b = append(strconv.AppendInt(b, last, 10), `,"`...)
		b = append(append(b, state...), `",`...)
		b = strconv.AppendInt(b, int64(r.Count), 10)
		if state == "acquired" {
			b = append(strconv.AppendInt(append(b, ','), int64(r.holder.number), 10), ',')
			b = strconv.AppendInt(b, r.Until.UnixMilli(), 10)
			if r.Since > 0 && r.Until.Sub(r.Since).Milliseconds() != v.lockMs {
				b = fmt.Appendf(b, ",0,false,%d", r.Since.UnixMilli())
			}
		} else if result.AssumedLimit > 0 || r.LacksPayload() {
			b = fmt.Appendf(b, ",0,0,%d,%t", result.AssumedLimit, r.LacksPayload())
		}

		b = append(b, ']')
	}

	return append(b, ']'), nil
}

// canMergeInView reports whether a range continues another one and looks the same.
func (r *deliveryRange) canMergeInView(last int64, other *deliveryRange, result story.Result, scope *story.Scope) bool {
	return r.first == last+1 && r.Count == other.Count && r.LacksPayload() == other.LacksPayload() &&
		r.Result(scope) == result
}

func (m *model) windowView(w *partitionWindow, now time.Time) windowView {
	scope := m.storyScope(w)
	start, end := w.unsettledBounds(scope)
	sum := w.recent.sum(now)
	v := windowView{
		ID:        w.id,
		Group:     w.group,
		Topic:     w.topic,
		Partition: w.partition,
		Start:     start,
		End:       end,
		Lock:      w.lockMs,
		Lapsed:    sum.Lapsed,
		Refused:   sum.Refused,
		Again:     sum.Again,
		Members:   map[int]string{},
		Proxies:   map[int]string{},
		Runs: rangesView{
			ranges: w.ranges,
			scope:  scope,
			lockMs: w.lockMs,
		},
	}

	v.Blocked = m.analysis.isWindowBlocked(w)
	if m.brokers != nil {
		if reported := m.brokers().Partition(w.group, w.topicID, w.partition); reported != nil {
			v.Lag = reported.Lag
		}
	}

	for i := range w.ranges {
		r := &w.ranges[i]
		switch state := r.Result(scope).State; {
		case state == story.Acquired:
			v.Members[r.holder.number] = r.holder.client
			if m.hasSeveralProxies {
				v.Proxies[r.holder.number] = r.holder.proxy
			}
			v.InFlight += r.recordCount()
		case state.Waiting():
			v.InFlight += r.recordCount()
		}
	}

	return v
}

// nextUpdate returns the changed parts for the viewer. The first call returns all parts.
func (v *viewer) nextUpdate(now time.Time, cfg *Config) ([]byte, error) {
	parts := map[string]any{"time": now.UnixMilli()}
	v.feed.mu.Lock()
	defer v.feed.mu.Unlock()

	m := v.feed.model
	if err := v.addPartIfChanged(parts, "behind", v.feed.secondsBehindLog(now)); err != nil {
		return nil, err
	}

	// gaps and time change states, too
	if w := v.findExpandedWindow(m); w != nil && (w.version != v.sentWindowVersion || now.Unix() != v.second) {
		v.sentWindowVersion = w.version
		if err := v.addPartIfChanged(parts, "open", m.windowView(w, now)); err != nil {
			return nil, err
		}
	}

	if second := now.Unix(); second != v.second {
		v.second = second
		if err := v.addPerSecondParts(parts, m, now, cfg); err != nil {
			return nil, err
		}
	}
	return json.Marshal(parts)
}

// secondsBehindLog returns by how many seconds the model lags behind the log, or 0 if it keeps up.
func (f *feed) secondsBehindLog(now time.Time) int64 {
	lag := now.Sub(f.model.lastEventAt.Std())
	if f.model.lastEventAt == 0 {
		lag = now.Sub(f.behindSince)
	}
	if f.behindSince.IsZero() || now.Sub(f.behindSince) < backlogWait {
		return 0
	}
	return max(1, int64(lag.Seconds()))
}

// addPerSecondParts adds the parts that change once a second.
func (v *viewer) addPerSecondParts(parts map[string]any, m *model, now time.Time, cfg *Config) error {
	if cfg.ExternalGaps != nil {
		m.setExternalGaps(cfg.ExternalGaps())
	}

	s := m.cachedOverview(now)
	report := v.feed.cachedReport(now, cfg) // before the windows are chosen, which they affect
	if v.shown == nil || (len(v.shown) < v.size && m.windows.Len() != v.totalWindows) {
		v.selectWindows(m, now)
	}

	rows := windowsView{Total: m.windows.Len(), InGroup: v.groupWindows, Matching: v.matchingWindows, Rows: []windowView{}}
	for group, late := range s.expiringByGroup {
		if !v.hidesGroup(group) {
			rows.Late += late
		}
	}

	for _, w := range v.shown {
		rows.Rows = append(rows.Rows, m.windowView(w, now))
	}

	given := cfg.externalNotes()
	if !slices.ContainsFunc(given, func(n Note) bool { return n.Kind == event.KindChaosArmed }) {
		given = append(m.chaosNotes(now), given...)
	}

	locks := slices.DeleteFunc(slices.Clone(s.locks), func(n Note) bool { return v.hidesGroup(n.Group) })
	outage := cfg.currentOutage()
	notes := slices.Concat(outage.notes(), m.analysis.limitNotes(&v.query), m.analysis.injectedFaultNotes(&v.query),
		m.analysis.findingNotes(&v.query, cfg.Target),
		m.analysis.spoolNotes(&v.query), locks[:min(2, len(locks))], given, m.notes.pruneAndList(now),
		m.lagErrorNotes(cfg), m.analysis.ruleNotes(&v.query))

	notes = slices.DeleteFunc(notes, func(n Note) bool { return n.Group != "" && v.hidesGroup(n.Group) })
	for i := range notes {
		for _, text := range []*string{&notes[i].Text, &notes[i].Lead, &notes[i].Details, &notes[i].Advice,
			&notes[i].Explanation, &notes[i].Effect, &notes[i].OtherAdvice} {
			*text = suggest.InSentence(*text)
		}
	}

	visible := overview{
		groups: slices.DeleteFunc(slices.Clone(s.groups), func(g groupView) bool { return v.hidesGroup(g.Group) }),
	}
	groups := visible.filterGroups(v.filter, m.analysis.troubled...)
	topics := slices.DeleteFunc(slices.Clone(report.Topics), func(t findings.Topic) bool {
		return v.hidesGroup(t.Group)
	})
	proxies := cfg.rosterOrEmpty()
	about := cfg.About()
	about.Program = string(cfg.Target.Program)
	about.LacksFile = cfg.Sink != "" && !slices.Contains(cfg.Target.Flags, "--rules")
	about.HasNoLog = cfg.HasNoLog
	_, about.UTCOffsetSeconds = now.Zone()
	summary := buildGroupSummary(report, v.group, v.feed.unreadEventsWarning(now, cfg) != "")
	if cfg.HasNoLog {
		summary.dropAdviceAboutLogs()
	}
	letters := cfg.currentOpenLetters(&proxies)
	directory := m.buildGroupDirectory(s, &v.query, &proxies, &letters)
	summary.IsUnknown = v.group != "" && !directory.hasSelected
	summary.Pause = directory.selectedPause
	if !summary.IsUnknown { // a count of 0 would be an all-clear for a mistyped name
		summary.Open = letters.viewOf(v.group, now)
	}
	summary.BeginsLate = summary.Since > 0 && m.analysis.missesWindowStart(report, now)

	if summary.Lag != nil && !m.analysis.brokersQueriedAt.IsZero() {
		summary.LagAt = m.analysis.brokersQueriedAt.UnixMilli()
	}

	for name, part := range map[string]any{
		"proxy":     about,
		"windows":   rows,
		"groups":    groups,
		"checks":    visibleGroupChecks(topics, groups, v.filter),
		"series":    m.analysis.groupTimeline(v.timelineGroup(m)),
		"triage":    append([]triage.Group{}, m.analysis.troubled...),
		"attention": append([]Note{}, notes...),
		"rates":     v.selectedGroupRates(m, now),
		"proxies":   buildProxiesView(proxies, &v.query, outage != nil),
		"rules":     m.rulesView(&proxies, v.group),
		"directory": directory,
		"failed":    m.failedViews(v.group),
		"outage":    cfg.outageView(outage),
		"summary":   summary,
	} {
		if err := v.addPartIfChanged(parts, name, part); err != nil {
			return err
		}
	}

	return nil
}

func (q *query) hidesGroup(group string) bool { return q.group != "" && group != q.group }

// timelineGroup returns the chosen group, or else the most urgent one, or the group of the open window.
func (v *viewer) timelineGroup(m *model) string {
	if chosen := cmp.Or(v.group, v.filter); v.group != "" || m.analysis.hasGroup(chosen) {
		return chosen
	}
	if len(m.analysis.troubled) > 0 {
		return m.analysis.troubled[0].Group
	}
	if w := v.findExpandedWindow(m); w != nil {
		return w.group
	}
	return ""
}

// selectedGroupRates returns the rates of the selected group. The total rates must not pass for the rates of an
// idle one.
func (v *viewer) selectedGroupRates(m *model, now time.Time) *ratesView {
	if v.group == "" || m.groupRates.Contains(v.group) {
		return m.ratesView(cmp.Or(v.group, v.filter), now)
	}
	idle := newRates().buildView(now)
	idle.Group = v.group
	return idle
}

// ratesView returns the rates of the chosen group, or of all groups.
func (m *model) ratesView(group string, now time.Time) *ratesView {
	if of, ok := m.groupRates.Peek(group); ok {
		v := of.buildView(now)
		v.Group = group
		return v
	}
	return m.rates.buildView(now)
}

func (c *Config) externalNotes() []Note {
	if c.Notes == nil {
		return nil
	}
	return c.Notes()
}

// addPartIfChanged adds a part if it has changed.
func (v *viewer) addPartIfChanged(parts map[string]any, name string, part any) error {
	b, err := json.Marshal(part)
	if err == nil && string(b) != string(v.sent[name]) {
		v.sent[name], parts[name] = b, json.RawMessage(b)
	}
	return err
}

// findExpandedWindow returns the open window.
func (v *viewer) findExpandedWindow(m *model) *partitionWindow {
	if v.open == "" {
		return nil
	}

	byID := func(w *partitionWindow) bool { return w.id == v.open }
	if i := slices.IndexFunc(v.shown, byID); i >= 0 {
		return v.shown[i]
	}

	all := m.windows.Values()
	if i := slices.IndexFunc(all, byID); i >= 0 {
		return all[i]
	}
	return nil
}

// selectWindows selects the windows to show. The selection stays until the viewer asks again, so that no row moves
// under the mouse.
func (v *viewer) selectWindows(m *model, now time.Time) {
	type scored struct {
		w     *partitionWindow
		score float64
	}

	var all []scored
	find := strings.ToLower(v.filter)
	inGroup := slices.DeleteFunc(m.windows.Values(), func(w *partitionWindow) bool { return v.hidesGroup(w.group) })
	v.groupWindows = len(inGroup)
	isNamed := func(w *partitionWindow) bool {
		return v.filter == w.group || v.filter == w.topic || v.filter == w.partitionName()
	}
	for _, w := range preferExact(inGroup, isNamed) {
		if w.matchesSearch(find, m.storyScope(w)) {
			all = append(all, scored{w: w, score: w.sortScore(v.sort, now, m.analysis.isWindowBlocked(w))})
		}
	}

	slices.SortFunc(all, func(a, b scored) int {
		return cmp.Or(cmp.Compare(b.score, a.score), strings.Compare(a.w.id, b.w.id))
	})

	v.matchingWindows, v.totalWindows, v.shown = len(all), m.windows.Len(), []*partitionWindow{}
	from := min(v.page*v.size, len(all))
	for _, s := range all[from:min(from+v.size, len(all))] {
		v.shown = append(v.shown, s.w)
	}
}

// matchesSearch reports whether the text is in the name of the group or topic, or in the name of a member that holds
// records of the window.
func (w *partitionWindow) matchesSearch(text string, scope *story.Scope) bool {
	if text == "" || strings.Contains(strings.ToLower(w.id), text) {
		return true
	}
	return slices.ContainsFunc(w.ranges, func(r deliveryRange) bool {
		return r.Result(scope).State == story.Acquired &&
			searchMatchesMember(text, r.holder.client, r.holder.proxy, r.holder.id)
	})
}

// sortScore returns the sort value of a window. High values come first.
func (w *partitionWindow) sortScore(sortKey string, now time.Time, blocked bool) float64 {
	// part of the oldest lock that has passed
	sum := w.recent.sum(now)
	used := 0.0
	if w.firstLockExpiry > 0 && w.lockMs > 0 {
		used = 1 - float64(w.firstLockExpiry.UnixMilli()-now.UnixMilli())/float64(w.lockMs)
	}

	age := int64(0) // milliseconds for which the oldest record has been held
	if w.oldestHeldSince > 0 {
		age = now.UnixMilli() - w.oldestHeldSince.UnixMilli()
	}

	switch sortKey {
	case "oldest":
		return float64(age)
	case "lapsed":
		return float64(sum.Lapsed)
	case "refused":
		return float64(sum.Refused)
	case "again":
		return float64(sum.Again)
	}

	if blocked {
		return math.MaxFloat64
	}

	score := used + min(float64(sum.Lapsed), 9)/3 + float64(sum.Refused)/50 + float64(sum.Again)/1000
	if used > 0.7 {
		score += 5
	}
	if w.lockMs > 0 && age > w.lockMs { // the record was renewed, and may block the partition
		score += min(float64(age)/float64(w.lockMs), 10)
	}
	return score
}
