package audit

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
)

// unsentCopy is the state of CopyUnsent.
type unsentCopy struct {
	inEnvelopes    bool
	startOnce      sync.Once
	wg             sync.WaitGroup
	closing, ended chan struct{} // closed after the last line, and after the sinks
}

// CopyUnsent makes the log write those lines to stdout that a Kafka sink is late with, from now until Close returns.
// Call it when a process begins to stop whose disk will be deleted. The sink still tries to send them. CopyUnsent does
// not wait.
func (a *Auditor) CopyUnsent(stdout io.Writer) {
	a.sequencer.PrepareExit()
	c := &a.unsent
	c.startOnce.Do(func() {
		for _, o := range a.outputs {
			kafka, ok := o.sink.(*sink.Kafka)
			if !ok {
				continue
			}

			c.wg.Go(func() {
				err := kafka.CopyUnsent(stdout, c.inEnvelopes, o.cursor, c.closing, c.ended)
				if err != nil {
					a.reporter.reportAsync(&SinkError{
						Sink: o.config.Name,
						Err:  fmt.Errorf("unsent audit events cannot be copied: %w", err),
					})
				}
				o.copied.Store(err == nil)
			})
		}
	})
}

// finishAndWait waits for the last lines to be copied, until shortly after ctx has ended.
func (c *unsentCopy) finishAndWait(ctx context.Context) {
	c.startOnce.Do(func() {}) // it is too late to begin
	close(c.ended)
	done := make(chan struct{})
	go func() { // a write may hang for ever
		c.wg.Wait()
		close(done)
	}()

	select {
	case <-done:
	case <-ctx.Done():
	}

	select {
	case <-done:
	case <-time.After(closeGracePeriod / 2):
	}
}
