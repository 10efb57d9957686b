package report

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// progress says every two seconds how much has been read. On a terminal it keeps to one line.
type progress struct {
	w        io.Writer
	doing    string
	terminal bool
	bytes    int64
	next     time.Time
	shown    bool
}

const progressEvery = 2 * time.Second

func newProgress(cmd *cobra.Command, doing string) *progress {
	w := cmd.ErrOrStderr()
	return &progress{w: w, doing: doing, terminal: term.IsTerminal(w), next: time.Now().Add(progressEvery)}
}

// printIfDue takes the lines so far, and the bytes since the last call.
func (p *progress) printIfDue(lines int64, bytes int) {
	p.bytes += int64(bytes)
	if time.Now().Before(p.next) {
		return
	}
	p.next = time.Now().Add(progressEvery)
	p.clearLine()
	fmt.Fprintf(p.w, "%s: %s, %.1f MB", p.doing, english.GroupedCount(lines, "event"), float64(p.bytes)/1e6)
	p.shown = true
	if !p.terminal {
		fmt.Fprintln(p.w)
	}
}

func (p *progress) clearLine() {
	if p.terminal && p.shown {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}
