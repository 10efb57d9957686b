package roster

import (
	"iter"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// Replicas estimates which groups an unresponsive run may have served since it was last seen. Nothing in the log shows that. But a client that reaches one replica of a gateway can reach all, so the groups of the run's replicas count as its own. Two runs are replicas if they have a group in common, or the name of a workload.
type Replicas struct {
	runs *Runs
	// groupsByTrait has the groups of all runs with each trait. It is built on first use, because most fleets have no unresponsive run.
	groups map[trait]map[string]bool
}

// maxBorrowed keeps invented names from making each result as large as the log.
const maxBorrowed = 16 * maxGroups

// trait is what replicas have in common. One of its fields is set.
type trait struct{ workload, group string }

// Replicas returns a Replicas that knows the runs that exist when it is first used.
func (rs *Runs) Replicas() *Replicas { return &Replicas{runs: rs} }

// Groups returns the sorted groups of an unresponsive run and its replicas, or nil if the run may serve any group.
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
		addBounded(borrowed, maps.Keys(x.groups[t]))
	}
	if len(borrowed) == maxBorrowed {
		return nil
	}
	all := slices.AppendSeq(own, maps.Keys(borrowed))
	slices.Sort(all)
	return slices.Compact(all)
}

// MayServe reports whether an unresponsive run, or a replica of it, may serve a group that matches.
func (x *Replicas) MayServe(silent *Run, matches func(group string) bool) bool {
	groups := x.Groups(silent)
	return groups == nil || slices.ContainsFunc(groups, matches)
}

func (x *Replicas) collect() {
	x.groups = map[trait]map[string]bool{}
	for r := range x.runs.All() {
		for _, t := range r.traits() {
			if x.groups[t] == nil {
				x.groups[t] = map[string]bool{}
			}
			addBounded(x.groups[t], slices.Values(r.groups))
		}
	}
}

func addBounded(set map[string]bool, groups iter.Seq[string]) {
	for group := range groups {
		if len(set) >= maxBorrowed {
			return
		}
		set[group] = true
	}
}

// AreReplicas reports whether two proxies have a workload name or a group in common.
func AreReplicas(a, b *Proxy) bool {
	theirs := traitsOf(b.Name, b.Groups)
	return slices.ContainsFunc(traitsOf(a.Name, a.Groups), func(t trait) bool { return slices.Contains(theirs, t) })
}

func (r *Run) traits() []trait { return traitsOf(coverage.ProxyOf(r.Stream), r.groups) }

func traitsOf(name string, groups []string) (all []trait) {
	if workload := WorkloadOf(name); workload != "" {
		all = append(all, trait{workload: workload})
	}
	for _, group := range groups {
		all = append(all, trait{group: group})
	}
	return all
}
