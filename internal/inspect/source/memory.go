package source

import (
	"context"
	"io"
)

// Follower reads the lines that a proxy keeps in memory. *audit.Follower implements it.
type Follower interface {
	Next() (lines []byte, missed uint64, more <-chan struct{})
	Close()
}

// memorySource is the Source for a log in this process.
type memorySource struct {
	ctx      context.Context
	follower Follower
	more     <-chan struct{} // set while there are no new lines
}

// Follow returns a Source for the lines of f, until ctx is cancelled. Closing it closes f.
func Follow(ctx context.Context, f Follower) Source { return &memorySource{ctx: ctx, follower: f} }

// Next implements Source.
func (m *memorySource) Next() (b Batch, err error) {
	if m.more != nil {
		select {
		case <-m.more:
		case <-m.ctx.Done():
		}
	}

	b.Lines, b.Missed, m.more = m.follower.Next()
	b.CaughtUp = len(b.Lines) == 0
	if m.ctx.Err() != nil || (b.CaughtUp && m.more == nil) {
		return Batch{}, io.EOF
	}
	return b, nil
}

// Close implements Source.
func (m *memorySource) Close() error {
	m.follower.Close()
	return nil
}
