package roster

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Aspect is something in which peers should be alike.
type Aspect string

// The aspects.
const (
	Release  Aspect = "release"
	Rules    Aspect = "rules" // their checksums
	Policies Aspect = "policies"
	DryRuns  Aspect = "dry_runs" // the policies that change nothing
)

// Difference says that a proxy does not have what most of its peers have. If no value is the most common, all differ.
type Difference struct {
	In     Aspect   `json:"in"`
	Own    []string `json:"own"`
	Theirs []string `json:"theirs"` // the most common of the other values
	Having int      `json:"having"` // the number of peers with the value Theirs
	Peers  int      `json:"peers"`  // the number of peers for which this aspect is known
}

// valueForProxy returns an aspect of a proxy, and whether it is known.
func (a Aspect) valueForProxy(p *Proxy) (value []string, known bool) {
	switch {
	case a == Release:
		return []string{p.Release}, p.Release != ""
	case p.Status == nil:
		return nil, false
	case a == Policies:
		return append([]string{}, p.Status.Policies...), true
	case a == DryRuns:
		return append([]string{}, p.Status.DryRuns...), true
	}

	value = []string{}
	for _, set := range p.Status.Rules {
		value = append(value, set.SHA256)
	}
	return value, true
}

// podNamePattern matches what Kubernetes appends to the name of a workload, and the number of a host. Its random parts
// have no vowels.
var podNamePattern = regexp.MustCompile(`^(.+?)(?:(?:-[b-df-hj-np-tv-xz0-9]{6,10})?-[b-df-hj-np-tv-xz0-9]{5}|-\d+)$`)

// addressHostnamePattern matches the name of a host that is made of its address, as on EC2. It says nothing about what
// runs there.
var addressHostnamePattern = regexp.MustCompile(`(-\d{1,3}){4}$`)

// WorkloadOf returns what a name has in common with the names of its replicas, or "" if it does not look like a
// replica's.
func WorkloadOf(name string) string {
	if parts := podNamePattern.FindStringSubmatch(name); parts != nil && !addressHostnamePattern.MatchString(name) {
		return parts[1]
	}
	return ""
}

// cohort is the proxies that have the same peers. A large fleet has few cohorts, so these are compared, and not all
// pairs.
type cohort struct {
	workload string
	groups   []string
	proxies  []*Proxy
}

// isPeerOf reports whether two cohorts serve a common group. Applications may differ on purpose, so nothing else makes
// proxies peers, unless the groups of one are not known. Then only the names are left.
func (c *cohort) isPeerOf(other *cohort) bool {
	if len(c.groups) == 0 || len(other.groups) == 0 {
		return c.workload == other.workload
	}
	return slices.ContainsFunc(c.groups, func(group string) bool { return slices.Contains(other.groups, group) })
}

// groupsByWorkload returns the groups that any replica has served, even one that is gone. A new pod will serve those,
// too.
func groupsByWorkload(all []Proxy) map[string][]string {
	groups := map[string][]string{}
	for _, p := range all {
		workload := WorkloadOf(p.Name)
		for _, group := range p.Groups {
			known := groups[workload]
			if workload != "" && len(known) < maxGroups && !slices.Contains(known, group) {
				groups[workload] = append(known, group)
			}
		}
	}
	return groups
}

// markDifferencesFromPeers finds the differences among the proxies that run, or may run.
func markDifferencesFromPeers(all []Proxy) {
	inherited := groupsByWorkload(all)
	cohorts := map[string]*cohort{}
	for i := range all {
		p := &all[i]
		if p.State != Running && p.State != NoEnd {
			continue
		}

		workload := WorkloadOf(p.Name)
		groups := p.Groups
		if len(groups) == 0 {
			groups = inherited[workload]
		}

		key := fmt.Sprintf("%q %q", workload, groups)
		if cohorts[key] == nil {
			cohorts[key] = &cohort{workload: workload, groups: groups}
		}
		cohorts[key].proxies = append(cohorts[key].proxies, p)
	}

	for _, c := range cohorts {
		var peers []*Proxy
		for _, other := range cohorts {
			if c.isPeerOf(other) {
				peers = append(peers, other.proxies...)
			}
		}
		for _, aspect := range []Aspect{Release, Rules, Policies, DryRuns} {
			aspect.markDifferingProxies(c.proxies, peers)
		}
	}
}

// variant is one value of an aspect.
type variant struct {
	key     string
	value   []string
	proxies int
}

func variantKey(value []string) string { return strings.Join(value, "\x00") }

// markDifferingProxies adds a Difference to each proxy whose value is not the most common one. peers includes the
// proxies.
func (a Aspect) markDifferingProxies(proxies, peers []*Proxy) {
	variants := map[string]variant{}
	total := 0
	for _, p := range peers {
		if value, known := a.valueForProxy(p); known {
			key := variantKey(value)
			variants[key] = variant{key: key, value: value, proxies: variants[key].proxies + 1}
			total++
		}
	}

	if len(variants) < 2 {
		return
	}

	common := slices.SortedFunc(maps.Values(variants), func(a, b variant) int {
		return cmp.Or(cmp.Compare(b.proxies, a.proxies), cmp.Compare(a.key, b.key))
	})
	for _, p := range proxies {
		own, known := a.valueForProxy(p)
		other := common[0]
		if other.key == variantKey(own) {
			other = common[1]
		}

		if known && other.proxies >= variants[variantKey(own)].proxies {
			p.Differs = append(p.Differs, Difference{
				In:     a,
				Own:    own,
				Theirs: other.value,
				Having: other.proxies,
				Peers:  total - 1,
			})
		}
	}
}
