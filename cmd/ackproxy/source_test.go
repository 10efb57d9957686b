package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const modulePath = "github.com/ackproxy/ackproxy/"

// source is the code of the program with its types.
type source struct {
	positions *token.FileSet
	files     []*ast.File
	info      types.Info
}

func TestSource(t *testing.T) {
	t.Parallel()
	s := loadSource(t)
	t.Run("each setting is read", s.testSettingsAreRead)
	t.Run("no context carries arguments", s.testContexts)
}

// checksOnly matches the functions that may look at a setting without giving it an effect.
var checksOnly = regexp.MustCompile(`^(?i:check|validate|warn)`)

// onlyChecked has the settings that need no more than a check.
var onlyChecked = []string{
	"chaos.Everything", "chaos.Force", "chaos.Rejected", // they say what a check allows
	"rules.Acknowledgements", "rules.Everything", // their help says that they have no effect
}

func (s *source) testSettingsAreRead(t *testing.T) {
	read := map[string]bool{}
	for _, file := range s.files {
		for _, declaration := range file.Decls {
			if f, isFunc := declaration.(*ast.FuncDecl); isFunc && !checksOnly.MatchString(f.Name.Name) {
				s.noteReads(f, read)
			}
		}
	}

	settings := 0
	for expression, typed := range s.info.Types {
		if _, isStruct := expression.(*ast.StructType); !isStruct {
			continue
		}

		fields := typed.Type.(*types.Struct)
		for i := range fields.NumFields() {
			tag := reflect.StructTag(fields.Tag(i))
			if tag.Get("yaml") == "" || tag.Get("help") == "" {
				continue
			}
			settings++
			if field := fields.Field(i); !read[s.keyOf(field)] &&
				!slices.Contains(onlyChecked, field.Pkg().Name()+"."+field.Name()) {
				t.Errorf("%s: nothing reads the setting %s, apart from checks. Give it to the part that it configures: "+
					"for the proxy, in proxyConfig of cmd/ackproxy/internal/app/app.go",
					s.positions.Position(field.Pos()), tag.Get("yaml"))
			}
		}
	}

	if settings < 100 {
		t.Errorf("%d settings were found, want more than 100", settings)
	}
}

// keyOf is the same for a field in its source and in the export data of its package.
func (s *source) keyOf(field types.Object) string {
	at := s.positions.Position(field.Pos())
	return fmt.Sprint(field.Pkg().Path(), filepath.Base(at.Filename), at.Line, field.Name())
}

func (s *source) noteReads(f *ast.FuncDecl, read map[string]bool) {
	assigned := map[ast.Expr]bool{}
	for node := range ast.Preorder(f) {
		switch node := node.(type) {
		case *ast.AssignStmt:
			for _, target := range node.Lhs {
				assigned[target] = true
			}
		case *ast.SelectorExpr:
			if field, isVar := s.info.Uses[node.Sel].(*types.Var); isVar && field.IsField() && !assigned[node] {
				read[s.keyOf(field)] = true
			}
		case *ast.CallExpr: // the conversion of a struct reads all its fields
			if !s.info.Types[node.Fun].IsType() {
				continue
			}
			from := s.info.TypeOf(node.Args[0])
			if pointer, isPointer := from.(*types.Pointer); isPointer {
				from = pointer.Elem()
			}
			if converted, isStruct := from.Underlying().(*types.Struct); isStruct {
				for field := range converted.Fields() {
					read[s.keyOf(field)] = true
				}
			}
		}
	}
}

func (s *source) testContexts(t *testing.T) {
	allowed := []string{
		"internal/kafka/kafkaclient/token_endpoint.go", // the library takes its HTTP client in that way
		// it traces a lookup through the dialers of its callers, as httptrace does
		"internal/kafka/failover/health.go",
	}

	for name, object := range s.info.Uses {
		if f, isFunc := object.(*types.Func); !isFunc || f.FullName() != "context.WithValue" {
			continue
		}
		at := s.positions.Position(name.Pos())
		if !slices.ContainsFunc(allowed, func(path string) bool {
			return strings.HasSuffix(filepath.ToSlash(at.Filename), path)
		}) {
			t.Errorf("%s hides a value in a context: make it a field or an argument. For a public package, see internal/wiring", at)
		}
	}
}

// listedPackage is a package as "go list" prints it.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

func loadSource(t *testing.T) *source {
	out, err := testenv.Go(t, "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", ".").Output()
	if err != nil {
		t.Fatal(err)
	}

	packages := map[string]listedPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages[p.ImportPath] = p
	}

	s := &source{
		positions: token.NewFileSet(),
		info:      types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}},
	}

	open := func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }
	checker := types.Config{Importer: importer.ForCompiler(s.positions, "gc", open)}
	for path, p := range packages {
		if !strings.HasPrefix(path, modulePath) {
			continue
		}

		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(s.positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}

		if _, err := checker.Check(path, s.positions, files, &s.info); err != nil {
			t.Fatal(err)
		}
		s.files = append(s.files, files...)
	}

	return s
}
