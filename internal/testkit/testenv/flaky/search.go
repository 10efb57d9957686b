package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// suiteTimeout ends a package that hangs, with the stacks of its goroutines. So it is also the most by which a search
// exceeds its time.
const suiteTimeout = 15 * time.Minute

// search has the limits and the results of one search.
type search struct {
	out                io.Writer
	length             time.Duration
	rounds, jobs, busy int

	deadline  time.Time
	binaryDir string // the directory of the test binaries

	mu       sync.Mutex // guards out, and the fields below
	runs     int
	failures []string
}

// cpuLoad is how all packages of a round run.
type cpuLoad struct{ threads, busy int }

func (l cpuLoad) String() string {
	return fmt.Sprintf("GOMAXPROCS=%d and %d busy loops", l.threads, l.busy)
}

// loadForRound returns the setting of a round. The first two differ in everything, for a search that has no time for
// four.
func (s *search) loadForRound(round int) cpuLoad {
	all := []cpuLoad{{8, 0}, {1, s.busy}, {1, 0}, {8, s.busy}}
	return all[round%len(all)]
}

// run searches the packages, or the tests in only. It returns an error if a test has failed, or if a package has not
// run.
func (s *search) run(ctx context.Context, packages []string, only string) (err error) {
	if i := slices.IndexFunc(packages, func(arg string) bool { return !strings.HasPrefix(arg, "./") }); i >= 0 {
		return fmt.Errorf("%q is neither an option nor a package; FLAKY=-h lists the options", packages[i])
	}

	began := time.Now()
	s.deadline = began.Add(s.length)
	suites := parseSelectedSuites(only)
	if len(suites) == 0 {
		if suites, err = concurrentSuites(ctx, packages); err != nil {
			return err
		}
	}

	if s.binaryDir, err = os.MkdirTemp("", "flaky"); err != nil {
		return err
	}
	defer os.RemoveAll(s.binaryDir)

	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	for round := 0; len(suites) > 0 && s.hasTimeLeft(ctx) && (s.rounds == 0 || round < s.rounds); round++ {
		load := s.loadForRound(round)
		fmt.Fprintf(s.out, "Round %d: %d packages with %v\n", round+1, len(suites), load)
		s.runRound(ctx, abort, suites, load)
	}

	fmt.Fprintln(s.out,
		"\nTests that need Kafka or another tool are left out. To repeat one: make test-tools ONLY=e2e:TestClients TESTFLAGS=-count=10")
	fmt.Fprintf(s.out, "%d runs in %v, of which %d failed.\n",
		s.runs, time.Since(began).Round(time.Second), len(s.failures))
	fmt.Fprint(s.out, strings.Join(s.failures, ""))

	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(s.failures) > 0:
		return errors.New("tests have failed")
	case s.runs == 0:
		return errors.New("no test has run")
	}

	if left := slices.DeleteFunc(suites, func(testSuite *suite) bool { return testSuite.hasRun }); len(left) > 0 {
		return fmt.Errorf("the time has ended before these have run: %v. Raise -time, or choose fewer with ONLY", left)
	}
	return nil
}

func (s *search) hasTimeLeft(ctx context.Context) bool {
	return ctx.Err() == nil && time.Now().Before(s.deadline)
}

// runRound runs each suite once, as far as the time allows. It aborts the search if a suite cannot run at all.
func (s *search) runRound(ctx context.Context, abort func(error), suites []*suite, load cpuLoad) {
	stopLoops := startBusyLoops(load.busy)
	defer stopLoops()

	queue := make(chan *suite, len(suites))
	for _, testSuite := range suites {
		queue <- testSuite
	}

	close(queue)

	var workers sync.WaitGroup
	for range s.jobs {
		workers.Go(func() {
			for testSuite := range queue {
				if !s.hasTimeLeft(ctx) {
					return
				}
				if err := s.runSuite(ctx, testSuite, load); err != nil {
					abort(err)
				}
			}
		})
	}

	workers.Wait()
}

// startBusyLoops occupies n processors until stop is called. The loops are goroutines, so they cannot outlive a killed
// search.
func startBusyLoops(n int) (stop func()) {
	before := runtime.GOMAXPROCS(n + 1)
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	for range n {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}

	return func() {
		cancel()
		loops.Wait()
		runtime.GOMAXPROCS(before)
	}
}

var (
	failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\S+)`)
	lastLine   = regexp.MustCompile(`(?m)PASS$`)
)

// runSuite runs a suite once, and notes the result. A test that fails is no error.
func (s *search) runSuite(ctx context.Context, testSuite *suite, load cpuLoad) error {
	if err := testSuite.compile(ctx, s.binaryDir); err != nil {
		return err
	}

	seed := rand.Int32()
	cmd := exec.CommandContext(ctx, testSuite.program, "-test.short", "-test.paniconexit0",
		"-test.run="+testSuite.runPattern(),
		fmt.Sprint("-test.shuffle=", seed), fmt.Sprint("-test.timeout=", suiteTimeout))

	// Only verbose output tells a test that has passed from one that was skipped.
	checksSelection := testSuite.chosen && !testSuite.hasRun
	cmd.Args = append(cmd.Args, fmt.Sprint("-test.v=", checksSelection))
	cmd.Dir = testSuite.dir

	// A test that starts make must not inherit the selection.
	cmd.Env = append(cmd.Environ(), fmt.Sprint("GOMAXPROCS=", load.threads), "ONLY=", "TESTFLAGS=", "MAKEFLAGS=")
	cmd.WaitDelay = time.Minute // a process that a test has left behind keeps the output open

	output, err := cmd.CombinedOutput()
	switch {
	case ctx.Err() != nil:
		return nil // the test was killed, which says nothing about it
	case cmd.ProcessState == nil:
		return fmt.Errorf("%v has not run: %w", testSuite, err)
	case err == nil && !lastLine.Match(output):
		err = errors.New("it has exited before its tests have ended")
	case checksSelection && err == nil && !testSuite.hasPassedIn(output):
		return fmt.Errorf("ONLY: %v selects no test that runs in \"make test\"", testSuite)
	}

	testSuite.hasRun = true

	var failed, selection []string
	for _, match := range failedTest.FindAllSubmatch(output, -1) {
		failed = append(failed, string(match[1]))
		selection = append(selection, testSuite.dir+":"+string(match[1]))
	}

	if len(failed) == 0 && err != nil { // a time-out, or a panic in another goroutine
		failed = []string{fmt.Sprintf("the whole package (%v)", err)}
		selection = []string{testSuite.String()}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.runs++
	if len(failed) > 0 {
		// The command runs the whole suite, because the cause may be a test that came before.
		failure := fmt.Sprintf(
			"FAIL %s: %s, with seed %d, %v\n  GOMAXPROCS=%d make test ONLY=%v TESTFLAGS=-shuffle=%d\n",
			testSuite.dir, strings.Join(failed, ", "), seed, load, load.threads, testSuite, seed)
		// One more run seldom shows what has failed by chance.
		failure += fmt.Sprintf("  if that passes: make flaky ONLY='%s' FLAKY='-time 5m'\n",
			strings.Join(selection, " "))
		s.failures = append(s.failures, failure)
		fmt.Fprintf(s.out, "%s%s", output, failure)
	}

	return nil
}
