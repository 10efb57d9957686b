package app

import (
	"bytes"
	"io"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

const (
	logQueueLines = 4096
	logQueueBytes = 1 << 20
	// logCloseWait is how long the end of the process waits for the reader of the log.
	logCloseWait = time.Second
)

// LogQueue keeps the reader of the log from blocking those who log, such as an event loop. It drops and counts the
// lines that find no room. zerolog's diode cannot do this job: after a collision, it writes to standard error itself.
type LogQueue struct {
	Logger zerolog.Logger // writes to the queue

	out     io.Writer
	lines   chan []byte // nil ends the writing
	bytes   atomic.Int64
	dropped atomic.Uint64
	done    chan struct{}
}

// NewLogQueue returns a queue in front of w. The caller must call Close.
func NewLogQueue(w io.Writer, c config.Log) *LogQueue {
	q := &LogQueue{out: w, lines: make(chan []byte, logQueueLines), done: make(chan struct{})}
	q.Logger = NewLogger(q, c)
	go q.writeQueuedLines()
	return q
}

// Unwrap lets package term find the terminal.
func (q *LogQueue) Unwrap() io.Writer { return q.out }

// Write queues one line. It never waits.
func (q *LogQueue) Write(line []byte) (int, error) {
	size := int64(len(line))
	if before := q.bytes.Add(size) - size; before < logQueueBytes {
		select {
		case q.lines <- bytes.Clone(line):
			return len(line), nil
		default:
		}
	}
	q.bytes.Add(-size)
	q.dropped.Add(1)
	return len(line), nil
}

// writeQueuedLines writes each line with a call of its own, so that it does not mix with audit lines in a shared pipe.
func (q *LogQueue) writeQueuedLines() {
	defer close(q.done)
	var reported uint64
	for line := <-q.lines; line != nil; line = <-q.lines {
		_, err := q.out.Write(line)
		q.bytes.Add(-int64(len(line)))
		if err != nil {
			q.dropped.Add(1)
			continue
		}
		if dropped := q.dropped.Load(); dropped > reported && len(q.lines) == 0 {
			q.Logger.Error().Uint64("lines", dropped-reported).
				Msg("lines of this log were dropped, because standard error did not take them")
			reported = dropped
		}
	}
}

// Close writes the lines that wait, unless that takes too long.
func (q *LogQueue) Close() {
	go func() { q.lines <- nil }()
	select {
	case <-q.done:
	case <-time.After(logCloseWait):
	}
}

// addDroppedMetric also works for a nil queue, which drops nothing.
func (q *LogQueue) addDroppedMetric(factory promauto.Factory) {
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "ackproxy_log_lines_dropped_total",
		Help: "Lines of ackproxy's own log that were dropped because standard error was blocked. The audit log is not affected.",
	}, func() float64 {
		if q == nil {
			return 0
		}
		return float64(q.dropped.Load())
	})
}
