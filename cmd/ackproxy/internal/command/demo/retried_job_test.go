package demo

import (
	"bytes"
	"context"
	"io"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestJobSucceedsInALaterRound(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	stop := make(chan struct{})
	stopOnce := sync.OnceFunc(func() { close(stop) })
	stopAfterSuccess := func(comparison io.Writer) io.Writer {
		return writerFunc(func(lines []byte) (int, error) {
			if comparison.(*tally).snapshot().retriedJob.succeededAt != nil {
				stopOnce()
			}
			return comparison.Write(lines)
		})
	}

	r, report, err := Run(ctx, stop, Options{Members: 1, Brokers: 1, Rate: demoRate, Between: stopAfterSuccess})
	if err != nil || !r.Match || len(report.Notes) > 0 {
		t.Fatalf("got %+v, the error %v and the notes %v, want a match without notes", r, err, report.Notes)
	}

	var summary bytes.Buffer
	if err := r.WriteText(&summary, report, false, func(string) string { return "" }); err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`job orders/0/0 failed 5 times, and succeeded in round 1 as orders/0/[1-9]`)
	if !want.Match(summary.Bytes()) || strings.Contains(summary.String(), "the proxy retries it") {
		t.Errorf("got the summary\n%s\nwant %s", &summary, want)
	}
}
