package story

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// unseen returns the deliveries that are missing from the log, and those without an end.
func (s *Story) unseen() (lacks []Lack) {
	byCount := slices.Clone(s.Deliveries) // sort again, because the answer with a delivery can come after the next delivery
	slices.SortStableFunc(byCount, func(a, b *Delivery) int { return cmp.Compare(a.Count, b.Count) })
	before := 0
	for _, d := range byCount {
		switch missing := d.Count - before - 1; {
		case missing == 1:
			lacks = append(lacks, Lack{What: fmt.Sprintf("delivery %d", d.Count-1), To: d.Began()})
		case missing > 1:
			lacks = append(lacks, Lack{What: fmt.Sprintf("deliveries %d to %d", before+1, d.Count-1), To: d.Began()})
		}
		before = d.Count
	}
	for i, d := range s.Deliveries {
		if d.Count > 0 && d.State == Acquired && i < len(s.Deliveries)-1 {
			lacks = append(lacks, Lack{What: fmt.Sprintf("how delivery %d ended", d.Count), From: d.Began(), To: s.Deliveries[i+1].Began()})
		}
	}
	return lacks
}

// lost returns the gaps that the log itself reports, for one group.
func lost(control []*Event, group string) (lacks []Lack) {
	for _, e := range control {
		c := e.Control
		switch {
		case c == nil:
		case c.Kind == "skipped":
			lacks = append(lacks, Lack{What: "events that came too fast to be read"})
		case c.Kind == "gap" && c.Sink == "" && (len(c.Groups) == 0 || c.GroupsTruncated || slices.Contains(c.Groups, group)):
			n := uint64(0)
			for _, of := range c.Lost {
				n += of
			}
			lacks = append(lacks, Lack{What: fmt.Sprintf("%d events, because the log could not keep up", n), From: c.From, To: c.To})
		case c.Kind == "start" && slices.ContainsFunc(c.Previous, func(p event.Previous) bool { return p.Ended == event.CutOff }):
			lacks = append(lacks, Lack{What: "the last events before ackproxy was killed", From: e.At(), To: e.At()})
		}
	}
	return lacks
}
