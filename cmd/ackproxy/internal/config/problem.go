package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Values of Problem.File for settings that do not come from a file.
const (
	FromEnvironment = "environment"
	FromFlags       = "flags"
)

// Problem is one error, with its position and a hint.
type Problem struct {
	File    string `json:"file"`   // path of the file, FromEnvironment or FromFlags
	Line    int    `json:"line"`   // from 1; 0 if there is none
	Column  int    `json:"column"` // from 1; 0 if there is none
	Key     string `json:"key"`    // "listen.broker_ports.base", "ACKPROXY_LISTEN_MODE", "--listen"
	Problem string `json:"problem"`
	Hint    string `json:"hint"`
}

// String returns the problem on one line: file:line:column: key: problem (hint).
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d:%d", p.Line, p.Column)
	}
	if p.Key != "" {
		b.WriteString(": " + p.Key)
	}

	b.WriteString(": " + p.Problem)
	if p.Hint != "" {
		b.WriteString(" (" + p.Hint + ")")
	}
	return b.String()
}

// ProblemsIn returns the errors or the warnings of a file's text as problems.
func ProblemsIn(file string, found []*settings.Mistake) (all []Problem) {
	for _, m := range found {
		all = append(all, Problem{
			File:    file,
			Line:    m.Line,
			Column:  m.Column,
			Key:     m.Key,
			Problem: m.Problem,
			Hint:    m.Hint,
		})
	}
	return all
}

// Report has everything that Load found. Warnings do not prevent a start.
type Report struct {
	Problems []Problem
	Warnings []Problem
	Policies []string // position of each policy: "ackproxy.yaml:7:5: policies[0]"
}

// sort puts the report into the order of the file. Environment and flags come last.
func (r *Report) sort() {
	byPlace := func(a, b Problem) int {
		return cmp.Or(cmp.Compare(sourceSortOrder(a.File), sourceSortOrder(b.File)), cmp.Compare(a.Line, b.Line),
			cmp.Compare(a.Column, b.Column))
	}
	slices.SortStableFunc(r.Problems, byPlace)
	slices.SortStableFunc(r.Warnings, byPlace)
}

func sourceSortOrder(file string) int {
	switch file {
	case FromEnvironment:
		return 1
	case FromFlags:
		return 2
	}
	return 0
}

// origin is the source of a setting: a position in a file, a variable or a flag. The zero value means the default.
type origin struct {
	file         string
	line, column int
	key          string // name of the setting in its source; empty means its path
}

func (o origin) newProblem(path, problem, hint string) Problem {
	key := cmp.Or(o.key, path)
	return Problem{
		File:    cmp.Or(o.file, "defaults"),
		Line:    o.line,
		Column:  o.column,
		Key:     key,
		Problem: problem,
		Hint:    hint,
	}
}
