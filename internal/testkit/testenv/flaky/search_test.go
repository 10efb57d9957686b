package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// searchModule searches a module with a package for each case, and returns the output.
func searchModule(t *testing.T, s *search, only string, packages ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module example.com/m\ngo 1.26\n")},
		"threads/a_test.go": {Data: []byte(`package a; import ("runtime"; "testing")
			func TestGood(t *testing.T) { go func() {}() }
			func TestSkips(t *testing.T) { t.Skip() }
			func TestHollow(t *testing.T) { t.Run("case", TestSkips) }
			func TestCases(t *testing.T) { t.Run("left", TestSkips); t.Run("good", TestGood) }
			func TestThreads(t *testing.T) { if runtime.GOMAXPROCS(0) == 1 { t.Error("one thread") } }`)},
		"plain/a_test.go": {Data: []byte(`package a; import "testing"; func TestPlain(t *testing.T) { t.Fail() }`)},
		"panics/a_test.go": {
			Data: []byte(`package a; import "testing"; func TestPanic(*testing.T) { go panic("early"); select {} }`),
		},
		"exits/a_test.go": {
			Data: []byte(`package a; import "testing"; func TestMain(*testing.M) {}; func TestA(*testing.T) {}`),
		},
		"slow/a_test.go": {
			Data: []byte(`package a; import ("testing"; "time"); func TestSlow(*testing.T) { time.Sleep(time.Second) }`),
		},
		"leaves/a_test.go": {
			Data: []byte(`package a; import ("syscall"; "testing"); func TestA(*testing.T) {}; func TestB(*testing.T) { syscall.Exit(0) }`),
		},
		"none/a.go":        {Data: []byte("package a")},
		"broken/a_test.go": {Data: []byte("package a; var _ = nowhere")},
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Chdir(dir)
	var out strings.Builder
	s.out = &out
	s.jobs = 1
	err = s.run(t.Context(), packages, only)
	return out.String(), err
}

func TestNamesWhatFails(t *testing.T) {
	out, err := searchModule(t, &search{
		length: 10 * testkit.Patience,
		rounds: 2,
		busy:   1,
	}, "", "./threads", "./plain", "./panics")
	if err == nil {
		t.Error("the search succeeds, want an error")
	}

	for _, want := range []string{
		`Round 1: 2 packages with GOMAXPROCS=8 and 0 busy loops`,
		`4 runs in \w+, of which 3 failed`,
		`one thread`,
		`FAIL panics: the whole package \(exit status 2\)`,
		`if that passes: make flaky ONLY='panics' `,
		`if that passes: make flaky ONLY='threads:TestThreads' `,
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}

	seeds := regexp.MustCompile(`-test.shuffle (\d+)\n(?:.*\n){3}FAIL threads: TestThreads, with seed (\d+), GOMAXPROCS=1 and 1 busy loops\n` +
		`  GOMAXPROCS=1 make test ONLY=threads TESTFLAGS=-shuffle=(\d+)\n`).FindStringSubmatch(out)
	if seeds == nil || seeds[1] != seeds[2] || seeds[1] != seeds[3] {
		t.Errorf("want TestThreads with the seed of its run, and the command that repeats it:\n%s", out)
	}
}

func TestResultOfSelection(t *testing.T) {
	for only, want := range map[string]string{
		"threads:TestGood":         "",
		"threads:TestMissing":      "selects no test",
		"threads:TestGood/missing": "selects no test",
		"threads:TestSkips":        "selects no test",
		"threads:TestHollow":       "selects no test",
		"threads:TestCases":        "",
		"threads:TestCases/good":   "",
		"exits":                    "tests have failed",
		"leaves":                   "tests have failed",
		"none":                     "none has no tests",
		"broken":                   "undefined: nowhere",
	} {
		out, err := searchModule(t, &search{length: 10 * testkit.Patience, rounds: 2}, only)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("ONLY=%s: the error is %v, want %q\n%s", only, err, want, out)
		}
	}
}

func TestEndsInTime(t *testing.T) {
	out, err := searchModule(t, &search{length: -time.Second}, "threads")
	if err == nil || !strings.Contains(err.Error(), "no test has run") {
		t.Errorf("the error is %v, want no run after the end of the time\n%s", err, out)
	}
}

func TestNamesWhatHasNotRun(t *testing.T) {
	out, err := searchModule(t, &search{length: time.Second}, "slow plain")
	// a busy machine may begin neither
	if err == nil || !strings.Contains(err.Error(), "[plain]") && !strings.Contains(err.Error(), "no test has run") {
		t.Errorf("the error is %v, want it to name the package for which no time was left\n%s", err, out)
	}
}

func TestOptionWithoutDash(t *testing.T) {
	_, err := searchModule(t, &search{length: time.Second}, "threads", "rounds", "1", "./threads")
	if err == nil || !strings.Contains(err.Error(), `"rounds" is neither`) {
		t.Errorf("the error is %v, want it to name the word", err)
	}
}
