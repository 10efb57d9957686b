package story

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// unseen returns the deliveries that are missing from the log, and those without an end.
func (s *Story) unseen() (lacks []Lack) {
	before := 0
	for _, d := range s.Deliveries {
		switch missing := d.Count - before - 1; {
		case d.Count == 0:
			continue
		case missing == 1:
			lacks = append(lacks, Lack{What: fmt.Sprintf("delivery %d", d.Count-1), To: d.Began()})
		case missing > 1:
			lacks = append(lacks, Lack{What: fmt.Sprintf("deliveries %d to %d", before+1, d.Count-1), To: d.Began()})
		}
		before = d.Count
	}
	for i, d := range s.Deliveries[:slices.Index(s.Deliveries, s.Last)] {
		if next := s.Deliveries[i+1]; d.Count > 0 && d.State == Acquired && next.Count != d.Count {
			lacks = append(lacks, Lack{What: fmt.Sprintf("how delivery %d ended", d.Count), From: d.Began(), To: next.Began(), Proxy: ProxyOf(d.To.Origin())})
		}
	}
	return lacks
}

// Reported returns the gap that a control event reports, if it reports one. What a single sink has lost counts only if
// its name begins with sink, the one that is being read: see Log.Sink.
func Reported(e *Event, sink string) (gap Lack, ok bool) {
	c := e.Control
	gap = Lack{From: e.At(), To: e.At(), Stream: e.Origin(), Proxy: ProxyOf(e.Origin())}
	switch {
	case c == nil:
	case c.Kind == event.KindSkipped:
		gap = Lack{What: "events that came too fast to be read"}
	case c.Kind == event.KindMissed:
		gap.What = fmt.Sprintf("%d requests that the log missed", c.LostEvents())
	case c.Kind == event.KindGap && (c.Sink == "" || sink != "" && strings.HasPrefix(c.Sink, sink)):
		gap = lost(e, "because the log could not keep up")
	case c.Kind == event.KindStart:
		if i := slices.IndexFunc(c.Previous, func(p event.Previous) bool { return p.Ended == event.CutOff }); i >= 0 {
			if gap.What, gap.Stream = "the last events before ackproxy was killed", c.Previous[i].Stream; gap.Stream != "" {
				gap.Proxy = ProxyOf(gap.Stream)
			}
		}
	}
	return gap, gap.What != ""
}

// lost returns the gap of a gap line.
func lost(e *Event, why string) Lack {
	c := e.Control
	events := fmt.Sprintf("%d events", c.LostEvents())
	if c.LostEvents() == 1 {
		events = "1 event"
	}
	gap := Lack{What: events + ", " + why, From: c.From, To: c.To, Stream: e.Origin(), Proxy: ProxyOf(e.Origin())}
	if len(c.Groups) > 0 && !c.GroupsTruncated {
		gap.Groups = c.Groups
	}
	return gap
}

// LostEnd returns what one sink had lost when an earlier run ended, if an event reports that. Such lines leave no hole in
// the numbers. The gap concerns a reader that has not read the line with the number last of gap.Stream.
func LostEnd(e *Event) (gap Lack, last uint64, ok bool) {
	c := e.Control
	if c == nil || c.Kind != event.KindGap || c.Sink == "" || e.RecoveredFrom == "" || c.LastSeq == 0 {
		return Lack{}, 0, false
	}
	return lost(e, fmt.Sprintf("which the sink %.200q did not take", c.Sink)), c.LastSeq, true
}

// of reports whether the missing events may be from a stream.
func (l *Lack) of(stream string) bool {
	if l.Stream != "" {
		return l.Stream == stream
	}
	return l.Proxy == "" || l.Proxy == ProxyOf(stream)
}

// concerns reports whether events of a group and topic may be missing: the gap names the group, or its proxy has served
// them.
func (l *Lack) concerns(in *Scope) bool {
	switch {
	case l.Groups != nil:
		return slices.Contains(l.Groups, in.Group)
	case l.Stream != "":
		return in.Streams[l.Stream]
	}
	for stream := range in.Streams {
		if l.of(stream) {
			return true
		}
	}
	return false
}
