package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/setup"
)

func TestPermissionsPage(t *testing.T) {
	t.Parallel()
	const page, end = "docs/reference/permissions.md", "\n<!-- end -->"
	text := readFromRoot(t, page)
	for begin, generated := range map[string]string{
		"<!-- make docs -->\n":            setup.RoleTables(),
		"<!-- make docs: KafkaUser -->\n": setup.KafkaUserExamples(),
	} {
		before, rest, _ := strings.Cut(text, begin)
		_, after, _ := strings.Cut(rest, end)
		text = before + begin + generated + end + after
	}
	compareDocument(t, "../../"+page, text)
}
