// Command flaky looks for tests that fail by chance. It runs the tests of "make test" again and again, in a shuffled
// order, with few and many threads, alone and beside busy loops.
//
//	flaky [-time 30m] [-jobs 2] [-busy 2] PACKAGE...
//
// It leaves out the packages that start neither goroutines nor processes. $ONLY replaces the packages, as in
// ONLY='proxy:TestOrder policy/dlq'.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	s := &search{out: os.Stdout}
	flag.DurationVar(&s.length, "time", 30*time.Minute, "no run of a package begins after this time")
	flag.IntVar(&s.rounds, "rounds", 0, "end after this many runs of each package; 0 is no limit")
	flag.IntVar(&s.jobs, "jobs", 2, "packages that run at once")
	flag.IntVar(&s.busy, "busy", runtime.NumCPU(), "busy loops in half of the rounds")
	flag.Parse()
	if s.jobs < 1 || s.busy < 0 || s.rounds < 0 {
		log.Fatal("-jobs must be at least 1, and -busy and -rounds at least 0")
	}

	if flags := os.Getenv("TESTFLAGS"); flags != "" && flags != "-count=1" { // no run comes from the cache anyway
		log.Fatal("flaky takes no TESTFLAGS: FLAKY=-h lists its options, and make test or make test-race repeats a test with -count")
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, flag.Args(), os.Getenv("ONLY"))
	stop()
	if err != nil {
		log.Fatal(err)
	}
}
