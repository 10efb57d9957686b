// Package release tells from the version of a proxy what it can do.
package release

import (
	"cmp"
	"fmt"
	"strings"
)

// Release is a version without its patch. The zero value is one that is not known.
type Release struct {
	major, minor int
	isPrerelease bool // a build on the way to major.minor.0
}

// The first releases with some features.
var (
	FetchEvents = Release{minor: 7, isPrerelease: true} // logs the fetches that bring no records
	Rules       = Release{minor: 7}                     // reads a rules file
	FetchRules  = Release{minor: 8}                     // accepts rules with the type fetch, and states a status
	Pacing      = Release{minor: 9}                     // applies slow start after a pause, and states its groups
	Notes       = Release{minor: 9}                     // accepts the note of a rule
	// reads the record of ended rules, and applies slow start after a rate limit
	SlowStart = Release{minor: 10}
)

// Parse reads a version such as 0.8.0 or v0.9.0-rc1.
func Parse(version string) (r Release) {
	var rest string
	if _, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.%s", &r.major, &r.minor, &rest); err != nil {
		return Release{}
	}
	r.isPrerelease = strings.HasPrefix(rest, "0-")
	return r
}

// Compare orders releases by their numbers, as cmp.Compare does.
func (r Release) Compare(other Release) int {
	return cmp.Or(cmp.Compare(r.major, other.major), cmp.Compare(r.minor, other.minor))
}

// Has reports whether the release is known to have a feature.
func (r Release) Has(feature Release) bool {
	order := r.Compare(feature)
	return order > 0 || (order == 0 && (!r.isPrerelease || feature.isPrerelease))
}

// Lacks reports whether it is known not to have it. An unknown version or an early build may neither have nor lack it.
func (r Release) Lacks(feature Release) bool { return r != Release{} && r.Compare(feature) < 0 }

// String returns the first version of the release.
func (r Release) String() string { return fmt.Sprintf("%d.%d.0", r.major, r.minor) }
