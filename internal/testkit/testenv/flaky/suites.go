package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// suite is a package with tests.
type suite struct {
	dir     string // relative to the module, as in $ONLY
	test    string // the only test to run; "" stands for all
	program string // the test binary, once it is compiled
	chosen  bool   // $ONLY names it
	hasRun  bool
}

// String returns the suite as a word of $ONLY.
func (s *suite) String() string { return strings.TrimSuffix(s.dir+":"+s.test, ":") }

// compile builds the test binary in a new directory below parent, unless it exists.
func (s *suite) compile(ctx context.Context, parent string) error {
	if s.program != "" {
		return nil
	}

	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return err
	}

	program := filepath.Join(dir, path.Base(s.dir)+".test")
	out, err := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-o", program, "./"+s.dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("compiling %s: %w\n%s", s.dir, err, out)
	}
	if _, err := os.Stat(program); err != nil {
		return fmt.Errorf("%s has no tests", s.dir)
	}

	s.program = program
	return nil
}

// runPattern returns the value of -test.run.
func (s *suite) runPattern() string {
	if s.test == "" {
		return ""
	}
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(s.test), "/", "$/^") + "$"
}

var testResult = regexp.MustCompile(`--- (PASS|SKIP): (\S+) `)

// hasPassedIn reports whether verbose output shows that its test has checked something, or without one, any test. Go
// lets a test pass whose subtests were all skipped, so only tests without subtests count.
func (s *suite) hasPassedIn(output []byte) bool {
	results := testResult.FindAllStringSubmatch(string(output), -1)
	return slices.ContainsFunc(results, func(result []string) bool {
		name := result[2] + "/"
		isChosen := s.test == "" || strings.HasPrefix(name, s.test+"/")
		isSubtest := func(other []string) bool { return strings.HasPrefix(other[2], name) }
		return result[1] == "PASS" && isChosen && !slices.ContainsFunc(results, isSubtest)
	})
}

// parseSelectedSuites returns a suite for each word of $ONLY.
func parseSelectedSuites(only string) (all []*suite) {
	for word := range strings.FieldsSeq(only) {
		dir, test, _ := strings.Cut(word, ":")
		all = append(all, &suite{dir: path.Clean(dir), test: test, chosen: true})
	}
	return all
}

// listedPackage is a package as "go list" describes it.
type listedPackage struct {
	Dir, ImportPath                    string
	Module                             struct{ Path string }
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports []string
}

// concurrentSuites returns the packages whose tests start goroutines or processes.
func concurrentSuites(ctx context.Context, packages []string) (all []*suite, err error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-json"}, packages...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}

	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("the output of go list: %w", err)
		}
		hasTests := len(p.TestGoFiles)+len(p.XTestGoFiles) > 0
		if hasTests && p.isConcurrent() {
			all = append(all, &suite{dir: strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")})
		}
	}

	return all, nil
}

// concurrentImport matches the packages that start goroutines or processes for their users.
var concurrentImport = regexp.MustCompile(`^os/exec$|/(httptest|kfake|kgo|testkit|clitest|policytest|gateway)$`)

func (p *listedPackage) isConcurrent() bool {
	if slices.ContainsFunc(slices.Concat(p.Imports, p.TestImports, p.XTestImports), concurrentImport.MatchString) {
		return true
	}
	return slices.ContainsFunc(slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles), func(name string) bool {
		return startsGoroutines(filepath.Join(p.Dir, name))
	})
}

// startsGoroutines reports whether a file has a go statement, or calls something like WaitGroup.Go or time.AfterFunc.
func startsGoroutines(name string) bool {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	if err != nil {
		return true // the compiler then says what is wrong
	}

	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if node.Sel.Name == "Go" || node.Sel.Name == "AfterFunc" {
				return true
			}
		}
	}

	return false
}
