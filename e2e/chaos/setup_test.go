//go:build unix

package chaos

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

var (
	all    = flag.Bool("all", false, "run each consumer through all scenarios")
	runs   = flag.Int("runs", 1, "test each consumer with the seeds from 1 to this number")
	tools  = flag.Bool("tools", false, "start quick and slow consumers with all tools; needs Maven, Gradle, uv and npm")
	update = flag.Bool("update", false, "with -all, write the table of planted bugs into README.md")
	work   = flag.Duration("work", 0, "how long the careful examples work on a record")
)

func TestMain(m *testing.M) {
	testkit.Parallelism(8)
	os.Exit(m.Run())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var built sync.Map

// program builds a Go program once.
func program(t *testing.T, dir string) string {
	t.Helper()
	path := filepath.Join(must(kafka.ModuleRoot()), "e2e", ".cache", "chaos", filepath.Base(dir))
	build, _ := built.LoadOrStore(dir, sync.OnceValues(testenv.Go(t, "build", "-buildvcs=false", "-o", path, dir).CombinedOutput))
	if out, err := build.(func() ([]byte, error))(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}

func command(args ...string) *exec.Cmd {
	return exec.Command(must(gateway.Program()), append([]string{"chaos", "test"}, args...)...)
}

type result struct {
	OK                                bool
	Scenario, Error, Repeat, Evidence string
	Accepts, Releases, Rejects        int
	Seconds                           float64
	Checks                            []check
	Scenarios                         []result
}

type check struct {
	Status, What, Found, Cause string
	Details                    []string
}

// explains reports whether the explanation of a failed check matches a pattern.
func (r result) explains(pattern string) bool {
	return slices.ContainsFunc(r.Checks, func(c check) bool {
		return c.Cause != "" && regexp.MustCompile(pattern).MatchString(c.Cause+" "+strings.Join(c.Details, " "))
	})
}

func (r result) checksNotOK() []check {
	return slices.DeleteFunc(slices.Clone(r.Checks), func(c check) bool { return c.Status == "ok" })
}

// has reports whether a check begins with the text, written as "status: what: found".
func (r result) has(text string) bool {
	for _, c := range r.Checks {
		if strings.HasPrefix(c.Status+": "+c.What+": "+c.Found, text) {
			return true
		}
	}
	return false
}

// try runs "chaos test" with the words in flags and further arguments, and returns the result of each scenario.
func try(t *testing.T, flags string, args ...string) []result {
	t.Helper()
	cmd, stderr := command(append(strings.Fields("-o json "+flags), args...)...), new(bytes.Buffer)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	var r result
	if json.Unmarshal(out, &r) != nil || r.OK != (err == nil) || stderr.Len() > 0 {
		t.Fatalf("%v\n%s\n%s", err, out, stderr)
	}
	if r.Scenarios == nil {
		return []result{r}
	}
	return r.Scenarios
}

func passes(t *testing.T, results []result) {
	t.Helper()
	seconds := 0.0
	for _, r := range results {
		if seconds += r.Seconds; !r.OK {
			t.Errorf("%+v", r)
		}
	}
	t.Logf("%d scenarios in %.0f s", len(results), seconds)
}

// eachSeed runs a parallel subtest for each seed. run gets the flag that sets it.
func eachSeed(t *testing.T, run func(t *testing.T, seed string)) {
	for i := range *runs {
		t.Run(fmt.Sprint("seed-", i+1), func(t *testing.T) {
			t.Parallel()
			run(t, fmt.Sprint(" --seed=", i+1, " "))
		})
	}
}

// scenarioFile writes a scenario, and returns its path.
func scenarioFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "scenario.yaml")
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// fewRecords is the flag for 40 records, with which a slow consumer is soon done.
const fewRecords = " --records ../../examples/consumer-spring/purchases.jsonl "

// orAll returns the scenarios of the ordinary test run, or all with -all.
func orAll(scenarios string) string {
	if *all {
		return "all"
	}
	return scenarios
}
