package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/setup"
)

func TestPermissionsPage(t *testing.T) {
	t.Parallel()
	const page, begin, end = "docs/reference/permissions.md", "<!-- make docs -->\n", "\n<!-- end -->"
	before, rest, _ := strings.Cut(readFromRoot(t, page), begin)
	_, after, _ := strings.Cut(rest, end)
	compareDocument(t, "../../"+page, before+begin+setup.RoleTables()+end+after)
}
