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

	"github.com/ackproxy/ackproxy/internal/testenv"
)

const slowestShown = 10

// event is a line of "go test -json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// testName names a test, or without Test a whole package.
type testName struct{ Package, Test string }

// String returns the form that $ONLY takes.
func (n testName) String() string { return strings.TrimSuffix(n.Package+":"+n.Test, ":") }

func (e event) name() testName {
	test, _, _ := strings.Cut(e.Test, "/")
	return testName{strings.TrimPrefix(e.Package, "github.com/ackproxy/ackproxy/"), test}
}

// report prints the output of what fails, and collects the results.
type report struct {
	out    io.Writer
	target string

	output  map[string][]event // by package; without the tests that have passed or were skipped
	leftOut map[string]int     // tests by what they need
	// ran has the tests and subtests that have passed and checked something. skipped has the others, their parents and packages.
	ran, skipped map[testName]bool
	subtestRan   map[testName]bool // by parent
	open         map[testName]bool // started, and neither passed nor skipped
	passed       []event
	failed       []testName
}

func newReport(out io.Writer, target string) *report {
	return &report{out: out, target: target, output: map[string][]event{}, leftOut: map[string]int{},
		ran: map[testName]bool{}, skipped: map[testName]bool{}, subtestRan: map[testName]bool{}, open: map[testName]bool{}}
}

func (r *report) add(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "run":
		r.open[e.name()] = true
	case "output":
		if _, tool, found := strings.Cut(e.Output, testenv.SkipPrefix); found {
			r.leftOut[strings.TrimSpace(tool)]++
		}
		if e.Output != "PASS\n" && !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.Package] = append(r.output[e.Package], e)
		}
	case "pass", "skip":
		r.pass(e)
	case "fail":
		r.fail(e)
	}
}

// pass takes a test or package that has passed or was skipped.
func (r *report) pass(e event) {
	if e.Test == "" && e.Action == "pass" {
		r.printOutput(e.Package)
		return
	}
	r.output[e.Package] = slices.DeleteFunc(r.output[e.Package], func(line event) bool { return line.Test == e.Test })
	ran := r.noteResult(e)
	if e.Test != e.name().Test {
		return // a subtest
	}
	delete(r.open, e.name())
	if ran {
		r.passed = append(r.passed, e)
	}
}

// noteResult reports whether a test has run. Go lets a test pass whose subtests were all skipped, but it has checked nothing.
func (r *report) noteResult(e event) (ran bool) {
	if e.Test == "" { // a package without tests
		return false
	}
	name := testName{e.name().Package, e.Test}
	parent := testName{name.Package, e.Test[:max(0, strings.LastIndex(e.Test, "/"))]}
	if e.Action == "skip" || r.skipped[name] && !r.subtestRan[name] {
		r.skipped[name] = true
		r.skipped[parent] = true
		return false
	}
	r.ran[name] = true
	r.subtestRan[parent] = true
	return true
}

func (r *report) fail(e event) {
	if e.Test != "" {
		// The package can run for minutes yet. The lines of the tests that run beside this one stay.
		var others []event
		for _, line := range r.output[e.Package] {
			if line.Test == e.Test {
				fmt.Fprint(r.out, line.Output)
			} else {
				others = append(others, line)
			}
		}
		r.output[e.Package] = others
		return
	}
	r.printOutput(e.Package)

	// After a panic or a time-out, some tests have no result. They are repeated, too.
	before := len(r.failed)
	for name := range r.open {
		if name.Package == e.name().Package {
			r.failed = append(r.failed, name)
		}
	}
	if len(r.failed) == before { // it did not compile, or TestMain failed
		r.failed = append(r.failed, e.name())
	}
}

func (r *report) printOutput(pkg string) {
	for _, line := range r.output[pkg] {
		fmt.Fprint(r.out, line.Output)
	}
	delete(r.output, pkg)
}

func (r *report) failedNames() (names []string) {
	for _, name := range r.failed {
		names = append(names, name.String())
	}
	slices.Sort(names)
	return names
}

func (r *report) summarize() {
	if len(r.leftOut) > 0 {
		fmt.Fprintln(r.out, "\nLeft out (make test-all runs them): the race detector, the linters, the packages, and tests that need")
	}
	for _, tool := range slices.Sorted(maps.Keys(r.leftOut)) {
		fmt.Fprintf(r.out, "  %s (%d)\n", tool, r.leftOut[tool])
	}

	slices.SortFunc(r.passed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	if len(r.passed) > 0 {
		fmt.Fprintln(r.out, "\nThe slowest tests:")
	}
	for _, e := range r.passed[:min(slowestShown, len(r.passed))] {
		fmt.Fprintf(r.out, "%5.0fs %s\n", e.Elapsed, e.name())
	}

	fmt.Fprintf(r.out, "\n%s: %d passed, %d failed\n", r.target, len(r.passed), len(r.failed))
	if len(r.failed) > 0 {
		fmt.Fprintf(r.out, "To repeat only what failed:\n  make %s ONLY='%s'\n", r.target, strings.Join(r.failedNames(), " "))
	}
}

// appendResults adds a line for each test: pass or fail, seconds, name, target.
func (r *report) appendResults(path string) error {
	var text []byte
	for _, e := range r.passed {
		text = fmt.Appendf(text, "pass %.1f %s %s\n", e.Elapsed, e.name(), r.target)
	}
	for _, name := range r.failedNames() {
		text = fmt.Appendf(text, "fail 0 %s %s\n", name, r.target)
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	return errors.Join(err, file.Close())
}
