package story

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// findMissingDeliveries returns the deliveries that are missing from the log, and those without an end.
func (s *Story) findMissingDeliveries() (gaps []coverage.Gap) {
	before := 0
	for _, d := range s.Deliveries {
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
