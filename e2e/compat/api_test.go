package compat

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestTypesCanBeNamed looks for internal and unexported types without a public alias in exported declarations.
func TestTypesCanBeNamed(t *testing.T) {
	t.Parallel()
	testenv.Track(t)
	packages := publicPackages(t, root(t))
	names := publicNames(packages)
	need := func(where string, typ types.Type) {
		for _, hidden := range hiddenTypes(typ) {
			if !names[hidden] && !strings.HasPrefix(hidden.Pkg().Path(), module+"/plugins/pluginpb") { // a oneof is set with its exported cases
				t.Errorf("%s has the type %s, which another module cannot name: export an alias", where, hidden.Type())
			}
		}
	}
	for _, object := range exported(packages) {
		where := object.Pkg().Name() + "." + object.Name()
		if _, isType := object.(*types.TypeName); !isType {
			need(where, object.Type())
			continue
		}
		for _, member := range members(object.Type()) {
			if member.Name() != "Wiring" { // its type is internal so that only this module can fill it
				need(where+"."+member.Name(), member.Type())
			}
		}
	}
}

// publicPackages loads the packages that users can import.
func publicPackages(t *testing.T, source string) (all []*types.Package) {
	private := regexp.MustCompile(`/(internal|e2e|bench)(/|$)`)
	paths := lines(output(t, source, "go", "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./..."))
	paths = slices.DeleteFunc(paths, private.MatchString)
	files := map[string]string{}
	for _, line := range lines(output(t, source, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)) {
		path, file, _ := strings.Cut(line, " ")
		files[path] = file
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		p, err := loader.Import(path)
		check(t, err)
		all = append(all, p)
	}
	if len(all) == 0 {
		t.Fatal("no packages in ", source)
	}
	return all
}

// publicNames returns the types that have a public name, which may be an alias.
func publicNames(packages []*types.Package) map[*types.TypeName]bool {
	names := map[*types.TypeName]bool{}
	for _, object := range exported(packages) {
		_, isType := object.(*types.TypeName)
		if named, ok := types.Unalias(object.Type()).(*types.Named); ok && isType {
			names[named.Obj()] = true
		}
	}
	return names
}

func exported(packages []*types.Package) (all []types.Object) {
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if object := p.Scope().Lookup(name); object.Exported() {
				all = append(all, object)
			}
		}
	}
	return all
}

// members returns the exported fields and methods of a type.
func members(t types.Type) (all []types.Object) {
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			if field.Exported() {
				all = append(all, field)
			}
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			all = append(all, method.Obj())
		}
	}
	return all
}

// hiddenTypes returns the internal and unexported types that are needed to write t.
func hiddenTypes(t types.Type) (hidden []*types.TypeName) {
	isHidden := func(name *types.TypeName) bool {
		return name.Pkg() != nil && (!name.Exported() || strings.Contains(name.Pkg().Path()+"/", "/internal/"))
	}
	switch t := t.(type) {
	case *types.Alias:
		if isHidden(t.Obj()) {
			return hiddenTypes(t.Rhs())
		}
	case *types.Named:
		if isHidden(t.Obj()) {
			hidden = append(hidden, t.Obj())
		}
		for argument := range t.TypeArgs().Types() {
			hidden = append(hidden, hiddenTypes(argument)...)
		}
	case *types.Map:
		return append(hiddenTypes(t.Key()), hiddenTypes(t.Elem())...)
	case interface{ Elem() types.Type }:
		return hiddenTypes(t.Elem())
	case *types.Signature:
		return append(hiddenTypes(t.Params()), hiddenTypes(t.Results())...)
	case *types.Tuple:
		for v := range t.Variables() {
			hidden = append(hidden, hiddenTypes(v.Type())...)
		}
	case *types.Struct, *types.Interface:
		for _, member := range members(t) {
			hidden = append(hidden, hiddenTypes(member.Type())...)
		}
	}
	return hidden
}
