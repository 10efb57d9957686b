package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCacheNoticesBrokenProgram breaks a package that a test does not import, but compiles into a program.
func TestCacheNoticesBrokenProgram(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	source, err := os.ReadFile("testenv.go")
	if err != nil {
		t.Fatal(err)
	}

	write("go.mod", "module m\ngo 1.26\n")
	write("main.go", `package main; import "m/internal/lib"; func main() { lib.Run() }`)
	write("internal/lib/lib.go", `package lib; func Run() {}`)
	write("testenv/testenv.go", string(source))
	write("testenv/run_test.go", `package testenv; import "testing"
		func TestRun(t *testing.T) { if err := Go(t, "run", "m").Run(); err != nil { t.Fatal(err) } }`)
	expect := func(want string) {
		t.Helper()
		if out, _ := Go(t, "test", "-C", root, "./testenv").CombinedOutput(); !strings.Contains(string(out), want) {
			t.Fatalf("want %q, got:\n%s", want, out)
		}
	}

	expect("ok")
	expect("(cached)")
	write("internal/lib/lib.go", `package lib; func Run() { panic("broken") }`)
	expect("--- FAIL: TestRun")
}

func TestOnlyOneMakesARunQuick(t *testing.T) {
	for value, want := range map[string]bool{"1": true, "": false, "0": false, "no": false} {
		t.Setenv("QUICK", value)
		if got := Quick(); got != want {
			t.Errorf("QUICK=%s: Quick() = %v, want %v", value, got, want)
		}
	}
}
