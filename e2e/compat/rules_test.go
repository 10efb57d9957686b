package compat

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/rules"
	versions "github.com/ackproxy/ackproxy/internal/util/release"
)

// Commands rely on a key's first release when they refuse to write the key for a proxy of the last release.
func TestFirstReleaseOfEachRuleKey(t *testing.T) {
	t.Parallel()
	number, commit := lastRow(t)
	older, version, dir := commit.program(t), versions.Parse(number), t.TempDir()
	for _, key := range rules.Keys() {
		nested := strings.ReplaceAll(key.Path, ".", ": {") + ": x" + strings.Repeat("}", strings.Count(key.Path, "."))
		file := write(t, filepath.Join(dir, "rules.yaml"), "rules: [{"+nested+"}]")
		// The rule is incomplete, so the command always fails.
		text, _ := exec.CommandContext(t.Context(), older, "validate", "--rules", file).CombinedOutput()
		known := !strings.Contains(string(text), "unknown key")
		if known != version.Has(key.Since) {
			t.Errorf("%s knows the key %s: %v, want it known since %s:\n%s", version, key.Path, known, key.Since, text)
		}
	}
}
