package tail

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// logStart is the first event of a file, or of what a running proxy remembers.
type logStart struct {
	at  time.Time
	cut bool // its proxy has written earlier events
}

func parseLogStart(line []byte) *logStart {
	scanned := auditline.Scan(line)
	at, ok := scanned.Time()
	return &logStart{at: at, cut: ok && scanned.Seq > 1}
}

// warnIfOlderEventsMissing says so if the user has asked for more old events than this log has, and there were more.
func (t *tail) warnIfOlderEventsMissing(cmd *cobra.Command, in cli.LogInput) {
	hasOlderEvents := t.logStart != nil && t.logStart.cut
	since := t.filter.since.Time
	if !hasOlderEvents || (!since.IsZero() && since.After(t.logStart.at)) {
		return
	}
	if t.backlogEvents != allEvents && (len(t.pending) == t.backlogEvents || !cmd.Flags().Changed("lines")) {
		return
	}

	at := t.logStart.at.Local().Format(time.DateTime)
	if len(in.Files) > 0 {
		cmd.PrintErrf("the file begins at %s; for older events, pipe in the rotated files, too\n", at)
	} else {
		cmd.PrintErrf(
			"the proxy remembers only the events since %s; for older ones, name its audit file, or use --from\n", at)
	}
}
