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

func TestRequirements(t *testing.T) {
	for rule, want := range map[string]string{
		"match: {type: reject}, do: {change: release}":                      "[]",
		"match: {type: reject, proxy: a}, do: {change: release}, note: n":   "[{note 0.9.0} {proxy 0.8.0}]",
		"match: {group: g, type: fetch}, do: {max_records: 5, ease: false}": "[{ease without pause 0.10.0} {ease 0.9.0} {type: fetch 0.8.0} {max_records 0.8.0}]",
	} {
		parsed, mistakes := Parse([]byte("rules: [{name: x, " + rule + "}]"))
		got := parsed[0].Requirements(func(path string) bool { return mistakes.Written("rules[0]." + path) })
		if fmt.Sprint(got) != want {
			t.Errorf("%s requires %v, want %s", rule, got, want)
		}
	}
}
