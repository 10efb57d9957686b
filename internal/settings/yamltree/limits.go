package yamltree

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// Limits for every file. Aliases need their own, because nested ones multiply the size of a tree.
const (
	MaxDepth       = 100 // lists and mappings inside each other
	MaxAliasValues = 100_000
	MaxAliasBytes  = 8 << 20
)

// Budget has the limits of one file, which may be parsed in several parts.
type Budget struct {
	values                  int // limit for each part
	aliasValues, aliasBytes int // used by all parts together
}

// NewBudget returns the budget for a file whose parts may have this many values each.
func NewBudget(values int) *Budget { return &Budget{values: values} }

func tooDeepError(line, column int) *Error {
	return &Error{
		Line:    line,
		Column:  column,
		Problem: fmt.Sprintf("values are nested more than %d levels deep", MaxDepth),
		Hint:    "nest less, and close each [ and {",
	}
}

func tooManyValuesError(line, limit int) *Error {
	return &Error{
		Line:    line,
		Column:  1,
		Problem: fmt.Sprintf("there are more than %d values", limit),
		Hint:    "write fewer",
	}
}

// checkEstimatedValueCount estimates the number of values by the characters that can introduce one. The library has no
// such limit, and needs about 200 bytes for each value.
func checkEstimatedValueCount(text []byte, limit int) error {
	count := 0
	open := 0
	for i, c := range text {
		switch c {
		case '[', '{':
			open++
			count++
		case ']', '}':
			open--
		case ',':
			count++
		case ':', '-', '?':
			if i+1 == len(text) || text[i+1] <= ' ' || text[i+1] >= utf8.RuneSelf {
				count++
			}
		}

		if count > limit && open > limit/4 {
			return tooDeepError(lineNumberAt(text, i), 1)
		} else if count > limit {
			return tooManyValuesError(lineNumberAt(text, i), limit)
		}
	}

	return nil
}

type checker struct {
	budget  *Budget
	notUTF8 bool
}

// checkTreeLimits walks a tree with its aliases resolved. alias is the outermost alias that leads to n, or nil.
func (c *checker) checkTreeLimits(n, alias *yaml.Node, depth int) error {
	if n.Kind == yaml.AliasNode {
		if alias == nil {
			alias = n
		} else if alias == n {
			return &Error{
				Line:    n.Line,
				Column:  n.Column,
				Problem: "the alias " + n.Value + " contains itself",
				Hint:    "write the value itself",
			}
		}
		n = n.Alias
	}

	if alias != nil {
		c.budget.aliasValues++
		c.budget.aliasBytes += len(n.Value)
		if c.budget.aliasValues > MaxAliasValues || c.budget.aliasBytes > MaxAliasBytes {
			problem := fmt.Sprintf("there are more than %d values or %d MiB behind aliases",
				MaxAliasValues, MaxAliasBytes>>20)
			return &Error{Line: alias.Line, Column: alias.Column, Problem: problem, Hint: "use fewer aliases"}
		}
	}

	switch {
	case depth >= MaxDepth && n.Kind != yaml.ScalarNode:
		return tooDeepError(n.Line, n.Column)
	case c.notUTF8 && strings.ContainsRune(n.Value, utf8.RuneError):
		return &Error{
			Line:    n.Line,
			Column:  n.Column,
			Problem: "the text is neither UTF-8 nor UTF-16",
			Hint:    "save the file as UTF-8",
		}
	}

	for _, child := range n.Content {
		if err := c.checkTreeLimits(child, alias, depth+1); err != nil {
			return err
		}
	}
	return nil
}
