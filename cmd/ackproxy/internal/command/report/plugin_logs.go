package report

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

// analyzeLogWithoutCopies gives a built-in log precedence over the log of the same proxy's audit plugin. Only the end of
// the input shows whether it has both, so such an input is read twice.
func (o *options) analyzeLogWithoutCopies(cmd *cobra.Command) (*analysis, error) {
	a, err := o.analyzeLog(cmd)
	if err != nil {
		return a, err
	}

	superseded := a.SupersededStreams()
	if len(superseded) == 0 {
		return a, nil
	}

	names := slices.Sorted(maps.Keys(superseded))
	both := "the input has the built-in log of a proxy, and the log of its audit plugin (" + term.JoinFirst(names, 3) + ")"

	if !o.inTopic && (o.in.UsesStdin(cmd) || slices.ContainsFunc(o.in.Files, isStdinOrPipe)) {
		cli.Warn(cmd)(both + ". In a pipe, the log that comes first counts: give files, or only the built-in log")
		return a, nil
	}

	cli.Warn(cmd)(both + ". Only the built-in log counts")
	o.ignoredStreams = superseded
	defer func() { o.ignoredStreams = nil }() // a later look compares the logs again
	builtin, err := o.analyzeLog(cmd)
	if err == nil {
		builtin.external.Lacks = append(builtin.external.Lacks, builtin.GapsFromIgnoring(a.Ledger)...)
	}
	return builtin, err
}
