package tail

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// beginning is the first event of a file, or of what a running proxy remembers.
type beginning struct {
	at  time.Time
	cut bool // its proxy has written earlier events
}

func beginningOf(line []byte) *beginning {
	scanned := auditline.Scan(line)
	at, ok := scanned.Time()
	return &beginning{at: at, cut: ok && scanned.Seq > 1}
}

// warnOfOlder says so if the user has asked for more old events than this log has, and there were more.
func (t *tail) warnOfOlder(cmd *cobra.Command, in cli.LogInput) {
	hasOlderEvents := t.beginning != nil && t.beginning.cut
	since := t.filter.since.Time
	if !hasOlderEvents || !since.IsZero() && since.After(t.beginning.at) {
		return
	}
	if t.lines != allLines && (len(t.pending) == t.lines || !cmd.Flags().Changed("lines")) {
		return
	}
	at := t.beginning.at.Local().Format(time.DateTime)
	if len(in.Files) > 0 {
		cmd.PrintErrf("the file begins at %s; for older events, pipe in the rotated files, too\n", at)
	} else {
		cmd.PrintErrf("the proxy remembers only the events since %s; for older ones, name its audit file, or use --from\n", at)
	}
}
