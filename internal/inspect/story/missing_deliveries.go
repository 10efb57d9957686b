package story

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// hiddenDeliveryCounts returns the delivery attempts of a record that proxies have used to save a start offset.
func hiddenDeliveryCounts(r *Record, events []*Event) (counts []int) {
	for _, e := range events {
		if e.Control == nil || e.Control.Hidden == nil {
			continue
		}

		h := e.Control.Hidden
		samePartition := h.Group == r.Group && h.TopicID == r.TopicID && h.Partition == r.Partition
		if samePartition && int64(h.First) <= r.Offset && r.Offset <= int64(h.Last) {
			counts = append(counts, h.DeliveryCount)
		}
	}

	slices.Sort(counts)
	return slices.Compact(counts)
}

// findMissingDeliveries returns the deliveries that are missing from the log, and those without an end.
func (s *Story) findMissingDeliveries() (gaps []coverage.Gap) {
	before := 0
	for _, d := range s.Deliveries {
		for before+1 < d.Count && slices.Contains(s.Hidden, before+1) {
			before++
		}

		switch missing := d.Count - before - 1; {
		case d.Count == 0:
			continue
		case missing == 1:
			gaps = append(gaps, coverage.Gap{What: fmt.Sprintf("delivery %d", d.Count-1), To: d.Began()})
		case missing > 1:
			gaps = append(gaps, coverage.Gap{
				What: fmt.Sprintf("deliveries %d to %d", before+1, d.Count-1),
				To:   d.Began(),
			})
		}

		before = d.Count
	}

	for i, d := range s.Deliveries[:slices.Index(s.Deliveries, s.Last)] {
		if next := s.Deliveries[i+1]; d.Count > 0 && d.State == Acquired && next.Count != d.Count {
			gaps = append(gaps, coverage.Gap{
				What:  fmt.Sprintf("how delivery %d ended", d.Count),
				From:  d.Began(),
				To:    next.Began(),
				Proxy: coverage.ProxyOf(d.To.Origin()),
			})
		}
	}

	return gaps
}
