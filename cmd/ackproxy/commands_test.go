package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const commandsIntro = `# Commands

Every command and its flags. This page is generated from the binary: run ` + "`make docs`" + ` to update it.

All commands follow the same rules:

- ` + "`-h`" + ` shows the full help of a command, with examples, details and its exit codes.
- Results go to standard output, everything else to standard error.
- ` + "`-o json`" + ` prints one JSON object per line, for scripts.
- Exit code 0 means yes or done, 1 means no or failed, and 2 means that the command line or the configuration is wrong.
`

// TestCommandsPage compares docs/reference/commands.md with the program. Each command must list its exit codes.
func TestCommandsPage(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString(commandsIntro)

	root := newRootCmd()
	var commands []*cobra.Command
	for _, g := range root.Groups() {
		var links []string
		for _, c := range root.Commands() {
			if c.GroupID == g.ID {
				links = append(links, fmt.Sprintf("[`%s`](#ackproxy-%[1]s)", c.Name()))
				commands = append(commands, c)
				commands = append(commands, c.Commands()...)
			}
		}
		fmt.Fprintf(&b, "\n%s %s\n", g.Title, strings.Join(links, ", "))
	}

	// A flag is common if several commands have it with the same default and meaning.
	uses := map[flagRow]int{}
	var common []flagRow
	for _, c := range commands {
		for _, row := range flagRows(c) {
			uses[row]++
			sameName := func(other flagRow) bool { return other.name == row.name }
			if uses[row] == 2 && !slices.ContainsFunc(common, sameName) {
				common = append(common, row)
			}
		}
	}

	b.WriteString("\n## Common flags\n\nEach command lists the common flags that it accepts.\n" + flagTable(common))
	for _, c := range commands {
		writeCommand(t, &b, c, common)
	}
	compareDocument(t, "../../docs/reference/commands.md", b.String())
}

func writeCommand(t *testing.T, b *strings.Builder, c *cobra.Command, common []flagRow) {
	t.Helper()
	fmt.Fprintf(b, "\n## %s\n\n%s.", c.CommandPath(), c.Short)
	if c.HasSubCommands() {
		b.WriteString("\n")
		return
	}
	if c.Name() != "version" && c.Name() != "help" && !strings.Contains(c.Long, "\nExit codes:\n") {
		t.Errorf("%s: the help names no exit codes", c.CommandPath())
	}

	fmt.Fprintf(b, " Usage: `%s`\n", c.UseLine())
	var own []flagRow
	var names []string
	for _, row := range flagRows(c) {
		if slices.Contains(common, row) {
			names = append(names, "`--"+row.name+"`")
		} else {
			own = append(own, row)
		}
	}

	if len(names) > 0 {
		fmt.Fprintf(b, "\n[Common flags](#common-flags): %s\n", strings.Join(names, ", "))
	}
	b.WriteString(flagTable(own))
}

// flagRow is the name of a flag and its row in a table.
type flagRow struct{ name, text string }

func flagTable(rows []flagRow) string {
	if len(rows) == 0 {
		return ""
	}
	table := "\n| flag | what it does |\n|---|---|\n"
	for _, row := range rows {
		table += row.text
	}
	return table
}

func flagRows(c *cobra.Command) []flagRow {
	var rows []flagRow
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}

		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}

		unset := slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue)
		if !unset && !strings.Contains(usage, " (default ") {
			usage += " (default " + f.DefValue + ")"
		}

		cell := strings.NewReplacer("|", `\|`, "*", `\*`)
		text := fmt.Sprintf("| `%s` | %s |\n", strings.ReplaceAll(name, "|", `\|`), cell.Replace(usage))
		rows = append(rows, flagRow{f.Name, text})
	})
	return rows
}
