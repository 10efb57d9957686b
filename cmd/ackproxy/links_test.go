package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	fence   = regexp.MustCompile("(?ms)^```.*?^```$")
	heading = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	links   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	dropped = regexp.MustCompile(`[^\p{L}\p{N}\-_ ]`)
)

// anchor is the name that GitHub gives to a heading.
func anchor(heading string) string {
	text := regexp.MustCompile(`\]\([^)]*\)`).ReplaceAllString(heading, "")
	return strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(strings.TrimSpace(text)), ""), " ", "-")
}

// anchorsOf returns the anchors of a page's headings.
func anchorsOf(page string) map[string]bool {
	anchors := map[string]bool{}
	for _, h := range heading.FindAllStringSubmatch(fence.ReplaceAllString(page, ""), -1) {
		anchors[anchor(h[1])] = true
	}
	return anchors
}

// TestLinks follows each link of a document to a file of this repository, and to a heading in it.
func TestLinks(t *testing.T) {
	t.Parallel()
	root := filepath.Join("..", "..")
	anchors := map[string]map[string]bool{}
	texts := map[string]string{}

	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root &&
			(strings.HasPrefix(d.Name(), ".") && d.Name() != ".github" || d.Name() == "node_modules") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ".md" {
			return nil
		}

		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		texts[path] = fence.ReplaceAllString(string(text), "")
		anchors[path] = anchorsOf(string(text))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	followed := 0
	for path, text := range texts {
		for _, l := range links.FindAllStringSubmatch(text, -1) {
			if strings.Contains(l[1], "://") || strings.HasPrefix(l[1], "mailto:") {
				continue
			}

			followed++
			file, part, _ := strings.Cut(l[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which is not there", path, l[1])
			} else if part != "" && filepath.Ext(target) == ".md" && !anchors[target][part] {
				t.Errorf("%s links to %s: %s has no such heading", path, l[1], target)
			}
		}
	}

	if followed < 50 {
		t.Errorf("links checked: got %d, want at least 50", followed)
	}
}
