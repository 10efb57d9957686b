package testkit

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Constants returns the values of the string constants of a type that a package declares. A test can so find one that a table lacks.
func Constants(t testing.TB, dir, typeName string) (values []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if name := entry.Name(); strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			values = append(values, constantsOf(file, typeName)...)
		}
	}
	if len(values) == 0 {
		t.Fatalf("%s has no constants of the type %s", dir, typeName)
	}
	return values
}

func constantsOf(file *ast.File, typeName string) (values []string) {
	for node := range ast.Preorder(file) {
		spec, isSpec := node.(*ast.ValueSpec)
		if !isSpec || len(spec.Values) != 1 {
			continue
		}
		name, _ := spec.Type.(*ast.Ident)
		literal, _ := spec.Values[0].(*ast.BasicLit)
		if name != nil && name.Name == typeName && literal != nil {
			value, _ := strconv.Unquote(literal.Value)
			values = append(values, value)
		}
	}
	return values
}
