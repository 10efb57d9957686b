package compat

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

var (
	// harness matches apidiff's lines about packages that are outside the promise.
	harness = regexp.MustCompile(`^- (\.|package ` + module + `)/(e2e|bench)\b`)
	changed = regexp.MustCompile(`: changed from (.*) to (.*)`)
)

// moved reports whether a line of apidiff is about a type that is now in another package of this module.
func moved(line string) bool {
	m := changed.FindStringSubmatch(line)
	return m != nil && (m[1] == m[2] || strings.Contains(m[2], module))
}

// TestAPIDiff runs apidiff. It reports a type that moved behind an alias as changed, so TestEveryNameCompiles judges
// those.
func TestAPIDiff(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	apidiff, now := tool(t, "apidiff"), filepath.Join(t.TempDir(), "api")
	output(t, root(t), apidiff, "-m", "-w", now, module)
	eachRelease(t, func(t *testing.T, r release) {
		released := filepath.Join(t.TempDir(), "api")
		output(t, r.source(t), apidiff, "-m", "-w", released, module)
		accepted := lines(read(t, r.sample("apidiff.txt")))
		for _, line := range lines(output(t, "", apidiff, "-m", "-incompatible", released, now)) {
			if !harness.MatchString(line) && !moved(line) && !slices.Contains(accepted, line) {
				t.Error(line)
			}
		}
	})
}

// TestEveryNameCompiles compiles a generated program that uses each exported name of a release with its type.
func TestEveryNameCompiles(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, r release) {
		program := usageProgram(publicPackages(t, r.source(t)))
		for _, source := range []string{r.source(t), root(t)} {
			output(t, otherModule(t, source, program), "go", "build", "-gcflags=-e", ".")
		}
	})
}

// TestPrograms runs the program that was written for a release. It prints the same with the checkout.
func TestPrograms(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, r release) {
		program := read(t, r.sample("program/main.go"))
		want := output(t, otherModule(t, r.source(t), program), "go", "run", ".")
		if got := output(t, otherModule(t, root(t), program), "go", "run", "."); got != want || want == "" {
			t.Errorf("the release prints:\n%s\nthe checkout prints:\n%s", want, got)
		}
	})
}

// TestEmbedWithTLS runs the proxy in another module, with TLS on both sides.
func TestEmbedWithTLS(t *testing.T) {
	t.Parallel()
	testenv.Track(t)
	dir := otherModule(t, root(t), read(t, "embedded/main.go"))
	writeCredentials(t, dir)
	if got := output(t, dir, "go", "run", ".", strconv.Itoa(testkit.Ports(t, 1))); got != "produced offset 0\n" {
		t.Error(got)
	}
}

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

// otherModule returns the directory of a new module with one file, which imports ackproxy from source.
func otherModule(t *testing.T, source, program string) string {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "main.go"), program)
	output(t, dir, "go", "mod", "init", "example.com/user")
	// A workspace finds the packages of source in the build cache. With a replace directive, Go would compile them again.
	output(t, dir, "go", "work", "init", ".", source)
	return dir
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
