package produce

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// A Kafka client repeats a request for ever if its connection breaks. If the size of the request is the cause, that
// stops all dead letters behind it.

// maxDropsPerAttempt is how often a connection may break during an attempt. Once is usual when a broker restarts.
const maxDropsPerAttempt = 1

// dropWatch is a hook of a Kafka client. It ends the attempts during which Produce requests keep losing their
// connection.
type dropWatch struct {
	attempts sync.Map // the keys are *attempt
}

type attempt struct {
	drops  atomic.Int32
	cancel context.CancelFunc
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (w *dropWatch) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	dropped := requestsize.IsClosedByPeer(e.Err()) || errors.Is(e.WriteErr, os.ErrDeadlineExceeded)
	if key != int16(kmsg.Produce) || !dropped {
		return
	}
	for key := range w.attempts.Range {
		if a := key.(*attempt); a.drops.Add(1) > maxDropsPerAttempt {
			a.cancel()
		}
	}
}

// produceWithDropDetection is produceAsync for a record in a batch of its own. It may fail with requestsize.ErrDropped.
func (p *producer) produceWithDropDetection(ctx context.Context, r *kgo.Record, done func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt{cancel: cancel}
	p.drops.attempts.Store(a, nil)
	p.produceAsync(ctx, r, func(err error) {
		p.drops.attempts.Delete(a)
		abandoned := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
			requestsize.IsClosedByPeer(err)
		if abandoned && a.drops.Load() > 0 {
			err = requestsize.ErrDropped
		}
		cancel()
		done(err)
	})
}

// errRequestLimit means that a dead letter is larger than the limit that its broker states.
var errRequestLimit = fmt.Errorf("%w: %w", requestsize.ErrDropped, kerr.MessageTooLarge)

// diagnoseDroppedRequest returns errRequestLimit if that is certain, and otherwise requestsize.ErrDropped.
func (s *Sender) diagnoseDroppedRequest(ctx context.Context, deadLetter *letter.Record, codec int) error {
	limit, err := requestsize.Limit(ctx, s.Client(), deadLetter.Topic, deadLetter.Partition)
	if err != nil {
		return requestsize.ErrDropped
	}
	data := deadLetter.Append(nil)                        // a few bytes more or less than a batch
	compressor, _ := kgo.DefaultCompressor(codecs[codec]) // fails only for an unknown codec
	data, _ = compressor.Compress(new(bytes.Buffer), data)
	if len(data) > limit+requestsize.Envelope {
		return errRequestLimit
	}
	return requestsize.ErrDropped
}
