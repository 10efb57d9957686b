package redrive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// HistoryTopic is the topic in which redrives remember what they have returned.
const HistoryTopic = history.Topic

// commitWait is how long another run normally needs to end its transaction.
const commitWait = 5 * time.Second

// historyLog reads the history topic.
type historyLog struct {
	cursor
	readable, writable bool
	malformed          bool // a record that is no entry was reported
	warn               func(string)
}

// openHistory finds out what the user may do with the topic. If createFor names a dead-letter topic, a missing history
// topic is created. denied is why the cluster refuses to show or create it.
func openHistory(ctx context.Context, client *kgo.Client, createFor string, warn func(string)) (h *historyLog, denied, err error) {
	h = &historyLog{cursor: cursor{client: client, place: place{topic: history.Topic}}, warn: warn}
	t, err := kafkaclient.Topic(ctx, client, history.Topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		if createFor == "" {
			return h, nil, nil
		}
		if err = history.Create(ctx, client, createFor); err == nil {
			err = retry(ctx, func() (err error) { t, err = kafkaclient.Topic(ctx, client, history.Topic); return err })
		}
	}
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.PolicyViolation):
		return h, err, nil
	case err != nil:
		return nil, nil, fmt.Errorf("topic %s: %w", history.Topic, err)
	case !kafkaclient.Permits(t, kmsg.ACLOperationRead):
		return h, kerr.TopicAuthorizationFailed, nil
	}
	h.readable, h.writable = true, kafkaclient.Permits(t, kmsg.ACLOperationWrite)
	return h, nil, nil
}

// retry repeats a request while brokers give errors that pass, as they do for a new topic.
func retry(ctx context.Context, request func() error) error {
	for began := time.Now(); ; {
		if err := request(); !kerr.IsRetriable(err) || time.Since(began) > quiet {
			return err
		}
		if err := sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

// readTo calls each for the entries before an offset that were not read yet.
func (h *historyLog) readTo(ctx context.Context, end int64, wait time.Duration, each func(*history.Entry)) error {
	return h.scan(ctx, end, wait, func(r *kgo.Record) error {
		switch e, err := history.Parse(r); {
		case errors.Is(err, history.ErrNewer):
			return err
		case err == nil:
			each(&e)
		case r.Value != nil && !h.malformed:
			h.malformed = true
			h.warn("the topic " + history.Topic + " has records that ackproxy did not write; they are ignored")
		}
		return nil
	})
}

// catchUp reads to the end. If another run has an open transaction, it waits for that only if exact is set.
func (h *historyLog) catchUp(ctx context.Context, exact bool, each func(*history.Entry)) error {
	if !h.readable {
		return nil
	}
	var ends kadm.ListedOffsets
	err := retry(ctx, func() (err error) {
		ends, err = kadm.NewClient(h.client).ListEndOffsets(ctx, history.Topic)
		return listed(ends, err)
	})
	if err != nil {
		return err
	}
	end := ends[history.Topic][0].Offset
	if err = h.readTo(ctx, end, commitWait, each); !errors.Is(err, errOpenTransaction) {
		return err
	}
	if !exact {
		h.warn("another redrive has an open transaction: what was returned since it began is not counted")
		return nil
	}
	h.warn("waiting for the transaction of another redrive; if that was killed, the broker ends it in about a minute")
	return h.readTo(ctx, end, 3*transactionTime, each)
}
