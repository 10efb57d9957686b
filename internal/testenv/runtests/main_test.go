package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ackproxy/ackproxy/internal/testenv"
)

func TestReportsEveryFailure(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":      {Data: []byte("module m\ngo 1.26\n")},
		"b/b_test.go": {Data: []byte("package b; var _ = nowhere")},
		"a_test.go": {Data: []byte(`package a; import ("os"; "testing")
			func TestPass(t *testing.T) { t.Log("noise") }
			func TestSkip(t *testing.T) { t.Skip("` + testenv.SkipPrefix + `Kafka") }
			func TestFail(t *testing.T) { t.Error("wrong value") }
			func TestExit(t *testing.T) { t.Log("last words"); os.Exit(3) }`)},
	}); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := run(&out, []string{"test", "-C", dir, "-json", "./..."}); err == nil || strings.Contains(out.String(), "noise") {
		t.Errorf("%v\n%s", err, &out)
	}
	for _, want := range []string{"wrong value", "last words", "undefined: nowhere", "Kafka (1)", "FAILED: m TestFail", "FAILED: m/b"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
