package roster

import (
	"iter"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// Replicas estimates which groups an unresponsive run may have served since it was last seen. Nothing in the log shows
// that. But a client that reaches one replica of a gateway can reach all, so the groups of the run's replicas count as
// its own. Two runs are replicas if they have a group in common, or the name of a workload.
type Replicas struct {
	runs *Runs
	// groupsByTrait has the groups of all runs with each trait. It is built on first use, because most fleets have no
	// unresponsive run.
	groupsByTrait map[replicaTrait]map[string]bool
}

// maxInheritedGroups keeps invented names from making each result as large as the log.
const maxInheritedGroups = 16 * maxGroups

// replicaTrait is what replicas have in common. One of its fields is set.
type replicaTrait struct{ workload, group string }

// Replicas returns a Replicas that knows the runs that exist when it is first used.
func (rs *Runs) Replicas() *Replicas { return &Replicas{runs: rs} }

// Groups returns the sorted groups of an unresponsive run and its replicas, or nil if the run may serve any group.
func (replicas *Replicas) Groups(silent *Run) []string {
	own := silent.Groups()
	if own == nil {
		return nil
	}
	if replicas.groupsByTrait == nil {
		replicas.indexGroupsByTrait()
	}

	inherited := map[string]bool{}
	for _, t := range silent.replicaTraits() {
		addGroupsUpToLimit(inherited, maps.Keys(replicas.groupsByTrait[t]))
	}

	if len(inherited) == maxInheritedGroups {
		return nil
	}

	all := slices.AppendSeq(own, maps.Keys(inherited))
	slices.Sort(all)
	return slices.Compact(all)
}

// MayServe reports whether an unresponsive run, or a replica of it, may serve a group that matches.
func (replicas *Replicas) MayServe(silent *Run, matches func(group string) bool) bool {
	groups := replicas.Groups(silent)
	return groups == nil || slices.ContainsFunc(groups, matches)
}

func (replicas *Replicas) indexGroupsByTrait() {
	replicas.groupsByTrait = map[replicaTrait]map[string]bool{}
	for r := range replicas.runs.All() {
		for _, t := range r.replicaTraits() {
			if replicas.groupsByTrait[t] == nil {
				replicas.groupsByTrait[t] = map[string]bool{}
			}
			addGroupsUpToLimit(replicas.groupsByTrait[t], slices.Values(r.groups))
		}
	}
}

func addGroupsUpToLimit(set map[string]bool, groups iter.Seq[string]) {
	for group := range groups {
		if len(set) >= maxInheritedGroups {
			return
		}
		set[group] = true
	}
}

// AreReplicas reports whether two proxies have a workload name or a group in common.
func AreReplicas(a, b *Proxy) bool {
	theirs := replicaTraits(b.Name, b.Groups)
	return slices.ContainsFunc(replicaTraits(a.Name, a.Groups), func(t replicaTrait) bool {
		return slices.Contains(theirs, t)
	})
}

func (r *Run) replicaTraits() []replicaTrait {
	return replicaTraits(coverage.ProxyOf(r.Stream), r.groups)
}

func replicaTraits(name string, groups []string) (all []replicaTrait) {
	if workload := WorkloadOf(name); workload != "" {
		all = append(all, replicaTrait{workload: workload})
	}
	for _, group := range groups {
		all = append(all, replicaTrait{group: group})
	}
	return all
}
