package report

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// mergeFindingsByTopic gives the findings that differ only in their topic one entry, and keeps the groups' indexes
// valid. It is for text only.
func (d *document) mergeFindingsByTopic() {
	all := d.Report.Findings
	indexes := make([]int, len(all))
	for i := range indexes {
		indexes[i] = i
	}

	var merged []finding
	movedTo := make([]int, len(all))
	for _, set := range findings.GroupByTopic(all, indexes) {
		f := d.Findings[set[0]]
		f.Finding = findings.Merge(all, set)
		for _, i := range set {
			movedTo[i] = len(merged)
		}
		for _, i := range set[1:] {
			f.otherNext = append(f.otherNext, d.Findings[i].Next)
		}
		merged = append(merged, f)
	}
	d.Findings = merged

	for i := range d.Groups {
		g := &d.Groups[i]
		var own []int
		for _, j := range g.Findings {
			if !slices.Contains(own, movedTo[j]) {
				own = append(own, movedTo[j])
			}
		}
		g.Findings = own
		if g.Underlying != nil {
			g.Underlying.Finding = movedTo[g.Underlying.Finding]
		}
	}
}
