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

var (
	// FetchEvents is the first release whose logs have the fetches that bring no records.
	FetchEvents = Release{minor: 7, isPrerelease: true}
	// Rules is the first release that reads a rules file.
	Rules = Release{minor: 7}
	// Baseline is a release whose features every running proxy is taken to have, whatever its version says: users who
	// build ackproxy choose their own versions.
	Baseline = Release{minor: 16}
)

// Parse reads a version such as 0.8.0 or v0.9.0-rc1. Others, such as dev or Go's v0.0.0-DATE-COMMIT, are not known.
func Parse(version string) (r Release) {
	var rest string
	if _, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.%s", &r.major, &r.minor, &rest); err != nil {
		return Release{}
	}
	r.isPrerelease = r != Release{} && strings.HasPrefix(rest, "0-")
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
