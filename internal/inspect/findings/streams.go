package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// stream is the log of one process of a proxy.
type stream struct {
	id          string
	read        ranges.Set // numbers of its lines
	first, last int64      // times of its lines; 0 if only another stream has named it
	lines       int64      // in the chosen time
	stopped     bool
	killed      bool
	blind       int64 // acknowledgements that the broker accepted, and whose deliveries the log does not have
	unreadAt    int64 // the latest connection that the proxy could not read
	follows     bool  // some line has a delivery
	blindAt     int64
	// jumps has the times around the places where the numbers of the lines have jumped, by the number after the jump.
	jumps   map[int64]coverage.Gap
	lastSeq int64
	lastAt  int64
	oldUpTo int64 // see Skipped.Old
	// lowest and highest are the numbers between which an audit topic must have all lines.
	lowest, highest int64
	// readSince is the time since which its lines were read in their order, none missing.
	readSince int64
	// lostEnds has what sinks had lost when the process ended, by the number of the last line of that.
	lostEnds map[int64]coverage.Gap
	outages  []outage // the latest ones

	namesPolicies bool // its start line was read, and lists them
	deadLetters   bool // its proxy writes them for Rejects
}

// readFromStart reports whether the lines were read from the first on. Only the latest may be out of order.
func (s *stream) readFromStart() bool {
	first := s.read.At(1, ranges.Max)
	return first.Value && float64(first.Last) >= almostAll*float64(s.lines)
}

// streamOf returns a stream, or nil if there are too many.
func (a *Analyzer) streamOf(id string) *stream {
	s := a.streams[id]
	if s == nil {
		if len(a.streams) >= a.limits.streams {
			a.dropped.add(a.end, &a.dropped.lines, 1)
			return nil
		}
		s = &stream{id: strings.Clone(id)}
		a.streams[s.id] = s
	}
	return s
}

// isNew notes the number and the time of a line, and reports whether it is read for the first time.
func (a *Analyzer) isNew(s *stream, seq uint64, at int64) bool {
	if 0 < seq && seq <= ranges.Max {
		n := int64(seq)
		if s.read.At(n, n).Value {
			return false
		}
		a.used.numbers += s.read.Set(n, n, true)
		if a.options.Sink == "" {
			s.noteJump(n, at)
		} else if a.since <= at && at <= min(a.sentBefore, a.until) {
			s.lowest = min(cmp.Or(s.lowest, n), n)
			s.highest = max(s.highest, n)
		}
	}
	s.first = earliest(s.first, at)
	s.last = max(s.last, at)
	if a.since <= at && at <= a.until {
		s.lines++
	}
	return true
}

func (s *stream) noteJump(seq, at int64) {
	const maxJumps = 64
	if seq != s.lastSeq+1 {
		s.readSince = at
	}
	if seq != s.lastSeq+1 && len(s.jumps) < maxJumps {
		if s.jumps == nil {
			s.jumps = map[int64]coverage.Gap{}
		}
		jump := coverage.Gap{To: timeOf(at)}
		if seq > s.lastSeq {
			jump.From = timeOf(s.lastAt)
		}
		s.jumps[seq] = jump
	}
	s.lastSeq = seq
	s.lastAt = at
}

// control applies a line about the log itself. s is nil for a reader's own note.
func (a *Analyzer) control(e *story.Event, s *stream) {
	if e.Control == nil {
		return
	}
	if s != nil && e.Control.Kind == event.KindStop {
		s.stopped = true
	}
	if s != nil && (e.Control.Kind == event.KindUnreachable || e.Control.Kind == event.KindReachable) {
		s.noteOutage(e)
	}
	if s != nil && e.Control.Policies != nil {
		s.namesPolicies = true
		s.deadLetters = slices.ContainsFunc(e.Control.Policies, func(p event.Policy) bool { return p.DeadLetters })
	}
	a.noteLostEnd(e)
	gap, isGap := coverage.Reported(&e.Event, a.options.Sink)
	if s != nil && e.Control.Kind == event.KindCoverage {
		s.unreadAt = max(s.unreadAt, e.At().UnixMicro())
	}
	if !isGap {
		return
	}
	if e.Control.Kind == event.KindStart && gap.Stream != "" {
		if killed := a.streamOf(gap.Stream); killed != nil {
			killed.killed = true
		}
	}
	if gap.To.IsZero() {
		gap.To = timeOf(a.end)
	}
	if gap.To.UnixMicro() < a.since {
		return
	}
	if len(a.gaps) >= a.limits.gaps {
		a.gaps = slices.Delete(a.gaps, 0, len(a.gaps)/2)
	}
	a.gaps = append(a.gaps, cloned(gap))
}

// cloned returns a gap that keeps nothing of its line in memory.
func cloned(gap coverage.Gap) coverage.Gap {
	gap.Stream = strings.Clone(gap.Stream)
	gap.Proxy = strings.Clone(gap.Proxy)
	gap.Groups = slices.Clone(gap.Groups)
	for i := range gap.Groups {
		gap.Groups[i] = strings.Clone(gap.Groups[i])
	}
	return gap
}

// noteLostEnd keeps what a sink had lost at the end of a run. Whether that is missing shows once all lines are read.
func (a *Analyzer) noteLostEnd(e *story.Event) {
	const mostSinks = 8
	gap, last, ok := coverage.LostEnd(&e.Event)
	if !ok || a.options.Sink != "" || last > ranges.Max {
		return
	}
	s := a.streamOf(gap.Stream)
	if s == nil || len(s.lostEnds) >= mostSinks {
		return
	}
	if s.lostEnds == nil {
		s.lostEnds = map[int64]coverage.Gap{}
	}
	s.lostEnds[int64(last)] = cloned(gap)
}

// noteBlind notes an acknowledgement from a log that follows no deliveries.
func (a *Analyzer) noteBlind(e *story.Event) {
	at := e.At().UnixMicro()
	if s := a.streams[e.Stream.ID]; s != nil && at >= a.since {
		s.blind++
		s.blindAt = max(s.blindAt, at)
		if s.follows {
			return
		}
		if p := a.partitionOf(e); p != nil {
			p.topic.blind = true
		}
	}
}

// silent reports whether a stream has ended without a stop line, as far as a line or the heartbeats tell.
func (v *view) silent(s *stream) bool {
	_, silent := v.Silent[s.id]
	return s.killed || silent && !s.stopped
}

// offline reports whether a part of the audit topic cannot be read. Then the absence of a line proves nothing.
func (v *view) offline() bool {
	return slices.ContainsFunc(v.Lacks, func(gap coverage.Gap) bool { return gap.Kind == coverage.Offline })
}

// hasEnded reports whether a stream had stopped or fallen silent by now.
func (v *view) hasEnded(s *stream) bool { return (s.stopped || v.silent(s)) && s.last <= v.now }

func (v *view) hasReportedGap(s *stream) bool {
	return slices.ContainsFunc(v.gaps, func(gap coverage.Gap) bool { return gap.Stream == s.id })
}

// isComplete reports whether all lines that a running proxy had written by a time were read.
func (v *view) isComplete(s *stream, at int64) bool {
	inOrder := s.read.Len() == 1 || v.options.Sink != "" && at > v.CompleteSince.UnixMicro()
	return s.last >= at && inOrder && !v.hasReportedGap(s) && !v.hasEnded(s) && len(v.Lacks) == 0 && v.Unread[Succeeds] == ""
}

// incomplete returns a finding for each proxy whose log lacks something, and one for what the analysis has dropped.
func (v *view) incomplete() (found []Finding) {
	served := map[string]map[string]bool{} // groups by proxy
	for key := range v.clients {
		if served[key.proxy] == nil {
			served[key.proxy] = map[string]bool{}
		}
		served[key.proxy][key.group] = true
	}
	byProxy := map[string][]coverage.Gap{}
	for _, gap := range slices.Concat(v.gaps, v.Lacks, v.holes(), v.silences()) {
		over := !gap.To.IsZero() && gap.To.UnixMicro() < v.from
		if !over && v.concerns(&gap) && gap.From.UnixMicro() <= v.until {
			byProxy[gap.Proxy] = append(byProxy[gap.Proxy], gap)
		}
	}
	for proxy, gaps := range byProxy {
		f := v.gapFinding(proxy, gaps)
		f.Group = v.options.Group
		if groups := served[proxy]; groups != nil {
			f.groups = slices.Sorted(maps.Keys(groups))
			for _, gap := range gaps {
				f.groups = append(f.groups, gap.Groups...)
			}
			if len(groups) == 1 {
				f.Group = f.groups[0]
			}
		}
		found = append(found, f)
	}
	for _, f := range v.droppedFinding() {
		f.independent = true
		found = append(found, f)
	}
	return found
}

// concerns reports whether a gap may be about a group of the report. Anybody can flood the log under an invented name.
func (v *view) concerns(gap *coverage.Gap) bool {
	known := func(name string) bool { return v.groups[name] != nil || name != "" && name == v.options.Group }
	return len(gap.Groups) == 0 || slices.ContainsFunc(gap.Groups, known)
}

// claimedGaps returns notes about what the log lacks, if a client without rights can have caused that.
func (v *view) claimedGaps() (notes []string) {
	for _, s := range v.streams {
		if s.unreadAt > 0 && s.unreadAt >= v.from {
			notes = append(notes, fmt.Sprintf("%s could not read a connection. What passed over it is not in the log.", name(coverage.ProxyOf(s.id))))
		}
	}
	for _, gap := range v.gaps {
		if v.options.Group == "" && !v.concerns(&gap) {
			notes = append(notes, fmt.Sprintf("%s has dropped events of groups that have no delivery in the log.", name(gap.Proxy)))
		}
	}
	slices.Sort(notes)
	const most = 5
	notes = slices.Compact(notes)
	return notes[:min(len(notes), most)]
}

func (v *view) gapFinding(proxy string, gaps []coverage.Gap) Finding {
	f := Finding{Proxy: proxy, Basis: Seen, Advice: "What happened there is in no finding and no count."}
	slices.SortStableFunc(gaps, func(a, b coverage.Gap) int {
		return cmp.Or(cmp.Or(a.From, a.To).Compare(cmp.Or(b.From, b.To)), strings.Compare(a.What, b.What))
	})
	f.Since = cmp.Or(gaps[0].From, gaps[0].To).UTC()
	if !slices.ContainsFunc(gaps, func(gap coverage.Gap) bool { return gap.Kind != coverage.Silent }) {
		f.Basis = Inferred
		f.Evidence = []string{"The proxy was killed or is frozen, its log is cut off, or it waits for a broker that does not answer."}
		if v.options.Sink != "" {
			f.Evidence = []string{"The proxy was killed or cannot reach the audit topic, or its lines are late."}
		}
	}
	if slices.ContainsFunc(gaps, func(gap coverage.Gap) bool { return gap.Kind == coverage.Offline }) {
		f.Since = time.Time{} // the brokers do not tell
		f.Advice = "Bring back the broker that has those lines. Until then, proxies keep new lines on their disks."
	}
	if !f.Since.IsZero() {
		f.span.from = f.Since.UnixMicro()
	}
	for _, gap := range gaps {
		f.span.to = max(f.span.to, gap.To.UnixMicro())
		f.span.ongoing = f.span.ongoing || gap.To.IsZero() || v.now-f.span.to < lasting
	}
	// A proxy that is down also holds up its members, and one that is killed again and again is not over it.
	kills := slices.DeleteFunc(slices.Clone(gaps), func(gap coverage.Gap) bool { return gap.Kind != coverage.Killed })
	f.independent = len(kills) == 0 && f.Basis != Inferred
	if len(kills) > 2 {
		first, last := kills[0].To.UnixMicro(), kills[len(kills)-1].To.UnixMicro()
		interval := (last - first) / int64(len(kills)-1)
		f.span.ongoing = f.span.ongoing || v.now-last < min(2*interval, longestPause)
		f.Evidence = append(f.Evidence, fmt.Sprintf("The proxy was killed %d times, about every %s.", len(kills), duration(interval)))
		f.Advice = "Find out what kills it, such as its memory limit or a probe. " + f.Advice
	}
	subject := "The log"
	if proxy != "" && gaps[0].Kind != coverage.Silent { // a silence names its proxy
		subject = "The log of " + name(proxy)
	}
	f.Text = fmt.Sprintf("%s lacks %s.", subject, visible(gaps[0].What))
	const listed = 3
	rest := gaps[1:]
	for _, gap := range rest[:min(len(rest), listed)] {
		when := "It"
		if later := cmp.Or(gap.From, gap.To).Sub(f.Since); !f.Since.IsZero() && later >= time.Second {
			when = Duration(later) + " later, it"
		}
		f.Evidence = append(f.Evidence, fmt.Sprintf("%s also lacks %s.", when, visible(gap.What)))
	}
	if len(rest) > listed {
		f.Evidence = append(f.Evidence, fmt.Sprintf("It has %s.", count(int64(len(rest)-listed), "more gap")))
	}
	return f
}

// holes returns the lines that are missing between those that were read, or after them.
func (v *view) holes() (gaps []coverage.Gap) {
	for _, s := range v.streams {
		if coverage.IsAcksOnly(s.id) && s.lines > 0 {
			gaps = append(gaps, coverage.AcksOnly(s.id, timeOf(s.first), timeOf(s.last)))
		} else if s.blind > 0 && !s.follows {
			gaps = append(gaps, coverage.WithoutDeliveries(s.id, uint64(s.blind), timeOf(s.first), timeOf(s.blindAt)))
		}
		if v.options.Sink != "" {
			gaps = append(gaps, v.holesInTopic(s)...)
			continue
		}
		for last, gap := range s.lostEnds {
			if !s.read.At(last, last).Value {
				gaps = append(gaps, gap)
			}
		}
		previous := int64(0)
		for r := range s.read.All() {
			jump := s.jumps[r.First]
			if previous > 0 && r.First > s.oldUpTo {
				gaps = append(gaps, coverage.MissingLines(s.id, uint64(r.First-previous-1), jump.From, jump.To))
			}
			previous = r.Last
		}
	}
	return gaps
}

// holesInTopic is holes for an audit topic, whose lines come in no order. It leaves out what has another explanation.
func (v *view) holesInTopic(s *stream) []coverage.Gap {
	if s.lowest == 0 || v.offline() || v.hasReportedGap(s) {
		return nil
	}
	var missing int64
	for r := range s.read.Within(s.lowest, s.highest) {
		if !r.Value {
			missing += r.Size()
		}
	}
	if missing == 0 {
		return nil
	}
	return []coverage.Gap{coverage.MissingLines(s.id, uint64(missing), timeOf(max(s.first, v.from)), timeOf(min(s.last, v.sentBefore)))}
}

// silences returns the proxies that have fallen silent. An idle proxy writes no lines either. So without heartbeats,
// silence shows only in a lock whose end the proxy should have logged.
func (v *view) silences() (gaps []coverage.Gap) {
	silent := map[string]bool{}
	for _, m := range v.ordered {
		s := m.origin
		for _, b := range m.batches {
			for i := range b.parts {
				status := b.parts[i].lease.Status()
				waits := v.brokersExplain(b.parts[i].partition.topic, span{from: b.acquired, ongoing: true})
				if !waits && status.Overdue(v.Now) && status.Until >= v.from && s.last < status.Until+story.Noticed.Microseconds() {
					silent[s.id] = true
				}
			}
		}
	}
	for id, heard := range v.Silent {
		if heard.UnixMicro() >= v.from && heard.UnixMicro() <= v.until {
			silent[id] = true
		}
	}
	for id := range silent {
		gap := coverage.Silence(id, v.Silent[id], nil)
		if s := v.streams[id]; s != nil {
			if s.stopped || s.killed { // a later line reports the kill
				continue
			}
			gap.From = cmp.Or(gap.From, timeOf(s.last))
		}
		gaps = append(gaps, gap)
	}
	return gaps
}

// timeOf returns a time in UTC, and the zero time for 0.
func timeOf(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}
