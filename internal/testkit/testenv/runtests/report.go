package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	slowestShown = 10
	modulePrefix = "github.com/ackproxy/ackproxy/"
)

// event is a line of "go test -json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// testName names a test, or without Test a whole package.
type testName struct{ Package, Test string }

// String returns the form that $ONLY takes.
func (n testName) String() string { return strings.TrimSuffix(n.Package+":"+n.Test, ":") }

func (e event) topLevelName() testName {
	test, _, _ := strings.Cut(e.Test, "/")
	return testName{Package: strings.TrimPrefix(e.Package, modulePrefix), Test: test}
}

// report prints the output of what fails, and collects the results.
type report struct {
	out      io.Writer
	target   string
	verbose  bool                // also print the output of tests that pass
	selected map[string][]string // tests by package; none: all
	// repeatAll is set if the flags change which tests run before or after a failure.
	repeatAll bool
	seed      string          // of -shuffle, in the last package that has failed
	started   map[string]bool // packages whose TestMain has called m.Run
	running   map[string]bool // packages without a result

	output    map[string][]event // by package; without the tests that have passed or were skipped
	leftOut   map[string]int     // tests by what they need
	needsTool map[testName]bool  // tests and packages of which -short has left out something
	skips     []string           // all other skips, with their reasons
	// ran has the tests and subtests that have passed and checked something. skipped has the others, their parents and
	// packages.
	ran, skipped map[testName]bool
	subtestRan   map[testName]bool // by parent
	open         map[testName]bool // started, and neither passed nor skipped
	passed       []event
	failed       map[testName]bool
	failedRuns   map[testName]int  // more than 1 under -count
	messages     []string          // the first lines of each test that has failed
	finished     map[string]bool   // packages that have come to the end of their tests
	repeat       map[testName]bool // what has failed, or could not run because of a failure
}

func newReport(out io.Writer, target string) *report {
	return &report{
		out:        out,
		target:     target,
		output:     map[string][]event{},
		leftOut:    map[string]int{},
		ran:        map[testName]bool{},
		skipped:    map[testName]bool{},
		subtestRan: map[testName]bool{},
		open:       map[testName]bool{},
		started:    map[string]bool{},
		running:    map[string]bool{},
		selected:   map[string][]string{},
		needsTool:  map[testName]bool{},
		failed:     map[testName]bool{},
		failedRuns: map[testName]int{},
		finished:   map[string]bool{},
		repeat:     map[testName]bool{},
	}
}

func (r *report) handleEvent(e event) {
	if e.Test != "" || e.Output == "PASS\n" {
		r.started[e.Package] = true
	}
	if e.Test == "" && slices.Contains([]string{"pass", "skip", "fail"}, e.Action) {
		delete(r.running, e.Package)
	}

	switch e.Action {
	case "start":
		r.running[e.Package] = true
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "run":
		r.open[e.topLevelName()] = true
	case "output":
		if _, tool, found := strings.Cut(e.Output, testenv.SkipPrefix); found {
			r.leftOut[strings.TrimSpace(tool)]++
			r.needsTool[e.topLevelName()] = true
			r.needsTool[testName{Package: e.topLevelName().Package}] = true
		}
		if e.Test == "" && (e.Output == "PASS\n" || e.Output == "FAIL\n") {
			r.finished[e.Package] = true
		}
		if e.Output != "PASS\n" && !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.Package] = append(r.output[e.Package], e)
		}
	case "pass", "skip":
		r.handlePassOrSkip(e)
	case "fail":
		r.handleFailure(e)
	}
}

// handlePassOrSkip takes a test or package that has passed or was skipped.
func (r *report) handlePassOrSkip(e event) {
	if e.Test == "" && e.Action == "pass" {
		r.handlePackagePass(e)
		return
	}

	isOwnResult := func(line event) bool { return line.Test == e.Test && strings.Contains(line.Output, "--- PASS: ") }
	if e.Action == "pass" && !slices.ContainsFunc(r.output[e.Package], isOwnResult) {
		return // the result of a process that has exited during the test; finishOpenPackages takes it
	}

	output := r.takeOutput(e)
	if r.verbose {
		fmt.Fprint(r.out, output)
	}
	if e.Action == "skip" && e.Test != "" && !strings.Contains(output, testenv.SkipPrefix) {
		reason, _, _ := strings.Cut(output, "--- SKIP")
		r.skips = append(r.skips,
			fmt.Sprintf("%s: %s", testName{Package: e.topLevelName().Package, Test: e.Test}, strings.TrimSpace(reason)))
	}

	ran := r.recordResult(e)
	if e.Test != e.topLevelName().Test {
		return // a subtest
	}

	delete(r.open, e.topLevelName())
	if ran {
		r.passed = append(r.passed, e)
	}
}

// handlePackagePass takes a package whose process has exited with 0.
func (r *report) handlePackagePass(e event) {
	isResult := func(line event) bool { return strings.Contains(line.Output, "ok  \t") }
	hasTests := slices.ContainsFunc(r.output[e.Package], isResult) // under -cover, a package without tests passes, too
	r.printOutput(e.Package)

	switch {
	case !hasTests && !r.started[e.Package]:
	case !r.started[e.Package]:
		fmt.Fprintf(r.out, "%s has run no test: its TestMain must call m.Run\n", e.topLevelName())
		r.handleFailure(e)
	case !r.finished[e.Package]:
		fmt.Fprintf(r.out, "%s has exited before its tests have ended\n", e.topLevelName())
		r.handleFailure(e)
	}
}

// finishOpenPackages takes the packages without a result. If a process exits with 0 during a test, Go gives its result
// to a test.
func (r *report) finishOpenPackages() {
	for _, pkg := range slices.Sorted(maps.Keys(r.running)) {
		r.handlePackagePass(event{Package: pkg})
	}
	clear(r.running)
}

// recordResult reports whether a test has run. Go lets a test pass whose subtests were all skipped, but it has checked
// nothing.
func (r *report) recordResult(e event) (ran bool) {
	if e.Test == "" { // a package without tests
		return false
	}

	name := testName{Package: e.topLevelName().Package, Test: e.Test}
	parent := testName{Package: name.Package, Test: e.Test[:max(0, strings.LastIndex(e.Test, "/"))]}
	if e.Action == "skip" || (r.skipped[name] && !r.subtestRan[name]) {
		r.skipped[name] = true
		r.skipped[parent] = true
		return false
	}

	r.ran[name] = true
	r.subtestRan[parent] = true
	return true
}

func (r *report) handleFailure(e event) {
	if e.Test != "" {
		output := r.takeOutput(e)
		fmt.Fprint(r.out, output) // at once, because the package can run for minutes yet
		r.saveFailureExcerpt(e, output)
		r.failed[e.topLevelName()] = true
		r.repeat[e.topLevelName()] = true
		if e.Test == e.topLevelName().Test { // a subtest also fails its parent
			r.failedRuns[e.topLevelName()]++
		}
		return
	}

	for _, line := range r.output[e.Package] {
		if seed, found := strings.CutPrefix(line.Output, "-test.shuffle "); found {
			r.seed = strings.TrimSpace(seed)
		}
	}

	r.printOutput(e.Package)

	pkg := e.topLevelName().Package
	inPackage := func(name testName) bool { return name.Package == pkg }
	for name := range r.open { // after a panic or a time-out, some tests have no result
		if inPackage(name) {
			r.failed[name] = true
		}
	}

	if !slices.ContainsFunc(slices.Collect(maps.Keys(r.failed)), inPackage) { // it did not compile, or TestMain failed
		r.failed[e.topLevelName()] = true
	} else if r.finished[e.Package] && !r.repeatAll {
		return
	}

	// Nothing names the tests that have not begun, so all that were asked for are repeated.
	maps.DeleteFunc(r.repeat, func(name testName, _ bool) bool { return inPackage(name) })
	for _, test := range r.selected[pkg] {
		r.repeat[testName{Package: pkg, Test: test}] = true
	}

	if r.selected[pkg] == nil {
		r.repeat[e.topLevelName()] = true
	}
}

// saveFailureExcerpt keeps a few lines for the end of the run, since a CI service may show only the end of a long log.
func (r *report) saveFailureExcerpt(e event, output string) {
	const maxLines, maxPerPosition = 8, 2
	var lines []string
	seen := map[string]int{} // by file and line, so that a log call in a loop leaves room for the error
	for line := range strings.Lines(strings.TrimSpace(output)) {
		line = strings.TrimSpace(line)
		place, _, _ := strings.Cut(line, ": ")
		seen[place]++
		if seen[place] <= maxPerPosition && len(lines) < maxLines {
			lines = append(lines, fmt.Sprintf("%s: %.240s", e.Test, line))
		}
	}

	r.messages = append(r.messages, lines...)
}

// takeOutput removes and returns the output of one test. The lines of the tests that run beside it stay.
func (r *report) takeOutput(e event) string {
	var text strings.Builder
	var others []event
	for _, line := range r.output[e.Package] {
		if line.Test == e.Test {
			text.WriteString(line.Output)
		} else {
			others = append(others, line)
		}
	}
	r.output[e.Package] = others
	return text.String()
}

func (r *report) printOutput(pkg string) {
	for _, line := range r.output[pkg] {
		fmt.Fprint(r.out, line.Output)
	}
	delete(r.output, pkg)
}

func sortedNames(set map[testName]bool) (names []string) {
	for name := range set {
		names = append(names, name.String())
	}
	slices.Sort(names)
	return names
}

func (r *report) printSummary() {
	if len(r.leftOut) > 0 {
		fmt.Fprintln(r.out, "\nLeft out (make test-all runs them): tests that need")
	}

	for _, tool := range slices.Sorted(maps.Keys(r.leftOut)) {
		fmt.Fprintf(r.out, "  %s (%d)\n", tool, r.leftOut[tool])
	}

	if len(r.skips) > 0 {
		fmt.Fprintf(r.out, "\nSkipped:\n  %s\n", strings.Join(r.skips, "\n  "))
	}

	slices.SortFunc(r.passed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	if len(r.passed) > 0 {
		fmt.Fprintln(r.out, "\nThe slowest tests:")
	}

	for _, e := range r.passed[:min(slowestShown, len(r.passed))] {
		fmt.Fprintf(r.out, "%5.0fs %s\n", e.Elapsed, e.topLevelName())
	}

	failures := 0
	for name := range r.failed {
		failures += max(1, r.failedRuns[name]) // a test that has panicked has no result
	}

	fmt.Fprintf(r.out, "\n%s: %d passed, %d failed", r.target, len(r.passed), failures)
	if set := testEnvAssignments(); len(set) > 0 { // one may be left over from an earlier run, such as E2E_DIRECT
		fmt.Fprint(r.out, ", with ", strings.Join(set, " "))
	}

	fmt.Fprintln(r.out)
	if len(r.failed) > 0 {
		fmt.Fprintf(r.out, "To repeat only what failed:\n  %s\n", r.repeatCommand())
	}
}

// appendResults adds a line for each test, and for each name to repeat: pass, fail or repeat, seconds, name, target.
// Lines that begin with "message 0" have the output of failed tests.
func (r *report) appendResults(path string) error {
	var text []byte
	for _, e := range r.passed {
		text = fmt.Appendf(text, "pass %.1f %s %s\n", e.Elapsed, e.topLevelName(), r.target)
	}

	for _, name := range sortedNames(r.repeat) {
		text = fmt.Appendf(text, "repeat 0 %s %s\n", name, r.target)
	}

	for _, name := range sortedNames(r.failed) {
		text = fmt.Appendf(text, "fail 0 %s %s\n", name, r.target)
	}

	for _, message := range r.messages {
		text = fmt.Appendf(text, "message 0 %s\n", message)
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}

	_, err = file.Write(text)
	return errors.Join(err, file.Close())
}
