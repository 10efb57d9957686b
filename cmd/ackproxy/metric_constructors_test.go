package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// A metric that is not registered works, but is never exported, so no other test would notice.
func TestCreatingAMetricRegistersIt(t *testing.T) {
	t.Parallel()
	constructor := regexp.MustCompile(
		`(registerOrReuse\(r, )?(prometheus|promauto)\.New(Counter|Gauge|Histogram|Summary|Untyped)\w*\(`)
	root := os.DirFS("../..")
	description := regexp.MustCompile(`prometheus\.NewDesc\(\s*"(\w+)",`)

	page, err := fs.ReadFile(root, "docs/reference/metrics.md") // generated from the registered metrics
	if err != nil {
		t.Fatal(err)
	}

	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}

		source, err := fs.ReadFile(root, path)
		for _, call := range constructor.FindAllStringSubmatch(string(source), -1) {
			if call[1] == "" {
				t.Errorf("%s calls %s), want promauto.With(registry), which also registers the metric", path, call[0])
			}
		}

		for _, call := range description.FindAllStringSubmatch(string(source), -1) {
			if !strings.Contains(string(page), "`"+call[1]+"`") {
				t.Errorf("%s describes %s, want its collector registered; then run make docs", path, call[1])
			}
		}
		return err
	}

	for _, dir := range []string{"cmd", "internal", "plugins", "policy", "proxy"} {
		if err := fs.WalkDir(root, dir, visit); err != nil {
			t.Fatal(err)
		}
	}
}
