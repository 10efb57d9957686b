package rules

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/release"
)

// e2e/compat checks the stated releases against their binaries.
func TestEachKeyStatesItsFirstRelease(t *testing.T) {
	for _, key := range Keys() {
		if !key.Since.Has(release.Rules) {
			t.Errorf(`the key %s states no release, want the tag "since" with the number in buildinfo.Release`,
				key.Path)
		}
	}
}

func TestKeysAfter(t *testing.T) {
	_, found := Parse([]byte("rules: [{name: x, match: {type: reject, proxy: a}, do: {change: release}, note: n}]"))
	for version, want := range map[string]string{
		"0.7.0":                   "[{note note 0.9.0} {proxy match.proxy 0.8.0}]",
		"0.8.0":                   "[{note note 0.9.0}]",
		release.Baseline.String(): "[]",
	} {
		got := KeysAfter(release.Parse(version), func(path string) bool { return found.Written("rules[0]." + path) })
		if fmt.Sprint(got) != want {
			t.Errorf("the keys after %s: got %v, want %s", version, got, want)
		}
	}
}
