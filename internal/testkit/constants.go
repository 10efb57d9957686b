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

// Constants returns the values of the string constants of a type that a package declares. A test can so find one that a
// table lacks.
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
			values = append(values, stringConstantsInFile(file, typeName)...)
		}
	}

	if len(values) == 0 {
		t.Fatalf("%s has no constants of the type %s", dir, typeName)
	}
	return values
}

// stringConstantsInFile takes all strings of a block that names the type, because one without a type can be used as
// that type, too.
func stringConstantsInFile(file *ast.File, typeName string) (values []string) {
	for _, declaration := range file.Decls {
		block, isBlock := declaration.(*ast.GenDecl)
		if !isBlock || block.Tok != token.CONST {
			continue
		}

		var texts []string
		namesType := false
		for node := range ast.Preorder(block) {
			switch node := node.(type) {
			case *ast.Ident:
				namesType = namesType || node.Name == typeName
			case *ast.BasicLit:
				if text, err := strconv.Unquote(node.Value); err == nil {
					texts = append(texts, text)
				}
			}
		}

		if namesType {
			values = append(values, texts...)
		}
	}

	return values
}
