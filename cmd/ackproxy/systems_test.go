package main

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Releases have programs for macOS and Windows, but building one takes minutes. So this test checks the types of each
// package that has other files there, against the compiled packages of this system. That finds files which a change has
// left behind.
func TestFilesForOtherSystems(t *testing.T) {
	t.Parallel()
	list, err := exec.Command("go", "list", "-buildvcs=false", "-export", "-deps", "-f",
		"{{.ImportPath}}\t{{.Export}}\t{{.Dir}}", ".").Output()
	if err != nil {
		t.Fatal(err)
	}

	compiled := map[string]string{}
	var ours []string
	for line := range strings.Lines(string(list)) {
		fields := strings.Split(strings.TrimSpace(line), "\t")
		compiled[fields[0]] = fields[1]
		if strings.HasPrefix(fields[0], "github.com/ackproxy/") {
			ours = append(ours, fields[2])
		}
	}

	files := token.NewFileSet()
	imports := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})
	checked := 0

	for _, system := range []string{"darwin", "windows"} {
		for _, dir := range ours {
			names := filesFor(t, system, dir)
			if slices.Equal(names, filesFor(t, "linux", dir)) {
				continue
			}

			checked++
			var parsed []*ast.File
			for _, name := range names {
				file, err := parser.ParseFile(files, filepath.Join(dir, name), nil, 0)
				if err != nil {
					t.Fatal(err)
				}
				parsed = append(parsed, file)
			}

			checker := types.Config{Importer: imports, Error: func(err error) {
				t.Errorf("type-checking for %s: %v", system, err)
			}}
			_, _ = checker.Check(dir, files, parsed, nil) // Error has reported each mistake
		}
	}

	if checked == 0 {
		t.Error("no package was checked")
	}
}

func filesFor(t *testing.T, system, dir string) []string {
	t.Helper()
	context := build.Default
	context.GOOS = system
	p, err := context.ImportDir(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	return p.GoFiles
}
