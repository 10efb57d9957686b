package explain

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/fleet"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// answer has the stories of one record, or why there are none.
type answer struct {
	stories []*story.Story
	err     error
}

func askTopic(cmd *cobra.Command, from *cli.From, records []auditlog.Record, group string) (answers []answer, err error) {
	topic, _, err := from.Open(cmd)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	told := map[string]bool{}
	for _, record := range records {
		stop := cli.ShowProgress(cmd, topic)
		stories, err := fleet.Stories(cli.ContextOf(cmd), topic, record, group, func(note string) {
			if stop(); !told[note] {
				told[note] = true
				cli.Warn(cmd)(note)
			}
		})
		if stop(); err != nil && !errors.Is(err, render.ErrNothingKnown) {
			return nil, cli.ReadFailed(err)
		}
		answers = append(answers, answer{stories, err})
	}
	return answers, nil
}

// askLog reads the log once for all records, because standard input cannot be read again.
func askLog(cmd *cobra.Command, in cli.LogInput, records []auditlog.Record, group string) ([]answer, error) {
	log, err := in.Open(cmd)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	answers, errs := make([]answer, len(records)), make([]error, len(records))
	damaged := make([]int, len(records))
	ask := func(i int, source auditlog.Source) {
		found, err := render.Find(source, records[i])
		if errs[i] = err; err == nil {
			answers[i].stories, answers[i].err = found.Stories(group)
			damaged[i] = found.Damaged
		}
	}
	first := tee{Source: log}
	var others sync.WaitGroup
	for i := 1; i < len(records); i++ {
		r, w := io.Pipe()
		first.copies = append(first.copies, w)
		others.Go(func() {
			defer r.Close()
			ask(i, auditlog.NewReader(r, nil))
		})
	}
	ask(0, first)
	for _, w := range first.copies {
		w.Close()
	}
	others.Wait()
	auditlog.ReportDamaged(log, slices.Max(damaged))
	return answers, cli.ReadFailed(errors.Join(errs...))
}

// tee is a Source that also writes its lines to pipes.
type tee struct {
	auditlog.Source
	copies []*io.PipeWriter
}

func (t tee) Next() (auditlog.Batch, error) {
	b, err := t.Source.Next()
	for _, w := range t.copies {
		if len(b.Lines) > 0 {
			w.Write(b.Lines) // a search that has ended reports its own error
		}
	}
	return b, err
}
