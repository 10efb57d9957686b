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

func tooDeep(line, column int) *Error {
	return &Error{line, column, fmt.Sprintf("values are nested more than %d levels deep", MaxDepth), "nest less, and close each [ and {"}
}

func tooMany(line, limit int) *Error {
	return &Error{line, 1, fmt.Sprintf("there are more than %d values", limit), "write fewer"}
}

// checkSeparators estimates the number of values by the characters that can introduce one. The library has no such
// limit, and needs about 200 bytes for each value.
func checkSeparators(text []byte, limit int) error {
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
			return tooDeep(lineAt(text, i), 1)
		} else if count > limit {
			return tooMany(lineAt(text, i), limit)
		}
	}
	return nil
}

type checker struct {
	budget  *Budget
	notUTF8 bool
}

// check walks a tree with its aliases resolved. alias is the outermost alias that leads to n, or nil.
func (c *checker) check(n, alias *yaml.Node, depth int) error {
	if n.Kind == yaml.AliasNode {
		if alias == nil {
			alias = n
		} else if alias == n {
			return &Error{n.Line, n.Column, "the alias " + n.Value + " contains itself", "write the value itself"}
		}
		n = n.Alias
	}
	if alias != nil {
		c.budget.aliasValues++
		c.budget.aliasBytes += len(n.Value)
		if c.budget.aliasValues > MaxAliasValues || c.budget.aliasBytes > MaxAliasBytes {
			problem := fmt.Sprintf("there are more than %d values or %d MiB behind aliases", MaxAliasValues, MaxAliasBytes>>20)
			return &Error{alias.Line, alias.Column, problem, "use fewer aliases"}
		}
	}
	switch {
	case depth >= MaxDepth && n.Kind != yaml.ScalarNode:
		return tooDeep(n.Line, n.Column)
	case c.notUTF8 && strings.ContainsRune(n.Value, utf8.RuneError):
		return &Error{n.Line, n.Column, "the text is neither UTF-8 nor UTF-16", "save the file as UTF-8"}
	}
	for _, child := range n.Content {
		if err := c.check(child, alias, depth+1); err != nil {
			return err
		}
	}
	return nil
}
