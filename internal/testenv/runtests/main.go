// Command runtests runs "go test" for a target of the Makefile. It ends with the slowest tests, what -short left out,
// and the command that repeats what failed.
//
//	runtests TARGET [flags of go test] PACKAGE...
//
// $ONLY replaces the packages with single tests, as in ONLY='proxy:TestOrder policy/dlq'. If $TEST_RESULTS names a file,
// each result is appended to it, for the summary of a run with several targets.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: runtests TARGET [flags of go test] PACKAGE...")
	}
	r := newReport(os.Stdout, os.Args[1])
	err := run(r, os.Args[2:], os.Getenv("ONLY"))
	r.summarize()
	if path := os.Getenv("TEST_RESULTS"); path != "" {
		err = errors.Join(err, r.appendResults(path))
	}
	if err != nil {
		os.Exit(1)
	}
}

// run runs all packages in args, or the tests in only.
func run(r *report, args []string, only string) error {
	if only == "" {
		return goTest(r, args)
	}
	flags := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "./") })
	var packages []string
	tests := map[string][]string{} // by package; "" stands for all
	for word := range strings.FieldsSeq(only) {
		pkg, test, _ := strings.Cut(strings.TrimPrefix(word, "./"), ":")
		if tests[pkg] == nil {
			packages = append(packages, pkg)
		}
		tests[pkg] = append(tests[pkg], test)
	}

	var errs []error
	for _, pkg := range packages {
		selection := []string{"-count=1", "./" + pkg} // a cached pass repeats nothing
		if !slices.Contains(tests[pkg], "") {
			selection = append(selection, "-run", "^("+strings.Join(tests[pkg], "|")+")$")
		}
		errs = append(errs, goTest(r, slices.Concat(flags, selection)))
		// "go test" also succeeds if it finds no test of a name.
		for _, test := range tests[pkg] {
			if test != "" && !r.started[testName{pkg, test}] {
				err := fmt.Errorf("ONLY: %s has not run, so check its package and name", testName{pkg, test})
				fmt.Fprintln(r.out, err)
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// goTest gives the events of one "go test" to the report.
func goTest(r *report, args []string) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	// A test that starts make or runtests must not inherit the selection, or add to the results.
	cmd.Env = append(os.Environ(), "ONLY=", "TEST_RESULTS=", "MAKEFLAGS=")
	if slices.Contains(args, "-race") {
		// The race detector needs cgo. The programs that the tests build do not, and would be compiled once more with it.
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
			return cmd.Wait()
		}
		if err != nil {
			fmt.Fprintln(r.out, "the output of go test:", err)
			return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
		}
		r.add(e)
	}
}
