package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

const commandsIntro = `# Commands

Every command, its flags and its exit statuses. This page is generated from the program: run ` + "`make docs`" + ` to update it.

All commands follow the same rules:

- ` + "`-h`" + ` shows the help, with examples.
- Results go to standard output, everything else to standard error.
- ` + "`-o json`" + ` prints one JSON object a line, for scripts.
- Exit status 0 means yes or done, 1 means no or failed, and 2 means that the command line or the configuration is wrong.
`

// TestCommandsPage compares docs/reference/commands.md with the program. Each command must list its exit statuses.
func TestCommandsPage(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString(commandsIntro)
	root := newRootCmd()
	for _, g := range root.Groups() {
		fmt.Fprintf(&b, "\n%s\n\n| command | what it does |\n|---|---|\n", g.Title)
		for _, c := range root.Commands() {
			if c.GroupID != g.ID {
				continue
			}
			for _, c := range append([]*cobra.Command{c}, c.Commands()...) {
				anchor := strings.ReplaceAll(c.CommandPath(), " ", "-")
				fmt.Fprintf(&b, "| [`%s`](#%s) | %s |\n", c.CommandPath(), anchor, c.Short)
			}
		}
	}
	for _, g := range root.Groups() {
		for _, c := range root.Commands() {
			if c.GroupID == g.ID {
				writeCommand(t, &b, c)
			}
		}
	}
	compareDocument(t, "../../docs/reference/commands.md", b.String())
}

func writeCommand(t *testing.T, b *strings.Builder, c *cobra.Command) {
	t.Helper()
	about := cmp.Or(c.Long, c.Short+".")
	if !c.HasSubCommands() && c.Name() != "version" && c.Name() != "help" && !strings.Contains(about, "\nExit status:\n") {
		t.Errorf("%s: the help names no exit statuses", c.CommandPath())
	}
	about, environment, _ := strings.Cut(about, "\n\n"+cli.EnvironmentTitle+"\n")
	first, rest, _ := strings.Cut(about, "\n\n")
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n```sh\n%s\n```\n", c.CommandPath(), markdown(first), strings.ReplaceAll(strings.TrimPrefix(c.Example, "  "), "\n  ", "\n"))
	if rest != "" {
		fmt.Fprintf(b, "\n%s\n", markdown(rest))
	}
	if !c.HasSubCommands() {
		fmt.Fprintf(b, "\nUsage: `%s`\n", c.UseLine())
		writeFlags(b, c.LocalFlags())
	}
	if environment != "" {
		fmt.Fprintf(b, "\n%s\n\n%s\n", cli.EnvironmentTitle, markdown(strings.TrimRight(environment, "\n")))
	}
	for _, sub := range c.Commands() {
		writeCommand(t, b, sub)
	}
}

func writeFlags(b *strings.Builder, flags *pflag.FlagSet) {
	var rows strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		standard := ""
		if i := strings.LastIndex(usage, " (default "); i >= 0 {
			usage, standard = usage[:i], strings.TrimSuffix(usage[i+len(" (default "):], ")")
		} else if f.DefValue != "" && f.DefValue != "0" && f.DefValue != "0s" && f.DefValue != "false" && f.DefValue != "[]" {
			standard = f.DefValue
		}
		cell := strings.NewReplacer("|", `\|`, "*", `\*`)
		fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", strings.ReplaceAll(name, "|", `\|`), cell.Replace(standard), cell.Replace(usage))
	})
	if rows.Len() > 0 {
		b.WriteString("\n| flag | default | what it does |\n|---|---|---|\n" + rows.String())
	}
}

// code matches parts of a help text that the page shows as code: flags, placeholders, file names, labels and settings.
var code = regexp.MustCompile(`(^|[\s(])(--?[a-z][\w-]*(?:=\w+| [A-Z]+\b| \w+=\w+| json| kafka:TOPIC| \d[\d-]*[a-z]?\b)?|TZ=UTC|\{\w+\}|[A-Z]+_[A-Z_]+|ackproxy\.io/[\w-]+(?:: "\w+")?|[a-z]+\.[a-z_.]*[a-z](?:=\w+)?)`)

// quoted matches a command or a setting in quotes.
var quoted = regexp.MustCompile(`"((?:ackproxy|chaos|dlq|everything)[ :][^"]*)"`)

// markdown converts a help text to Markdown. Indented lines become code blocks.
func markdown(text string) string {
	var b strings.Builder
	inBlock := false
	for line := range strings.SplitSeq(text, "\n") {
		if block := strings.HasPrefix(line, "  "); block != inBlock {
			if block {
				b.WriteString("\n```text\n")
			} else {
				b.WriteString("```\n")
			}
			inBlock = block
		}
		if inBlock {
			b.WriteString(strings.TrimRight(line[2:], " ") + "\n")
			continue
		}
		for i, part := range strings.Split(quoted.ReplaceAllString(line, "`$1`"), "`") {
			if i%2 == 0 {
				b.WriteString(code.ReplaceAllString(part, "$1`$2`"))
			} else {
				b.WriteString("`" + part + "`")
			}
		}
		b.WriteByte('\n')
	}
	if inBlock {
		b.WriteString("```\n")
	}
	return strings.ReplaceAll(strings.TrimSpace(b.String()), "\n\n\n", "\n\n")
}
