package ledger

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// release is the version of a proxy. The zero value is one that is not known.
type release struct {
	major, minor int
	early        bool // a build on the way to major.minor.0
}

func releaseOf(version string) (r release) {
	var rest string
	if _, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.%s", &r.major, &r.minor, &rest); err != nil {
		return release{}
	}
	r.early = strings.HasPrefix(rest, "0-")
	return r
}

// logsFetches reports whether the release is known to log the fetches that bring no records.
func (r release) logsFetches() bool { return r.major > 0 || r.minor >= 7 }

// knowsFetchRules reports whether the release is known to accept rules with the type fetch.
func (r release) knowsFetchRules() bool {
	return r.major > 0 || r.minor > 8 || r.minor == 8 && !r.early
}

// ProxiesWithoutFetchRules returns the proxies of a group that may refuse a file with a rule of the type fetch. Those that
// have ended count only if all have.
func (v *View) ProxiesWithoutFetchRules(group string) (proxies []string) {
	latest := map[string]*Stream{}
	for _, proxy := range v.ProxiesServing(group, v.From, v.End) {
		latest[proxy] = nil
	}
	for _, m := range v.ByGroup[group] {
		latest[m.Client.Proxy] = nil
	}
	for _, s := range v.Streams {
		proxy := coverage.ProxyOf(s.ID)
		if known, serves := latest[proxy]; serves && s.first <= v.until && (known == nil || s.Last > known.Last) {
			latest[proxy] = s
		}
	}
	runs := func(s *Stream) bool { return s != nil && !v.hasEnded(s) }
	someRun := false
	for _, s := range latest {
		someRun = someRun || runs(s)
	}
	for proxy, s := range latest {
		if s == nil || !s.release.knowsFetchRules() && (runs(s) || !someRun) {
			proxies = append(proxies, proxy)
		}
	}
	slices.Sort(proxies)
	return proxies
}
