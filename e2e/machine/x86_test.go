package machine

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

type checkedPackages map[string]*types.Package

func (c checkedPackages) Import(path string) (*types.Package, error) {
	if vendored := c["vendor/"+path]; c[path] == nil {
		return vendored, nil
	}
	return c[path], nil
}

// Checking the types takes seconds, while compiling for another processor takes minutes.
func TestTypesOn32Bits(t *testing.T) {
	t.Parallel()
	list := testenv.Go(t, "list", "-deps", "-json=ImportPath,Dir,GoFiles,Module", "github.com/ackproxy/ackproxy/cmd/ackproxy")
	list.Env = append(list.Environ(), "GOOS=linux", "GOARCH=386", "CGO_ENABLED=0")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	checked := checkedPackages{"unsafe": types.Unsafe}
	positions := token.NewFileSet()
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			Module          struct{ Main bool }
		}
		if err := packages.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		config := types.Config{Importer: checked, Sizes: types.SizesFor("gc", "386"), IgnoreFuncBodies: !p.Module.Main, Error: func(err error) {
			if p.Module.Main {
				t.Error(err)
			}
		}}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, positions, files, nil) // Error has got them all
	}
}
