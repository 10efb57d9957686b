package main

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// inModule runs tests of a module in which each package fails in another way, and returns the output.
func inModule(t *testing.T, only string, flags ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"c/c.go": {Data: []byte("package c; func F() { F() }")},
		"go.mod": {Data: []byte("module github.com/ackproxy/ackproxy\ngo 1.26\n")},
		"a/a_test.go": {Data: []byte(`package a; import ("os"; "testing")
			func TestPass(t *testing.T) { t.Log("noise") }
			func TestSkip(t *testing.T) { t.Skip("` + testenv.SkipPrefix + `Kafka") }
			func TestHollow(t *testing.T) { t.Run("case", func(t *testing.T) { t.Skip("` +
			testenv.SkipPrefix + `Java") }) }
			func TestCases(t *testing.T) { t.Run("good", func(*testing.T) {}); t.Run("left", func(t *testing.T) { t.Skip("not today") }) }
			func TestFail(t *testing.T) { t.Run("case", func(t *testing.T) { t.Error("wrong value") }) }
			func TestExit(t *testing.T) { t.Log("last words"); os.Exit(3) }`)},
		"b/b_test.go": {Data: []byte("package b; var _ = nowhere")},
		"e/e_test.go": {Data: []byte(`package e; import "testing"; func TestMain(*testing.M) {}`)},
		"f/f_test.go": {Data: []byte(`package f; import ("syscall"; "testing")
			var dirty bool
			func TestVictim(t *testing.T) { if dirty { t.Fail() } }
			func TestPolluter(*testing.T) { dirty = true }
			func TestLeaves(*testing.T) { syscall.Exit(0) }`)},
		"g/g_test.go": {Data: []byte(`package g; import ("syscall"; "testing")
			func TestLeaves(t *testing.T) {
				ended := make(chan bool)
				t.Run("first", func(t *testing.T) { t.Parallel(); t.Cleanup(func() { close(ended) }) })
				t.Run("second", func(t *testing.T) { t.Parallel(); <-ended; syscall.Exit(0) })
			}`)},
		"d/d_test.go": {Data: []byte(`package d; import ("os"; "testing")
			func TestMain(m *testing.M) { m.Run(); os.Exit(0) }
			var runs int
			func TestSecondRun(t *testing.T) { if runs++; runs == 2 { t.Fail() } }
			func TestPanic(t *testing.T) { panic("early") }
			func TestLater(t *testing.T) {}`)},
	}); err != nil {
		t.Fatal(err)
	}

	t.Chdir(dir)
	t.Setenv("TESTFLAGS", strings.Join(flags, " "))
	clearVariables(t)
	var out strings.Builder
	r := newReport(&out, "test")
	err := runTests(r, append([]string{"-vet=off", "./a", "./b", "./c"}, flags...), only)
	r.printSummary()
	return out.String(), err
}

// clearVariables removes those that the run of this test has.
func clearVariables(t *testing.T) {
	for _, variable := range testEnvAssignments() {
		name, _, _ := strings.Cut(variable, "=")
		t.Setenv(name, "")
	}
}

func wantTexts(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
}

func TestReportsEveryFailure(t *testing.T) {
	out, err := inModule(t, "")
	if err == nil || strings.Contains(out, "noise") {
		t.Errorf("got error %v, want a failure without the output of passing tests:\n%s", err, out)
	}
	wantTexts(t, out, "wrong value", "last words", "undefined: nowhere", "Kafka (1)", "s a:TestPass\n",
		"2 passed, 3 failed")
	wantTexts(t, out, "a:TestCases/left", "not today")
	if !strings.HasSuffix(out, "\n  make test ONLY='a b'\n") { // a has ended early
		t.Errorf("the output does not end with the command that repeats the failures:\n%s", out)
	}
}

func TestLogLinesLeaveRoomForTheError(t *testing.T) {
	r := newReport(io.Discard, "test")
	r.saveFailureExcerpt(event{Test: "TestFail"},
		strings.Repeat("    a_test.go:5: noise\n", 20)+"    a_test.go:9: wrong value\n")
	wantTexts(t, strings.Join(r.messages, "\n"), "TestFail: a_test.go:9: wrong value")
}

func TestRepeatsOnlyWhatIsNamed(t *testing.T) {
	out, err := inModule(t, "a:TestFail b")
	if err == nil {
		t.Error("a failing selection returned no error")
	}
	wantTexts(t, out, "0 passed, 2 failed", "ONLY='a:TestFail b'")

	out, err = inModule(t, "a:TestPass")
	if err != nil || !strings.HasSuffix(out, "test: 1 passed, 0 failed\n") {
		t.Errorf("got error %v, want 1 passed and 0 failed:\n%s", err, out)
	}
}

func TestNameOfNoTestFails(t *testing.T) {
	out, err := inModule(t, "a:TestPass a:TestTypo")
	if err == nil {
		t.Error("an unknown test name returned no error")
	}
	wantTexts(t, out, "a:TestTypo has not run")
}

func TestSelectionThatChecksNothingFails(t *testing.T) {
	for only, want := range map[string]string{
		"a:TestSkip":       "make test-race ONLY='a:TestSkip'",
		"a:TestHollow":     "a:TestHollow was left out",
		"a:TestCases/left": "a:TestCases/left has skipped itself",
		"a:TestCases/typo": "a:TestCases/typo has not run",
		" ":                "no test has run",
		"TestPass":         "TestPass is no directory",
		"a/a_test.go":      "a/a_test.go is no directory",
		"e":                "its TestMain must call m.Run",
		"c":                "c has not run",
	} {
		out, err := inModule(t, only)
		if err == nil {
			t.Errorf("%s: no error", only)
		}
		wantTexts(t, out, want)
	}
}

func TestSelectsSubtests(t *testing.T) {
	out, err := inModule(t, "./a/:TestCases/good "+modulePrefix+"a:TestPass")
	if err != nil {
		t.Error(err)
	}
	wantTexts(t, out, "2 passed, 0 failed")
}

// Neither a later pass nor the exit status of TestMain hides a failure, and its repetition has the same flags.
func TestFailureByChance(t *testing.T) {
	out, err := inModule(t, "d:TestSecondRun", "-count=3")
	if err == nil {
		t.Error("a failure in a repeated run returned no error")
	}
	wantTexts(t, out, "2 passed, 1 failed", "make test ONLY='d:TestSecondRun' TESTFLAGS='-count=3'\n")
}

func TestRepeatsWhatAPanicHasPrevented(t *testing.T) {
	for _, only := range []string{"d", "d:TestLater d:TestPanic"} {
		out, _ := inModule(t, only)
		wantTexts(t, out, "make test ONLY='"+only+"'\n")
	}
}

func TestFlagsOfTheCaller(t *testing.T) {
	out, _ := inModule(t, "a:TestPass", "-v")
	wantTexts(t, out, "noise")
	out, _ = inModule(t, "a:TestPass", "-cuont=2")
	wantTexts(t, out, "not defined: -cuont")
}

func TestRepeatsTheSameOrder(t *testing.T) {
	out, _ := inModule(t, "a:TestFail a:TestPass", "-shuffle=on")
	_, rest, _ := strings.Cut(out, "-test.shuffle ")
	seed, _, _ := strings.Cut(rest, "\n")
	wantTexts(t, out, "ONLY='a:TestFail a:TestPass' TESTFLAGS='-shuffle="+seed+"'")
}

func TestCountsEachRunThatFails(t *testing.T) {
	out, _ := inModule(t, "a:TestFail a:TestPass", "-count=3")
	wantTexts(t, out, "3 passed, 3 failed")
}

func TestNamesTheVariablesOfTheRun(t *testing.T) {
	clearVariables(t)
	for name, value := range map[string]string{
		"TESTFLAGS":  "",
		"GOMAXPROCS": "1",
		"QUICK":      "1",
		"E2E_DIRECT": "1",
		"E2E_CACHE":  "cache",
	} {
		t.Setenv(name, value)
	}

	var out strings.Builder
	r := newReport(&out, "test")
	r.handleFailure(event{Package: "a", Test: "TestFail"})
	r.printSummary()
	const set = "E2E_DIRECT='1' GOMAXPROCS='1' QUICK='1'\n"
	wantTexts(t, out.String(), "1 failed, with "+set, "make test ONLY='a:TestFail' "+set)
}

func TestExitWithZeroFails(t *testing.T) {
	for pkg, counts := range map[string]string{"f": "2 passed, 1 failed", "g": "0 passed, 1 failed"} {
		out, err := inModule(t, pkg, "-parallel=2")
		if err == nil {
			t.Errorf("%s: no error", pkg)
		}
		wantTexts(t, out, pkg+" has exited before its tests have ended", counts, "make test ONLY='"+pkg+"' ")
	}
}

func TestCoverageOfAPackageWithoutTests(t *testing.T) {
	out, _ := inModule(t, "c", "-cover")
	wantTexts(t, out, "coverage: 0.0%", "0 passed, 0 failed")
}

// With -count, a test also runs after the later ones.
func TestRepeatsTheTestThatLeavesState(t *testing.T) {
	out, _ := inModule(t, "f:TestVictim f:TestPolluter", "-count", "2")
	wantTexts(t, out, "make test ONLY='f:TestPolluter f:TestVictim' TESTFLAGS='-count 2'\n")
}

func TestFilterInGOFLAGSFails(t *testing.T) {
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -run=TestPass")
	out, err := inModule(t, "a")
	if err == nil {
		t.Error("a filter in GOFLAGS returned no error")
	}
	wantTexts(t, out, "GOFLAGS has -run=TestPass")
}
