// Command runtests runs "go test" with its arguments. It ends with the slowest tests, what -short left out, and the
// names of all failures.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/testenv"
)

const slowestShown = 10

func main() {
	log.SetFlags(0)
	if err := run(os.Stdout, append([]string{"test", "-json"}, os.Args[1:]...)); err != nil {
		log.Fatal("go test: ", err)
	}
}

func run(out io.Writer, args []string) error {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	r := report{out: out, output: map[string][]event{}, leftOut: map[string]int{}}
	for d := json.NewDecoder(events); d.More(); {
		var e event
		if err := d.Decode(&e); err != nil {
			return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
		}
		r.add(e)
	}
	r.summarize()
	return cmd.Wait()
}

// event is a line of "go test -json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

func (e event) name() string {
	return strings.TrimPrefix(e.Package, "github.com/ackproxy/ackproxy/") + " " + e.Test
}

type report struct {
	out            io.Writer
	output         map[string][]event // by package; without the tests that have passed or were skipped
	leftOut        map[string]int     // tests by what they need
	passed, failed []event
}

func (r *report) add(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if _, tool, found := strings.Cut(e.Output, testenv.SkipPrefix); found {
			r.leftOut[strings.TrimSpace(tool)]++
		}
		if e.Output != "PASS\n" && !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.Package] = append(r.output[e.Package], e)
		}
	case "pass", "skip", "fail":
		r.finish(e)
	}
}

func (r *report) finish(e event) {
	switch {
	case e.Action == "fail":
		r.failed = append(r.failed, e)
	case e.Action == "skip" || e.Test != "":
		r.output[e.Package] = slices.DeleteFunc(r.output[e.Package], func(line event) bool { return line.Test == e.Test })
		if e.Action == "pass" && !strings.Contains(e.Test, "/") {
			r.passed = append(r.passed, e)
		}
	}
	if e.Test == "" || e.Action == "fail" { // a package can run for minutes after a failure
		for _, line := range r.output[e.Package] {
			fmt.Fprint(r.out, line.Output)
		}
		delete(r.output, e.Package)
	}
}

func (r *report) summarize() {
	slices.SortFunc(r.passed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	fmt.Fprintf(r.out, "\n%d tests passed. The slowest:\n", len(r.passed))
	for _, e := range r.passed[:min(slowestShown, len(r.passed))] {
		fmt.Fprintf(r.out, "%5.0fs %s\n", e.Elapsed, e.name())
	}
	if len(r.leftOut) > 0 {
		fmt.Fprintln(r.out, "\nLeft out (make test-all runs them): the race detector, the linters, the packages, and tests that need")
	}
	for _, tool := range slices.Sorted(maps.Keys(r.leftOut)) {
		fmt.Fprintf(r.out, "  %s (%d)\n", tool, r.leftOut[tool])
	}
	for _, e := range r.failed {
		fmt.Fprintln(r.out, "FAILED:", e.name())
	}
}
