package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings"
)

const exampleIntro = `# The settings of ackproxy, with their defaults. Your own file needs only the settings that you change.
# This file is generated from the source: run "make docs" to update it.
# docs/reference/configuration.md also has the keys of sinks, plugins and the built-in policies.
#
# Check a file:  ackproxy validate -c FILE
# Environment variables override the file, and flags override both. The variable for listen.bootstrap is
# ACKPROXY_LISTEN_BOOTSTRAP. Durations have the units ms, s, m, h and d, sizes KiB, MiB and GiB.
# ${NAME} in an address, a path or a user name is replaced by that environment variable.
`

// exampleLists has the text for the lists of sections. Their defaults alone would not show how to write an entry.
var exampleLists = map[string]string{
	"policies": ` []
# - name: mine                    # a plugin: docs/policies.md
#   plugin: {path: /opt/mine, sha256: …}
#   config: {}
# - name: more                    # an additional audit log
#   builtin: audit
#   config: {sinks: [{type: file, path: /var/log/ackproxy/more.jsonl}]}
# - name: addresses               # broker addresses that depend on the client: docs/reference/endpoints.md
#   builtin: endpoints
#   config: {rules: [{match: {client: [10.8.0.0/16]}, advertise: "{id}.zone-a.example.com"}]}
# - name: letters                 # rejected records go to a dead-letter topic: docs/dead-letters.md
#   builtin: dlq
#   config: {create: {partitions: 1}}`,
	"audit.sinks": `
    - type: stdout
  # - {type: file, path: /var/log/ackproxy/audit.jsonl}
  # - {type: kafka, topic: ackproxy.audit}`,
}

// commentedSettings stand in comments. The first two follow a memory limit only if they are not set, and a written
// delivery limit would look like knowledge.
var commentedSettings = []string{"protocol.max_buffered", "protocol.keep_records", "audit.delivery_limit"}

// optionalSections has examples of the sections that stand in comments, because even an empty one has an effect.
var optionalSections = map[string]string{
	"kafka_client.tls":  "{ca: /etc/ackproxy/ca.crt}",
	"kafka_client.sasl": "{mechanism: SCRAM-SHA-512, username: ackproxy, password_file: /etc/ackproxy/password}",
}

func isInOptionalSection(k settings.Key) bool {
	parent := k.Name[:max(0, strings.LastIndexByte(k.Name, '.'))]
	return optionalSections[parent] != ""
}

// TestExamplePage compares config.example.yaml with the program.
func TestExamplePage(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString(exampleIntro)

	var previous []string
	for _, k := range settings.Keys(config.Config{}) {
		if strings.Contains(k.Name, "[]") || isInOptionalSection(k) {
			continue
		}

		path := strings.Split(k.Name, ".")
		depth := len(path) - 1
		open := 0
		for open < min(depth, len(previous)) && path[open] == previous[open] {
			open++
		}

		if open == 0 {
			b.WriteString("\n")
		}

		for ; open < depth; open++ {
			fmt.Fprintf(&b, "%s%s:\n", strings.Repeat("  ", open), path[open])
		}

		previous = path

		indent := strings.Repeat("  ", depth)
		b.WriteString(yamlComment(indent, exampleHelp(k)))
		if slices.Contains(commentedSettings, k.Name) || optionalSections[k.Name] != "" {
			indent += "# "
		}
		fmt.Fprintf(&b, "%s%s:%s\n", indent, path[depth], exampleValue(k))
	}

	compareDocument(t, "../../config.example.yaml", b.String())
}

// exampleHelp returns the help of a setting, and its choices unless the help names them all.
func exampleHelp(k settings.Key) string {
	choices := strings.Split(k.Values, ", ")
	unnamed := func(choice string) bool { return !strings.Contains(k.Help, choice) }
	if len(choices) > 1 && slices.ContainsFunc(choices, unnamed) {
		return k.Help + " (" + k.Values + ")"
	}
	return k.Help
}

// exampleValue returns what follows the colon of a key.
func exampleValue(k settings.Key) string {
	switch {
	case exampleLists[k.Name] != "":
		return exampleLists[k.Name]
	case optionalSections[k.Name] != "":
		return " " + optionalSections[k.Name]
	case k.List:
		return " [" + k.Default + "]"
	case !k.Plain:
		return " {}"
	}
	return " " + cmp.Or(k.Default, `""`)
}

// yamlComment wraps a text into comment lines.
func yamlComment(indent, text string) string {
	const width = 116
	var b strings.Builder
	line := indent + "#"
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) >= width {
			b.WriteString(line + "\n")
			line = indent + "#"
		}
		line += " " + word
	}
	return b.String() + line + "\n"
}
