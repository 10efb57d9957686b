package targets

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestEachLongRunHasAKind(t *testing.T) {
	t.Parallel()
	longRuns := read(t, root+"/e2e/long-runs.mk")
	plan := run(t, "make", "-s", "release-plan")

	// A rule with a recipe, not a line that only sets a variable for a target.
	rules := regexp.MustCompile(`(?m)^([\w.-]+):(.*)\n\t`).FindAllStringSubmatch(longRuns, -1)
	if len(rules) < 30 {
		t.Fatalf("found %d long runs, want at least 30", len(rules))
	}

	kinds := map[string]string{}
	for _, rule := range rules {
		name := rule[1]
		kind := regexp.MustCompile(`## (check|trial|measurement|tool): `).FindStringSubmatch(rule[2])
		if kind == nil {
			t.Errorf(`make %s has no kind, want "## check: ", "## trial: ", "## measurement: " or "## tool: "`, name)
			continue
		}
		kinds[name] = kind[1]
		if isPlanned := strings.Contains(plan, "\n"+name+"|"); isPlanned != (kind[1] == "check") {
			t.Errorf("make %s is a %s, and release-check runs it: %t", name, kind[1], isPlanned)
		}
	}

	for _, setting := range regexp.MustCompile(`(?m)^([\w-]+)\.\w+ =`).FindAllStringSubmatch(longRuns, -1) {
		if kinds[setting[1]] != "check" {
			t.Errorf("%q belongs to no check", setting[0])
		}
	}
}

// checkout is a repository with the real Makefile and runner, whose long runs are fakes.
type checkout struct {
	t   *testing.T
	dir string
	env []string // added to the environment of make
}

func newCheckout(t *testing.T, longRuns string) checkout {
	c := checkout{t: t, dir: t.TempDir()}
	for _, file := range []string{"Makefile", ".ci/once", ".ci/release-check", ".ci/steps.sh"} {
		c.write(file, read(t, filepath.Join(root, file)))
	}
	c.write(".ci/run", "#!/bin/sh\necho ran\n")
	c.write("cmd/ackproxy/internal/cli/buildinfo/buildinfo.go", "")
	c.write("e2e/long-runs.mk", longRuns)
	c.write("tracked", "")
	c.write(".gitignore", "/bin/\n")
	c.git("init", "-q")
	c.commit()
	return c
}

func (c checkout) write(file, text string) {
	path := filepath.Join(c.dir, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		c.t.Fatal(err)
	}
	testkit.WriteProgram(c.t, path, []byte(text))
}

func (c checkout) git(args ...string) string {
	options := []string{"-C", c.dir, "-c", "user.name=test", "-c", "user.email=test@example.com"}
	return strings.TrimSpace(run(c.t, "git", append(options, args...)...))
}

func (c checkout) commit() string {
	c.git("add", ".")
	c.git("commit", "-q", "--allow-empty", "--no-verify", "--no-gpg-sign", "-m", "change")
	return c.head()
}

func (c checkout) withOtherGo() checkout {
	c.write("bin/other/go", "#!/bin/sh\n[ \"$*\" != 'env GOVERSION' ] || echo 'go1.99.0 X:trial'\n")
	c.env = []string{"PATH=" + filepath.Join(c.dir, "bin/other") + ":" + os.Getenv("PATH")}
	return c
}

func (c checkout) head() string { return c.git("rev-parse", "--short=8", "HEAD") }

// releaseCheck runs "make release-check" with variables. It checks whether that passes, which checks have run, and
// that the output matches each of the patterns.
func (c checkout) releaseCheck(variables string, wantPass bool, wantRan string, patterns ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "make", strings.Fields("release-check ONLY= "+variables)...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	cmd.Env = append(cmd.Env, c.env...)
	out, err := cmd.CombinedOutput()
	if _, hasExited := errors.AsType[*exec.ExitError](err); err != nil && !hasExited {
		c.t.Fatal(err)
	}

	var ran []string
	for _, line := range regexp.MustCompile(`(?m)^([\w.-]+): ran$`).FindAllSubmatch(out, -1) {
		ran = append(ran, string(line[1]))
	}
	if got := strings.Join(ran, " "); got != wantRan || (err == nil) != wantPass {
		c.t.Errorf("%s: ran %q with the error %v, want %q and a pass: %t\n%s", cmd, got, err, wantRan, wantPass, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).Match(out) {
			c.t.Errorf("%s: no line matches %q\n%s", cmd, pattern, out)
		}
	}
}

func TestReleaseNeedsEachCheckOnThisCommit(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
first.release = SEEDS="1 2"
first: ## check: gets its variables, and none from the caller
	@echo ran; test "$(SEEDS)" = "1 2" && test -z "$(QUICK)$(E2E_DIRECT)$(BROKER)"
second: ## check: fails until it is mended
	@echo ran; test -e bin/mended
figures: ## measurement: is left out
	@echo ran
`)
	old := c.head()
	c.releaseCheck("QUICK=1 E2E_DIRECT=1 BROKER=kafka SEEDS=9", false, "test-all first second",
		`^first +passed +`+old+` +\d:\d\d:\d\d$`, `^second +failed +`+old+` .* see bin/release-check/[^/]+/second.log$`)

	c.write("bin/mended", "")
	c.releaseCheck("", false, "", `^second +failed`)
	c.releaseCheck("ONLY=figures", false, "", `figures is no check`)
	c.releaseCheck("ONLY=second", true, "second", `^3 of 3 checks have passed on `+old,
		`^second +passed .* after a failure on this commit, see bin/release-check/second.failed-`+old)
	c.releaseCheck("GOFLAGS=-short", false, "", `GOFLAGS leaves out tests`)

	next := c.commit()
	c.releaseCheck("ONLY=second", false, "second", `^first +passed +`+old+` .* on another commit$`,
		`^second +passed +`+next+` +[\d:]+$`)
	c.releaseCheck("", true, "test-all first")

	for _, file := range []string{"tracked", "untracked"} {
		c.git("checkout", ".")
		c.write(file, "changed")
		c.releaseCheck("", false, "", `commit or remove these changes:\n.. `+file+`$`)
	}

	if err := os.RemoveAll(filepath.Join(c.dir, ".git")); err != nil {
		t.Fatal(err)
	}
	c.releaseCheck("", false, "", `run this in a clone`)
}

// Each of the waiting checks ends only after the next has begun, and the busy one must not begin before they have ended.
func TestChecksRunSideBySide(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
WAITING = first second
BUSY = busy
await = timeout 60 sh -c 'until test -e bin/$(1); do sleep 0.05; done'
busy: ## check: comes last
	@echo ran; test -e bin/first.ended && test -e bin/second.ended
first: ## check: passes
	@echo ran; touch bin/first; $(call await,second); touch bin/first.ended
second: ## check: fails
	@$(call await,first); touch bin/second; $(call await,first.ended) && touch bin/second.ended; exit 1
`)
	c.releaseCheck("", false, "test-all first busy", `^first +passed`, `^second +failed`, `^busy +passed`)
}

func TestResultCountsOnlyForItsGo(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
only: ## check: passes
	@echo ran
`)
	c.releaseCheck("", true, "test-all only")

	c.withOtherGo().releaseCheck("ONLY=only", false, "only", `^test-all +not run`, `^1 of 2 checks .* with go1.99.0`)

	c.releaseCheck("", true, "", `^2 of 2 checks`)
}

func TestFailureIsKeptWithAnotherGo(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
flaky: ## check: fails the first time
	@echo ran; test -e bin/again || { touch bin/again; exit 1; }
`)
	c.releaseCheck("", false, "test-all flaky")
	c.withOtherGo().releaseCheck("", false, "test-all", `^flaky +failed .* with another Go, see `)
	c.withOtherGo().releaseCheck("ONLY=flaky", true, "flaky", `^flaky +passed .* after a failure on this commit`)
}

func TestEarlierPassHidesNoFailureWithAnotherGo(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
fragile: ## check: fails on request
	@echo ran; test ! -e bin/broken
`)
	c.releaseCheck("", true, "test-all fragile")

	c.write("bin/broken", "")
	c.withOtherGo().releaseCheck("ONLY=fragile", false, "fragile")
	c.releaseCheck("", false, "", `^fragile +failed +`+c.head()+` .* with another Go, see `)

	next := c.commit()
	c.withOtherGo().releaseCheck("ONLY=fragile", false, "fragile")
	c.releaseCheck("", false, "test-all", `^fragile +failed +`+next+` .* with another Go, see `)
}

func TestCheckThatCannotRunIsNoPass(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
special.needs = git no-such-program
special: ## check: cannot run here
	@echo ran
`)
	c.releaseCheck("", false, "test-all", `^special +not run .* needs no-such-program$`)
}

func TestCheckRunsWhateverItsName(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
Kafka_4.1: ## check: has an unusual name
	@echo ran
tracked: ## check: has the name of a file
	@echo ran
`)
	c.releaseCheck("", true, "test-all Kafka_4.1 tracked")
}

func TestSecondReleaseCheckIsRefused(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
outer: ## check: starts a second run
	@echo ran; ! .ci/release-check test-all
`)
	c.releaseCheck("", true, "test-all outer", `Another release-check is running`)
}

func TestMissingFlockIsNamed(t *testing.T) {
	t.Parallel()
	bin := t.TempDir()
	for _, name := range []string{"bash", "dirname", "git", "go", "grep", "mkdir", "mktemp", "rm", "touch"} {
		path, err := exec.LookPath(name)
		if err = errors.Join(err, os.Symlink(path, filepath.Join(bin, name))); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.CommandContext(t.Context(), filepath.Join(newCheckout(t, "").dir, ".ci/release-check"))
	cmd.Env = append(os.Environ(), "PATH="+bin)
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "needs the program flock") {
		t.Errorf("got %v and %q, want a refusal that names flock", err, out)
	}
}

func TestCheckMayNotChangeATrackedFile(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
writer: ## check: updates a page
	@echo ran | tee tracked
`)
	c.releaseCheck("", false, "test-all writer", `^writer +not run .* the checkout changed during the check$`)
}

func TestFailureIsKeptIfItLeavesAFileBehind(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
messy: ## check: fails the first time
	@echo ran; test -e bin/again || { touch bin/again stray; exit 1; }
`)
	c.releaseCheck("", false, "test-all messy", `^messy +not run`)
	c.remove("stray")
	c.releaseCheck("", false, "", `^messy +not run .* it has failed: see `)
	c.releaseCheck("ONLY=messy", true, "messy", `^messy +passed .* after a failure on this commit`)
}

func TestReleaseCheckResumes(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
await_output = until grep -qs ran bin/release-check/*/long.log; do sleep 0.05; done
long: ## check: ends the runner the first time, and does not end on SIGINT
	@echo ran; test -e bin/again || { touch bin/again; $(await_output); trap '' INT; kill -TERM $$RUNNER; sleep 60; touch outlived; }
last: ## check: comes afterwards
	@echo ran
`)
	c.write(".ci/steps.sh", "export RUNNER=$$\n"+read(t, root+"/.ci/steps.sh"))
	c.commit()

	c.releaseCheck("", false, "test-all long", `^long +not run .* interrupted$`, `^last +not run .* not started$`)
	c.releaseCheck("", true, "long last")
}

// inParts is a check of three parts, each of which adds its name to bin/parts. The second fails while bin/broken exists.
const inParts = `
parts: ## check: has three parts
	@.ci/once sh -c 'echo first >>bin/parts; test ! -e bin/messy || touch stray'
	@.ci/once sh -c 'echo second >>bin/parts; test ! -e bin/broken'
	@.ci/once sh -c 'echo third >>bin/parts'
`

// wantParts checks which parts of inParts have run since the last call.
func (c checkout) wantParts(want string) {
	c.t.Helper()
	if got := strings.Join(strings.Fields(read(c.t, filepath.Join(c.dir, "bin/parts"))), " "); got != want {
		c.t.Errorf("the parts %q have run, want %q", got, want)
	}
	c.write("bin/parts", "")
}

func (c checkout) remove(file string) {
	if err := os.Remove(filepath.Join(c.dir, file)); err != nil {
		c.t.Fatal(err)
	}
}

func TestCheckResumesAtItsFailedPart(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, inParts)
	c.write("bin/broken", "")
	c.releaseCheck("", false, "test-all", `^parts +failed`)
	c.wantParts("first second")

	c.releaseCheck("ONLY=parts", false, "", `^parts +failed`)
	c.wantParts("second")

	c.remove("bin/broken")
	c.releaseCheck("ONLY=parts", true, "", `^parts +passed .* after a failure .* parts that had passed before: 1$`)
	c.wantParts("second third")

	c.releaseCheck("ONLY=parts", true, "", `^parts +passed .* after a failure .*\.log$`)
	c.wantParts("first second third")
}

func TestPartCountsOnlyForItsCommitAndGo(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, inParts)
	c.write("bin/broken", "")
	c.write("bin/messy", "")
	c.releaseCheck("", false, "test-all", `^parts +not run .* the checkout changed`)
	c.wantParts("first second")

	c.remove("bin/messy")
	c.remove("stray")
	c.releaseCheck("ONLY=parts", false, "", `^parts +failed`)
	c.wantParts("first second")

	c.withOtherGo().releaseCheck("ONLY=parts", false, "", `^parts +failed`)
	c.wantParts("first second")

	c.commit()
	c.releaseCheck("ONLY=parts", false, "", `^parts +failed`)
	c.wantParts("first second")
}

// The steps of test-all run side by side, and go on after a failure.
func TestOnlyFailedStepsAreRepeated(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
good: ## tool: passes
	@echo first >>bin/parts
bad: ## tool: fails the first time
	@echo second >>bin/parts; test -e bin/again || { touch bin/again; exit 1; }
`)
	c.write(".ci/run", `#!/usr/bin/env bash
set -o pipefail
. .ci/steps.sh
step 0 bad
status=$?
step 0 good
exit $status
`)
	c.commit()

	c.releaseCheck("", false, "", `^test-all +failed`)
	c.wantParts("second first")
	c.releaseCheck("ONLY=test-all", true, "", `^test-all +passed .* after a failure`)
	c.wantParts("second")
}

func TestCheckThatOutlivesItsRunnerIsNoPass(t *testing.T) {
	t.Parallel()
	c := newCheckout(t, `
orphan: ## check: kills the runner the first time, and passes only in a changed checkout
	@test -e bin/again || { touch bin/again; kill -KILL $$RUNNER; echo mended >tracked; }; test -s tracked
`)
	c.write(".ci/steps.sh", "export RUNNER=$$\n"+read(t, root+"/.ci/steps.sh"))
	c.commit()
	c.env = []string{"TMPDIR=" + t.TempDir()} // a killed runner leaves its files

	c.releaseCheck("", false, "test-all") // returns once the check has closed its output

	c.git("checkout", ".")
	c.releaseCheck("", false, "", `^orphan +failed`)
}
