package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestHelpHasPlainFlags(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		args := append(strings.Fields(cmd.CommandPath())[1:], "-h")
		help := clitest.InProcess(t, args...).Out
		if help == "" || strings.Contains(help, "[=") || strings.Contains(help, "(default false)") {
			t.Errorf("%q: want help with plain flags, got\n%s", args, help)
		}
		if strings.Contains(help, "ACKPROXY_LISTEN_BOOTSTRAP") != (cmd.Name() == "environment") {
			t.Errorf("%q: want the variables in the topic environment only", args)
		}
		for _, child := range cmd.Commands() {
			visit(child)
		}
	}

	visit(newRootCmd())
	if r := clitest.InProcess(t, "validate", "--online=false"); r.Status != 0 {
		t.Errorf("got %+v, want a flag to accept =false", r)
	}
}

func TestAFlagIsNoValue(t *testing.T) {
	for args, isRefused := range map[string]bool{
		"dlq redrive --topic dlq.a --afresh --dry-run": true,
		"pause payouts --note --dry-run":               true,
		"validate -c --online":                         true,
		"report --group --since=1h":                    true,
		"report --group=--since missing.jsonl":         false,
		"report --group --odd-name missing.jsonl":      false,
		"report --all --full missing.jsonl":            false,
	} {
		r := clitest.InProcess(t, strings.Fields(args)...)
		if (r.Status == 2 && strings.Contains(r.Err, "needs a value, but")) != isRefused {
			t.Errorf("%s: got %+v, want refused=%t", args, r, isRefused)
		}
	}
}

func TestGuessesGetAPointer(t *testing.T) {
	for args, want := range map[string]string{
		"rules list":                `"ackproxy status"`,
		"dlq replay --topic orders": `"ackproxy dlq redrive"`,
		"dlq list -c a.yaml":        `"ackproxy dlq inspect"`,
		"dlq delete":                `"ackproxy dlq purge"`,
		"dlq skip":                  `"ackproxy dlq discard"`,
		"unpause payouts":           `"ackproxy resume"`,
		"logs -f":                   `"ackproxy tail"`,
		"chaos stop":                `"ackproxy chaos off"`,
		"audit check":               `"ackproxy audit verify"`,
		"plugins test":              `"ackproxy plugins check"`,
		"reprot":                    `"ackproxy report"`,
		"reload":                    "automatically",
		"validate ackproxy.yaml":    "-c FILE",
		"stop":                      "SIGTERM",
		"pause --group payouts":     "ackproxy pause GROUP",
		"dlq inspect --group a":     "--filter group=NAME",
		"chaos arm -c a.yaml":       "--admin",
		"report --brokers a":        "--bootstrap-server",
		"status --json":             "-o json",
	} {
		if r := clitest.InProcess(t, strings.Fields(args)...); r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: got %+v, want exit code 2 and %s", args, r, want)
		}
	}

	for _, guess := range commandGuesses {
		cmd, rest, err := newRootCmd().Find(strings.Fields(guess.command))
		if err != nil || cmd.HasSubCommands() && len(rest) > 0 || cmd.ParseFlags(rest) != nil {
			t.Errorf("a hint names %q, want an existing command", guess.command)
		}
	}
}
