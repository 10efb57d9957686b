package buildinfo

import "testing"

func TestCommitOfModuleVersion(t *testing.T) {
	for version, want := range map[string]string{
		"v0.0.0-20261224101500-543eeac01234":         "543eeac01234",
		"v0.1.1-0.20261224101500-543eeac01234+dirty": "543eeac01234",
		"v0.1.0-rc.1": "unknown",
		"(devel)":     "unknown",
	} {
		if got := commitFromModuleVersion(version); got != want {
			t.Errorf("commit of %s: got %s, want %s", version, got, want)
		}
	}
}
