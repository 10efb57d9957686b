//go:build frameworks

package frameworks

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// ledger follows topics on the broker itself, so it owes nothing to a proxy or its audit log.
type ledger struct {
	mu      sync.Mutex
	records []entry
}

type entry struct {
	*kgo.Record
	readAt time.Time
}

func followTopics(t *testing.T, cluster *kafka.Cluster, topics ...string) *ledger {
	client, err := cluster.NewClient(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	noError(t, err)

	l := &ledger{}
	var following sync.WaitGroup
	following.Go(func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(l.add)
		}
	})
	t.Cleanup(func() {
		following.Wait()
		client.Close()
	})
	return l
}

func (l *ledger) add(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, entry{Record: r, readAt: time.Now()})
}

// entries returns the records of some topics, in the order in which they were read.
func (l *ledger) entries(topics ...string) []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.records), func(e entry) bool { return !slices.Contains(topics, e.Topic) })
}

// work is what a group has done with some purchases.
type work struct {
	finishedAt []time.Time // of the first invoice for each purchase, in order
	repeats    int         // further invoices
}

func (l *ledger) workOn(purchaseIDs []string, invoiceTopics ...string) (w work) {
	isFinished := map[string]bool{}
	for _, invoice := range l.entries(invoiceTopics...) {
		id := string(invoice.Key)
		switch {
		case !slices.Contains(purchaseIDs, id):
		case isFinished[id]:
			w.repeats++
		default:
			isFinished[id] = true
			w.finishedAt = append(w.finishedAt, invoice.readAt)
		}
	}
	return w
}

func (w work) finishedBy(deadline time.Time) int {
	count, _ := slices.BinarySearchFunc(w.finishedAt, deadline, time.Time.Compare)
	return count
}
