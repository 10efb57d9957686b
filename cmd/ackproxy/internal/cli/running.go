package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// UseConfiguredAdmin makes the proxy that -c configures the default, instead of whichever proxy has the default port.
func (in *LogInput) UseConfiguredAdmin(cmd *cobra.Command, from *From) error {
	if !cmd.Flags().Changed("config") || cmd.Flags().Changed("from") || len(in.Files) > 0 {
		return nil
	}
	c, err := from.Config(cmd)
	in.configuredAdmin = localAdminAddress(string(c.Admin.Listen))
	return err
}

// QueryProxy sets Running if no other log is named. Open then reads that proxy's files, too.
func (in *LogInput) QueryProxy(cmd *cobra.Command) error {
	if len(in.Files) > 0 || in.UsesStdin(cmd) {
		return nil
	}
	base, err := settings.AdminURL(cmp.Or(in.Admin, in.configuredAdmin, DefaultAdmin))
	if err != nil {
		return UsageErrorf("--admin: %w", err)
	}
	in.Running, err = source.QueryRunningProxy(ContextOf(cmd), base, Warn(cmd))
	return ReadFailed(err)
}

// Scope says what is read of a running proxy.
type Scope struct {
	Sentence string
	Command  string // it sees more, and completes the sentence; may be empty
}

// String returns the scope as one line.
func (s Scope) String() string { return strings.TrimSpace(s.Sentence + " " + s.Command) }

// DescribeScope says what is read of a running proxy. period ends the sentence about files. The scope is empty for
// other
// logs.
func (in LogInput) DescribeScope(cmd *cobra.Command, period string) Scope {
	r := in.Running
	if r == nil {
		return Scope{}
	}
	if r.Files != nil {
		return Scope{Sentence: fmt.Sprintf("Source: the proxy's audit files %s*%s.", term.Visible(r.Files[0]), period)}
	}

	seen := "Source: the proxy's memory only (" + findings.FormatDuration(r.Last.Sub(r.First)) + " of events"
	if r.FromStart {
		seen += ", since its start"
	}
	seen += ")"
	if r.FilesErr != nil {
		seen += ". Its files were not read: " + term.Visible(r.FilesErr.Error())
	}

	var flags []string
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "admin" && f.Value.Type() != "bool" {
			flags = append(flags, f.Name)
		}
	})

	words := slices.Concat([]string{cmd.Name()}, cmd.Flags().Args(), GivenFlags(cmd, flags...))
	switch {
	case len(r.Sinks.Topics) > 0:
		return Scope{
			Sentence: seen + ". For more history, run:",
			Command:  suggest.Command(append(words, "--from", r.Sinks.Topics[0])...),
		}
	case len(r.Sinks.Files) > 0:
		return Scope{
			Sentence: seen + ". For more history, run this where the proxy's audit files can be read:",
			Command:  suggest.Command(append(words, r.Sinks.Files[0])...) + "*",
		}
	}
	return Scope{
		Sentence: seen + ". For more history, pass the proxy's audit log files:",
		Command:  suggest.Command(append(words, "FILE")...),
	}
}
