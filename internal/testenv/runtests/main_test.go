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
		"go.mod": {Data: []byte("module github.com/ackproxy/ackproxy\ngo 1.26\n")},
		"a/a_test.go": {Data: []byte(`package a; import ("os"; "testing")
			func TestPass(t *testing.T) { t.Log("noise") }
			func TestSkip(t *testing.T) { t.Skip("` + testenv.SkipPrefix + `Kafka") }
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
	wantTexts(t, out, "wrong value", "last words", "undefined: nowhere", "Kafka (1)", "s a:TestPass\n", "1 passed, 3 failed")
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
