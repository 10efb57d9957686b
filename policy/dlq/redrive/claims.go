package redrive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/brokerwait"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file writes the entries by which the history decides between concurrent runs.

// transactionTimeout is how long a broker keeps the open transaction of a redrive that has died. Others wait for it.
const transactionTimeout = 10 * time.Second

// transactionalIDPrefix is what the ACLs of operators cover. Earlier releases also named their groups with it.
const transactionalIDPrefix = "ackproxy-redrive."

// maxFailedTransactions is how many may fail in a row. One fails if the run was frozen, or a broker has failed.
const maxFailedTransactions = 5

// errConflict means that entries may not have been committed. The caller reads the history, and decides again.
var errConflict = errors.New("another redrive came first")

var errNoProducerID = errors.New("the brokers have given no producer id (check that all partitions have a leader)")

// transactor has a run's transactional producer. Its id is the run's own, so that no run stops another.
type transactor struct {
	id       string
	client   *kafkaread.Client // nil until a transaction needs it
	close    func()
	failures int
}

func newTransactor(name string) *transactor { return &transactor{id: name + "." + rand.Text()[:12]} }

func (t *transactor) disconnect() {
	if t.client != nil {
		t.close()
		t.client = nil
	}
}

// connectTransactor also ends the run's previous transaction, if its outcome is unknown.
func (r *redriver) connectTransactor(ctx context.Context) (err error) {
	t := r.transactor
	if t.client != nil {
		return nil
	}
	t.client, err = kafkaread.NewClient(r.Client, append(historyProducerOptions(),
		kgo.TransactionalID(t.id), kgo.TransactionTimeout(transactionTimeout))...)
	if err != nil {
		return err
	}
	t.close = closeAfterInterrupt(ctx, t.client.Close)

	// The client asks for ever while the brokers cannot end that transaction, as when a partition has no leader.
	limits := brokerwait.DefaultLimits
	ctx, cancel := context.WithTimeoutCause(ctx, limits.Warn+limits.GiveUp, errNoProducerID)
	defer cancel()

	done := make(chan error)
	go func() {
		done <- t.client.Retry(ctx, func() error {
			_, _, err := t.client.ProducerID(ctx)
			return err
		})
	}()

	select {
	case err = <-done:
	case <-time.After(limits.Warn):
		r.warnOnce("the brokers have not begun the transaction yet; still waiting")
		err = <-done
	}
	if err != nil {
		return fmt.Errorf("begin transaction %s: %w", t.id, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// commitIf writes entries in a transaction, reads the history up to them, and commits if isStillRight agrees. Of
// concurrent runs, the one with the later entries therefore sees the others, and gives way.
func (r *redriver) commitIf(ctx context.Context, entries []history.Entry, isStillRight func() bool) error {
	if err := r.connectTransactor(ctx); err != nil {
		return err
	}
	client := r.transactor.client
	if err := client.BeginTransaction(); err != nil {
		return r.recoverFromTransaction(ctx, err)
	}

	records := toRecords(entries)
	err := r.history.produceEntries(ctx, client.Client, records)
	if err == nil {
		err = r.checkForRivals(ctx, records, isStillRight)
	}

	// The client repeats EndTxn until a broker responds.
	endCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), kafkaread.Timeout)
	defer cancel()
	endErr := client.EndTransaction(endCtx, kgo.TransactionEndTry(err == nil))

	switch {
	case endErr == nil && err == nil:
		r.transactor.failures = 0
		r.history.nextOffset = records[len(records)-1].Offset + 1
		r.history.applyOwnEntries(entries, r.applyHistoryEntry)
		return nil
	case endErr == nil && errors.Is(err, errConflict):
		return err
	}
	return r.recoverFromTransaction(ctx, cmp.Or(err, endErr))
}

func (r *redriver) checkForRivals(ctx context.Context, written []*kgo.Record, isStillRight func() bool) error {
	first := written[0].Offset
	last := written[len(written)-1].Offset
	if last-first != int64(len(written)-1) { // a run that wrote in between would see only a part of the entries
		return errConflict
	}

	err := r.history.readUntilOffset(ctx, first, otherCommitTimeout, r.applyHistoryEntry)
	if errors.Is(err, kafkaread.ErrOpenTransaction) || (err == nil && !isStillRight()) {
		return errConflict
	}
	return err
}

// recoverFromTransaction returns errConflict if another attempt may succeed. If the transaction was committed after
// all, the history shows that.
func (r *redriver) recoverFromTransaction(ctx context.Context, err error) error {
	r.transactor.disconnect()
	r.transactor.failures++
	isLasting := IsTopicMissing(err) || errors.Is(err, kerr.InvalidTimestamp) ||
		errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.TransactionalIDAuthorizationFailed)
	if ctx.Err() != nil || isLasting || r.transactor.failures >= maxFailedTransactions {
		return cmp.Or(ctx.Err(), fmt.Errorf("write to %s: %w", history.Topic, err))
	}
	return cmp.Or(r.connectTransactor(ctx), errConflict)
}
