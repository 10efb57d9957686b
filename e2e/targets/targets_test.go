//go:build targets

package targets

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	namedTarget = regexp.MustCompile("(?m)(?:^|`|sudo )make ([a-z][a-z0-9-]*)(?:`|$| [A-Z]| +#)")
	rule        = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):.*\n((?:\t.*\n)*)`)
	goCommand   = regexp.MustCompile(`go (?:test|run|build|vet) [^;&\n]*`)
	ownPackage  = regexp.MustCompile(` (\./[a-z0-9/]+)(?: |$)`)
	selection   = regexp.MustCompile(`-(run|bench) '?([^' ]+)`)
)

// recipes returns the commands of each target.
func recipes(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, m := range rule.FindAllStringSubmatch(read(t, root+"/Makefile")+read(t, root+"/e2e/long-runs.mk"), -1) {
		all[m[1]] += m[2]
	}
	return all
}

func TestDocumentedTargetsExist(t *testing.T) {
	known, found := recipes(t), map[string]bool{}
	for file := range strings.FieldsSeq(run(t, "git", "ls-files", "*.md")) {
		for _, m := range namedTarget.FindAllStringSubmatch(read(t, filepath.Join(root, file)), -1) {
			found[m[1]] = true
			if _, ok := known[m[1]]; !ok {
				t.Errorf("%s names make %s, which does not exist", file, m[1])
			}
		}
	}
	if len(found) < 20 {
		t.Errorf("the docs name only %v", slices.Sorted(maps.Keys(found)))
	}
}

// "make vet" compiles all packages with all tags. But "go test" also succeeds if it selects no test at all.
func TestRecipesSelectSomething(t *testing.T) {
	function := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark)\w*)\(`)
	checked := 0
	for target, recipe := range recipes(t) {
		for _, command := range goCommand.FindAllString(recipe, -1) {
			dir := ownPackage.FindStringSubmatch(command)
			if dir == nil {
				continue
			}
			files, _ := filepath.Glob(filepath.Join(root, dir[1], "*.go"))
			if files == nil {
				t.Errorf("make %s: %s is no package", target, dir[1])
			}
			var names []string
			for _, file := range files {
				for _, m := range function.FindAllStringSubmatch(read(t, file), -1) {
					names = append(names, m[1])
				}
			}
			for _, m := range selection.FindAllStringSubmatch(command, -1) {
				pattern, _, _ := strings.Cut(strings.ReplaceAll(m[2], "$$", "$"), "/")
				if pattern == "^$" || strings.Contains(command, "go run") { // a program has flags of its own
					continue
				}
				checked++
				prefix := map[string]string{"run": "Test", "bench": "Benchmark"}[m[1]]
				selects := regexp.MustCompile(pattern).MatchString
				if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) && selects(name) }) {
					t.Errorf("make %s: %s selects nothing in %s", target, m[0], dir[1])
				}
			}
		}
	}
	if checked < 5 {
		t.Errorf("only %d selections were found", checked)
	}
}

func TestScriptsParse(t *testing.T) {
	for script := range strings.FieldsSeq(run(t, "git", "ls-files", "*.sh")) {
		run(t, "bash", "-n", script)
	}
}

// "make chaos-spring" needs this example, and no other test builds it.
func TestSpringExampleCompiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, example := range []string{"/consumer-spring", "/consumer-java"} { // the second has the JUnit extension
		if err := os.CopyFS(dir+example, os.DirFS(root+"/examples"+example)); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "mvn", "-q", "-B", "-ntp", "-f", dir+"/consumer-spring/pom.xml", "test-compile")
}

func TestQuickTargets(t *testing.T) {
	t.Parallel()
	bin := t.TempDir()
	for command, want := range map[string]string{
		"help":                 "test-all",
		"help-all":             "memory-limit",
		"build":                "",
		"install GOBIN=" + bin: "",
		"plugin-kill RUNS=1":   "kills=1 unanswered=0 lost=0",
		"audit-faults RUNS=1":  "ok",
		"crash RUNS=1":         "lost=0",

		"flaky ONLY=internal/testkit FLAKY=-rounds=1": "of which 0 failed",
	} {
		if out := run(t, "make", strings.Fields(command)...); !strings.Contains(out, want) {
			t.Errorf("make %s does not print %q:\n%s", command, want, out)
		}
	}
	run(t, "bin/ackproxy", "version")
	run(t, bin+"/ackproxy", "version")
}
