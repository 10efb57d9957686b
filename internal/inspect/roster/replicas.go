package roster

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// Replicas tells which groups a silent run may have got since it was last heard. Nothing in the log shows that. But a
// client that reaches one replica of a gateway can reach all, so the groups of the run's replicas count as its own.
// Two runs are replicas if they have a group in common, or the name of a workload.
type Replicas struct {
	runs *Runs
	// groups has those of all runs with a trait. It is built at the first question, since most fleets have no silent run.
	groups map[trait]map[string]bool
}

// trait is what replicas have in common. One of its fields is set.
type trait struct{ workload, group string }

// Replicas returns them. They know the runs that there are at their first question.
func (rs *Runs) Replicas() *Replicas { return &Replicas{runs: rs} }

// Groups is Run.Groups for a silent run.
func (x *Replicas) Groups(silent *Run) []string {
	own := silent.Groups()
	if own == nil {
		return nil
	}
	if x.groups == nil {
		x.collect()
	}
	borrowed := map[string]bool{}
	for _, t := range silent.traits() {
		addBounded(borrowed, slices.Sorted(maps.Keys(x.groups[t])))
	}
	all := slices.AppendSeq(own, maps.Keys(borrowed))
	slices.Sort(all)
	return slices.Compact(all)
}

// MayServe is Run.MayServe for a silent run.
func (x *Replicas) MayServe(silent *Run, matches func(group string) bool) bool {
	return silent.MayServe(matches) || slices.ContainsFunc(x.Groups(silent), matches)
}

func (x *Replicas) collect() {
	x.groups = map[trait]map[string]bool{}
	for r := range x.runs.All() {
		for _, t := range r.traits() {
			if x.groups[t] == nil {
				x.groups[t] = map[string]bool{}
			}
			addBounded(x.groups[t], r.groups)
		}
	}
}

// addBounded keeps invented names from making each answer as large as the log.
func addBounded(set map[string]bool, groups []string) {
	for _, group := range groups {
		if len(set) >= 4*maxGroups {
			return
		}
		set[group] = true
	}
}

func (r *Run) traits() (all []trait) {
	if workload := workloadOf(coverage.ProxyOf(r.Stream)); workload != "" {
		all = append(all, trait{workload: workload})
	}
	for _, group := range r.groups {
		all = append(all, trait{group: group})
	}
	return all
}
