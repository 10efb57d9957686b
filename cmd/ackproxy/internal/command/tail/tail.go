// Package tail is the command "ackproxy tail".
package tail

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/story"
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	var admin string
	var lines int
	f := &eventFilter{partition: -1, offset: -1}
	cmd := &cobra.Command{
		Use:   "tail [FILE]",
		Short: "Follow the audit log",
		Long: `Follow the audit log of the proxy on this machine, one line for each event. With a FILE, follow
that audit file, also across log rotation. With - or piped input, read standard input; lines that
are not from an audit log are skipped.

Each line shows the time, the client, what it did with which offsets, and the broker's answer.
Use -o json to see every field. Times are local; set TZ=UTC to see UTC.

Exit status:
  0  the log has ended
  1  the log could not be read
  2  the command line is wrong`,
		Example: `  ackproxy tail --group orders --verdict refused
  ackproxy tail --topic orders --partition 3 --type reject -o json
  kubectl logs -f deploy/billing -c ackproxy | ackproxy tail`,
		Args: cobra.MaximumNArgs(1),
	}
	f.flags(cmd)
	cmd.Flags().IntVarP(&lines, "lines", "n", 10, "start with the last `N` events")
	cli.AddAdminFlag(cmd, &admin)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.check(); err != nil {
			return err
		}
		if lines < 0 {
			return cli.Misused("--lines: write 0 or more")
		}
		if admin != "" && len(args) > 0 {
			return cli.Misused("--admin and a file cannot be used together")
		}
		t := &tail{filter: f, lines: lines, out: cmd.OutOrStdout()}
		if format == cli.FormatText {
			t.out = render.NewEventWriter(cmd.OutOrStdout(), f.group == "")
		}
		if err := t.follow(cli.ContextOf(cmd), cmd, append(args, "")[0], admin); err != nil {
			return cli.Failed(err)
		}
		return nil
	}
	return cmd
}

// tail prints the events of a log that match a filter.
type tail struct {
	filter *eventFilter
	lines  int // how many old events to print
	out    io.Writer
	at     place // place of the latest line
	past   place // place of the last old line
}

// place is the position of a line in its log.
type place struct {
	stream string
	seq    uint64
}

// follow prints the last old events, and then new ones.
func (t *tail) follow(ctx context.Context, cmd *cobra.Command, file, admin string) error {
	switch {
	case file == "-" || file == "" && admin == "" && cli.Piped(cmd.InOrStdin()):
		in, done := cli.Noticed(cmd)
		defer done()
		return t.show(in)
	case file != "":
		f, err := openFollowed(ctx, file)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := t.last(io.LimitReader(f.file, f.back())); err != nil {
			return err
		}
		return t.show(f)
	}
	old, err := cli.RecentEvents(ctx, admin, false)
	if err != nil {
		return err
	}
	defer old.Close()
	if err := t.last(old); err != nil {
		return err
	}
	events, err := cli.RecentEvents(ctx, admin, true) // starts with the same lines as old
	if err != nil {
		return err
	}
	defer events.Close()
	return t.show(events)
}

// last prints the last matching lines of the old part of a log.
func (t *tail) last(log io.Reader) error {
	var kept [][]byte
	err := t.each(log, func(line []byte) error {
		if kept = append(kept, bytes.Clone(line)); len(kept) > t.lines {
			kept = kept[1:]
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.past = t.at
	_, err = t.out.Write(bytes.Join(kept, nil))
	return err
}

// show prints all matching lines that come.
func (t *tail) show(log io.Reader) error {
	return t.each(log, func(line []byte) error {
		_, err := t.out.Write(line)
		return err
	})
}

// each calls do for each matching line that was not printed before.
func (t *tail) each(log io.Reader, do func(line []byte) error) error {
	r := bufio.NewReaderSize(log, 64<<10)
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) { // too long for an audit line; the rest of it will not match either
			continue
		}
		if i := bytes.Index(line, []byte(`{"v":1,`)); i >= 0 {
			line = line[i:]
			if e, bad := story.Parse(line); bad == nil && t.isNew(e) && t.filter.chooses(e) {
				if err := do(append(bytes.TrimRight(line, "\r\n"), '\n')); err != nil {
					return err
				}
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// isNew stores the place of a line, and reports whether the line is new.
func (t *tail) isNew(e *story.Event) bool {
	t.at = place{e.Stream.ID, e.Stream.Seq}
	return t.at.stream == "" || t.at.stream != t.past.stream || t.at.seq > t.past.seq
}
