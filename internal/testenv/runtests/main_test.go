package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ackproxy/ackproxy/internal/testenv"
)

// inModule runs tests of a module in which each package fails in another way, and returns the output.
func inModule(t *testing.T, only string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"c/c.go": {Data: []byte("package c")},
		"go.mod": {Data: []byte("module github.com/ackproxy/ackproxy\ngo 1.26\n")},
		"a/a_test.go": {Data: []byte(`package a; import ("os"; "testing")
			func TestPass(t *testing.T) { t.Log("noise") }
			func TestSkip(t *testing.T) { t.Skip("` + testenv.SkipPrefix + `Kafka") }
			func TestHollow(t *testing.T) { t.Run("case", func(t *testing.T) { t.Skip("` + testenv.SkipPrefix + `Java") }) }
			func TestCases(t *testing.T) { t.Run("good", func(*testing.T) {}); t.Run("left", func(t *testing.T) { t.Skip() }) }
			func TestFail(t *testing.T) { t.Run("case", func(t *testing.T) { t.Error("wrong value") }) }
			func TestExit(t *testing.T) { t.Log("last words"); os.Exit(3) }`)},
		"b/b_test.go": {Data: []byte("package b; var _ = nowhere")},
	}); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	var out strings.Builder
	r := newReport(&out, "test")
	err := run(r, []string{"-vet=off", "./..."}, only)
	r.summarize()
	return out.String(), err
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
		t.Errorf("%v\n%s", err, out)
	}
	wantTexts(t, out, "wrong value", "last words", "undefined: nowhere", "Kafka (1)", "s a:TestPass\n", "2 passed, 3 failed")
	if !strings.HasSuffix(out, "\n  make test ONLY='a:TestExit a:TestFail b'\n") {
		t.Errorf("the output does not end with the command that repeats the failures:\n%s", out)
	}
}

func TestRepeatsOnlyWhatIsNamed(t *testing.T) {
	out, err := inModule(t, "a:TestFail b")
	if err == nil {
		t.Error("no error")
	}
	wantTexts(t, out, "0 passed, 2 failed", "ONLY='a:TestFail b'")

	out, err = inModule(t, "a:TestPass")
	if err != nil || !strings.HasSuffix(out, "test: 1 passed, 0 failed\n") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestNameOfNoTestFails(t *testing.T) {
	out, err := inModule(t, "a:TestPass a:TestTypo")
	if err == nil {
		t.Error("no error")
	}
	wantTexts(t, out, "a:TestTypo has not run")
}

func TestSelectionThatChecksNothingFails(t *testing.T) {
	for only, want := range map[string]string{
		"a:TestSkip":       "make test-race ONLY='a:TestSkip'",
		"a:TestHollow":     "a:TestHollow was left out",
		"a:TestCases/left": "a:TestCases/left was left out",
		"a:TestCases/typo": "a:TestCases/typo has not run",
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
	out, err := inModule(t, "./a/:TestCases/good a:TestPass")
	if err != nil {
		t.Error(err)
	}
	wantTexts(t, out, "2 passed, 0 failed")
}
