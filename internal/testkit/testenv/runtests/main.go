// Command runtests runs "go test" for a target of the Makefile. It ends with the slowest tests, what -short left out,
// and the command that repeats what failed.
//
//	runtests TARGET [flags of go test] PACKAGE...
//
// $ONLY replaces the packages with single tests, as in ONLY='proxy:TestOrder policy/dlq'. If $TEST_RESULTS names a
// file, each result is appended to it, for the summary of a run with several targets.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: runtests TARGET [flags of go test] PACKAGE...")
	}

	r := newReport(os.Stdout, os.Args[1])
	err := runTests(r, os.Args[2:], os.Getenv("ONLY"))
	r.printSummary()

	if file := os.Getenv("TEST_RESULTS"); file != "" {
		err = errors.Join(err, r.appendResults(file))
	}
	if err != nil {
		os.Exit(1)
	}
}

var testFilter = regexp.MustCompile(`(^|[\s'"])--?(test\.)?(run|skip)=\S+`)

// runTests runs all packages in args, or the tests in only.
func runTests(r *report, args []string, only string) error {
	r.verbose = slices.Contains(args, "-v")
	r.repeatAll = changesOrder(args)
	if filter := testFilter.FindString(os.Getenv("GOFLAGS")); filter != "" {
		err := fmt.Errorf("GOFLAGS has %s, which would hide tests; remove it, and choose tests with ONLY",
			strings.TrimSpace(filter))
		fmt.Fprintln(r.out, err)
		return err
	}

	var err error
	if only == "" {
		err = runGoTest(r, args)
	} else {
		err = runSelection(r, args, only)
	}

	switch {
	case err != nil:
		return err
	case len(r.failed) > 0:
		err = errors.New("a test has failed or has not run, but the TestMain of its package has exited with 0")
	case len(r.passed) == 0:
		err = errors.New("no test has run")
	default:
		return nil
	}

	fmt.Fprintln(r.out, err)
	return err
}

// runSelection runs the tests in only, with the flags in args.
func runSelection(r *report, args []string, only string) error {
	flags := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "./") })
	var packages []string
	tests := map[string][]string{} // by package; "" stands for all
	for word := range strings.FieldsSeq(only) {
		pkg, test, _ := strings.Cut(word, ":")
		pkg = path.Clean(strings.TrimPrefix(pkg, modulePrefix))
		if info, err := os.Stat(path.Clean(strings.TrimSuffix(pkg, "..."))); err != nil || !info.IsDir() {
			err = fmt.Errorf("ONLY: %s is no directory; write DIRECTORY or DIRECTORY:TEST, as in proxy:TestOrder", pkg)
			fmt.Fprintln(r.out, err)
			return err
		}
		if tests[pkg] == nil {
			packages = append(packages, pkg)
		}
		tests[pkg] = append(tests[pkg], test)
	}

	var errs []error
	for _, pkg := range packages {
		// A cached pass repeats nothing. The caller's flags come later, and so may ask for more runs.
		selection := append([]string{"./" + pkg, "-count=1"}, flags...)
		if !slices.Contains(tests[pkg], "") {
			selection = append(selection, "-run", runPattern(tests[pkg]))
			r.selected[pkg] = tests[pkg]
		}

		ranBefore := len(r.ran)
		err := runGoTest(r, selection)
		if err == nil { // "go test" also succeeds if it runs nothing
			err = checkRan(r, pkg, tests[pkg], len(r.ran) > ranBefore)
		}
		errs = append(errs, err)
	}

	return errors.Join(errs...)
}

// runPattern returns the value of -run for tests, of which some may be subtests.
func runPattern(tests []string) string {
	var each []string
	for _, test := range tests {
		each = append(each, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(each, "|")
}

// checkRan reports each of the chosen tests that has checked nothing. The test "" stands for any of the package.
func checkRan(r *report, pkg string, tests []string, anyRan bool) error {
	var errs []error
	for _, test := range tests {
		name := testName{Package: pkg, Test: test}
		if r.ran[name] || r.failed[name] || (test == "" && anyRan) {
			continue
		}

		err := fmt.Errorf("ONLY: %s has not run, so check its package and name, and whether it needs a build tag", name)
		if r.skipped[name] {
			err = fmt.Errorf("ONLY: %s has skipped itself", name)
		}
		if r.needsTool[event{Package: pkg, Test: test}.topLevelName()] {
			err = fmt.Errorf("ONLY: %s was left out; this runs it: make test-race ONLY='%[1]s' QUICK=0", name)
		}

		fmt.Fprintln(r.out, err)
		errs = append(errs, err)
	}

	return errors.Join(errs...)
}

// runGoTest gives the events of one "go test" to the report.
func runGoTest(r *report, args []string) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr

	// A test that starts make or runtests must not inherit the selection, or add to the results.
	cmd.Env = append(os.Environ(), "ONLY=", "TESTFLAGS=", "TEST_RESULTS=", "MAKEFLAGS=")
	if slices.Contains(args, "-race") {
		// The race detector needs cgo. The programs that the tests build do not, and would be compiled once more with
		// it.
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
		cmd.Args = slices.Insert(cmd.Args, 2, "-exec=env CGO_ENABLED=0")
	}

	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		fmt.Fprintln(r.out, err)
		return err
	}

	for decoder := json.NewDecoder(events); ; {
		var e event
		err := decoder.Decode(&e)
		if err == io.EOF {
			r.finishOpenPackages()
			return cmd.Wait()
		}
		if err != nil {
			fmt.Fprintln(r.out, "the output of go test:", err)
			return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
		}
		r.handleEvent(e)
	}
}
