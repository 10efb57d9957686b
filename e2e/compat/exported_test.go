package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestExportedNames compares the exported Go names with their list. A released name stays for good, so each new one is a
// decision. That is why no flag updates the list.
func TestExportedNames(t *testing.T) {
	t.Parallel()
	testenv.Track(t)
	listed := set{}
	for _, name := range lines(read(t, "exported.txt")) {
		listed[name] = true
	}
	packages := publicPackages(t, root(t))
	now := exportedNames(packages)
	for _, p := range packages {
		addDeclaredNames(t, now, strings.TrimPrefix(p.Path(), module+"/"))
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if !listed[name] {
			t.Errorf("a new exported name: %s\nIf a user outside this module needs it, add it to e2e/compat/exported.txt, "+
				"and name that user in the commit. Otherwise unexport it, or move it under internal/.", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if !now[name] {
			t.Errorf("%s is gone. If a release has it, keep it in deprecated.go. Otherwise remove it from e2e/compat/exported.txt.", name)
		}
	}
}

// exportedNames returns what another module can name, such as policy/dlq.Config and policy/dlq.Config.Rules.
func exportedNames(packages []*types.Package) set {
	names := set{}
	for _, object := range exported(packages) {
		name := strings.TrimPrefix(object.Pkg().Path(), module+"/") + "." + object.Name()
		names[name] = true
		if _, isType := object.(*types.TypeName); !isType {
			addAnonymousFields(names, name, object.Type())
			continue
		}
		for _, member := range append(members(object.Type()), promotedMembers(object.Type())...) {
			names[name+"."+member.Name()] = true
			addAnonymousFields(names, name+"."+member.Name(), member.Type())
		}
	}
	return names
}

// addAnonymousFields adds the fields of a struct that has no name. TestTypesCanBeNamed finds types with hidden names.
func addAnonymousFields(names set, parent string, t types.Type) {
	switch t := t.(type) {
	case interface{ Elem() types.Type }:
		addAnonymousFields(names, parent, t.Elem())
	case *types.Struct:
		for _, field := range members(t) {
			names[parent+"."+field.Name()] = true
			addAnonymousFields(names, parent+"."+field.Name(), field.Type())
		}
	}
}

// addDeclaredNames reads the sources of a package, because the compiler has left out the files of other systems.
func addDeclaredNames(t *testing.T, names set, dir string) {
	paths, err := filepath.Glob(filepath.Join(root(t), dir, "*.go"))
	check(t, err)
	add := func(prefix string, name *ast.Ident) {
		if name.IsExported() {
			names[prefix+"."+name.Name] = true
		}
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		check(t, err)
		if strings.HasSuffix(path, "_test.go") || file.Name.Name == "main" {
			continue
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.File, *ast.GenDecl:
				return true
			case *ast.TypeSpec:
				add(dir, n.Name)
			case *ast.ValueSpec:
				for _, name := range n.Names {
					add(dir, name)
				}
			case *ast.FuncDecl:
				if n.Recv == nil {
					add(dir, n.Name)
					break
				}
				receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"), "[")
				if ast.IsExported(receiver) {
					add(dir+"."+receiver, n.Name)
				}
			}
			return false
		})
	}
}

// promotedMembers returns the exported members that a struct gets from unexported embedded types.
func promotedMembers(t types.Type) (all []types.Object) {
	s, isStruct := t.Underlying().(*types.Struct)
	if !isStruct {
		return nil
	}
	for field := range s.Fields() {
		if !field.Embedded() || field.Exported() {
			continue
		}
		embedded := field.Type()
		if pointer, ok := embedded.(*types.Pointer); ok {
			embedded = pointer.Elem()
		}
		all = slices.Concat(all, members(embedded), promotedMembers(embedded))
	}
	return all
}
