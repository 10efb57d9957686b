package audit

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/verify"
)

const periodHelp = `--since and --until choose a period by the time of the events, however late they were stored.
It has the events from --since on and before --until. A time without a zone is local.
For one day, write --since 2026-01-13 --until 2026-01-14.`

// gcPercent is lower than Go's default, with which a process takes twice the memory that it uses. What a verification
// keeps has few pointers, so more collections cost little.
const gcPercent = 25

// lowerGCPercent applies gcPercent unless the user has set GOGC, until undo is called.
func lowerGCPercent() (undo func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	before := debug.SetGCPercent(gcPercent)
	return func() { debug.SetGCPercent(before) }
}

// inputFlags has the flags that name a log and a period.
type inputFlags struct {
	from         *cli.From
	since, until cli.Since
}

func (in *inputFlags) addFlags(cmd *cobra.Command) {
	in.from = cli.AddFromFlags(cmd)
	cmd.Flags().Var(&in.since, "since", "only the events since this age or time")
	cmd.Flags().Var(&in.until, "until", "only the events before this age or time")
}

// openLog is a log that a command reads.
type openLog struct {
	*inputFlags
	source       verify.Source
	stopProgress func() // may be called more than once
	closeSource  func()
}

// openLog opens the files or the topic, which will be read in the given number of passes. The caller must call close.
func (in *inputFlags) openLog(cmd *cobra.Command, files []string, passes int64) (*openLog, error) {
	named := cli.LogInput{Files: files}
	isTopic, err := in.from.Given(cmd, named)
	switch {
	case err != nil:
		return nil, err
	case !in.until.Time.IsZero() && !in.until.Time.After(in.since.Time):
		return nil, cli.UsageErrorf(
			"--until must be later than --since (for one day, write --since 2026-01-13 --until 2026-01-14)")
	case isTopic:
		return in.openTopic(cmd)
	case named.UsesStdin(cmd):
		files = []string{"-"}
	case len(files) == 0:
		return nil, cli.UsageErrorf("name the files of the log, or its topic with --from")
	}

	source, err := verify.OpenFiles(files, cmd.InOrStdin(), cli.Warn(cmd))
	if err != nil {
		return nil, cli.ReadFailed(err)
	}

	source.KeepPipes = passes > 1
	return &openLog{
		inputFlags:   in,
		source:       source,
		stopProgress: showProgress(cmd, source, passes),
		closeSource:  source.Close,
	}, nil
}

func (in *inputFlags) openTopic(cmd *cobra.Command) (*openLog, error) {
	topic, _, err := in.from.Open(cmd)
	if err != nil {
		return nil, err
	}

	source, err := verify.OpenTopic(cli.ContextOf(cmd), topic)
	if err != nil {
		topic.Close()
		return nil, cli.ReadFailed(err)
	}

	return &openLog{
		inputFlags:   in,
		source:       source,
		stopProgress: cli.ShowProgress(cmd, topic),
		closeSource:  topic.Close,
	}, nil
}

func (l *openLog) close() {
	l.stopProgress()
	l.closeSource()
}

func (l *openLog) verify(cmd *cobra.Command, keys []ed25519.PublicKey) (*verify.Verifier, *result, error) {
	v := verify.New(verify.Options{Keys: keys, Since: l.since.Time, Until: l.until.Time})
	if err := l.source.Feed(cli.ContextOf(cmd), v); err != nil {
		return nil, nil, cli.ReadFailed(err)
	}
	r := &result{Report: v.Finish()}
	if topic, ok := l.source.(*verify.Topic); ok {
		r.indexErr = topic.NoIndex
	}
	return v, r, nil
}

// showProgress says every two seconds how much of the files is read, until stop is called.
func showProgress(cmd *cobra.Command, files *verify.Files, passes int64) (stop func()) {
	w := cmd.ErrOrStderr()
	erase := ""
	end := "\n"
	if term.IsTerminal(w) {
		erase = "\r\x1b[K"
		end = ""
	}

	done := make(chan struct{})
	var printing sync.WaitGroup
	printing.Go(func() {
		for {
			select {
			case <-time.After(2 * time.Second):
				read := files.Done.Load()
				share := ""
				if total := passes * files.Total.Load(); total > 0 && read <= total {
					share = fmt.Sprintf(", %d%%", 100*read/total)
				}
				fmt.Fprintf(w, "%sreading: %.1f MB%s%s", erase, float64(read)/1e6, share, end)
			case <-done:
				fmt.Fprint(w, erase)
				return
			}
		}
	})

	return sync.OnceFunc(func() {
		close(done)
		printing.Wait()
	})
}
