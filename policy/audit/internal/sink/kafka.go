package sink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/audittopic"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// batchSize is how many bytes of lines are sent at a time. A crash repeats at most one batch.
const batchSize = 1 << 20

// Kafka is a sink that appends lines to a backlog. A goroutine sends them from there. Set the fields, then call Start.
type Kafka struct {
	writeOnly
	Producer     *audittopic.Producer
	Backlog      *journal.Backlog
	Linger       time.Duration
	FlushTimeout time.Duration
	SendAt       int64            // so many waiting bytes are sent without lingering
	Waiting      prometheus.Gauge // bytes in the backlog
	// Urgent lets Write use the reserve of the backlog, so that even a long outage leaves room for the lines that
	// account for it.
	Urgent bool

	wake, closing, done chan struct{}
	once                sync.Once
	cancel              context.CancelFunc
	err                 error // valid once done is closed
}

// Start begins to send. It does not wait for the cluster.
func (k *Kafka) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	k.wake, k.closing, k.done, k.cancel = make(chan struct{}, 1), make(chan struct{}), make(chan struct{}), cancel
	go func() {
		defer close(k.done)
		k.run(ctx)
		k.Producer.Close()
		if n, dir := k.Backlog.Waiting(), k.Backlog.Dir(); n > 0 && dir == "" {
			k.err = fmt.Errorf("%d bytes of lines were not sent, and are lost because there is no journal", n)
		} else if n > 0 {
			k.err = fmt.Errorf("%d bytes of lines were not sent, and wait in %s for the next start", n, dir)
		}
		k.err = errors.Join(k.err, k.Backlog.Close())
	}()
}

// Write implements Sink. It returns journal.ErrFull if there is no room.
func (k *Kafka) Write(p []byte) (int, error) {
	if err := k.Backlog.Append(p, k.Urgent); err != nil {
		return 0, err
	}
	waiting := k.Backlog.Waiting()
	k.Waiting.Set(float64(waiting))
	if k.Urgent || waiting >= min(k.SendAt, batchSize/2) {
		select {
		case k.wake <- struct{}{}:
		default:
		}
	}
	return len(p), nil
}

func (k *Kafka) run(ctx context.Context) {
	tick, heartbeat := time.NewTicker(k.Linger), time.NewTicker(audittopic.HeartbeatEvery)
	defer tick.Stop()
	defer heartbeat.Stop()
	buf := make([]byte, batchSize)
	for due, last := true, false; !last; {
		select {
		case <-tick.C:
		case <-k.wake:
		case <-heartbeat.C:
			due = true
		case <-k.closing:
			last = true
		}
		begun := time.Now()
		if err := k.send(ctx, buf); err != nil {
			k.Producer.OnError(err)
		} else if last || due && time.Since(begun) < audittopic.HeartbeatEvery { // after a slow send, newer lines are overdue
			_ = k.Producer.Heartbeat(ctx, last) // the producer has reported the error
			due = false
		}
	}
}

// send sends the lines that are waiting now.
func (k *Kafka) send(ctx context.Context, buf []byte) error {
	for left := k.Backlog.Waiting(); left > 0; {
		lines, n, err := k.Backlog.Peek(buf)
		if err == nil {
			err = k.Producer.Send(ctx, lines)
		}
		if err == nil {
			err = k.Backlog.Discard(n)
		}
		k.Waiting.Set(float64(k.Backlog.Waiting()))
		if left -= n; err != nil {
			return err
		}
	}
	return nil
}

// Close implements Sink.
func (k *Kafka) Close(ctx context.Context) error {
	k.once.Do(func() { close(k.closing) })
	ctx, cancel := context.WithTimeout(ctx, k.FlushTimeout)
	defer cancel()
	context.AfterFunc(ctx, k.cancel)
	<-k.done
	return k.err
}
