package demo

import (
	"context"
	"encoding/json"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// dlqName is the name of the dead-letter policy.
	dlqName = "dlq"
	// dlqTopic is the dead-letter topic.
	dlqTopic = "dlq." + group
	// retainedDeadLetters is the number of dead letters that a long demo keeps.
	retainedDeadLetters = 10_000
)

// dlqPolicy returns the built-in dead-letter policy. It has no spool, because the demo keeps nothing on disk. Its
// budget is long enough for a busy machine.
func dlqPolicy(brokers []string, k *certificates, hasRetry bool) config.Policy {
	cluster := map[string]any{"bootstrap": brokers}
	if k.dir != "" {
		cluster["tls"] = map[string]string{"ca": k.caPath()}
	}

	settings := map[string]any{
		"cluster":    cluster,
		"source":     cluster,
		"topic":      dlqTopic,
		"on_failure": []string{"release", "withhold"},
		"budget":     "10s",
	}
	if hasRetry {
		settings["retry"] = retrySettings
	}

	encoded, _ := json.Marshal(settings) // it has only strings
	return config.Policy{Name: dlqName, Builtin: "dlq", Config: encoded}
}

// dlqReader reads the dead-letter topic and reports each dead letter to the tally.
type dlqReader struct {
	cl    *kgo.Client
	tally *tally
	next  int64 // next offset; only one goroutine uses it at a time
}

// newDLQReader returns a reader whose client the caller must close.
func newDLQReader(s *environment, t *tally) (*dlqReader, error) {
	cl, err := s.newClient("demo-letters", kgo.FetchMaxWait(fetchWait),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{dlqTopic: {0: kgo.NewOffset().AtStart()}}))
	return &dlqReader{cl: cl, tally: t}, err
}

// readUntilOffset reads until the offset end, or until ctx is cancelled.
func (d *dlqReader) readUntilOffset(ctx context.Context, end int64) {
	for ctx.Err() == nil && d.next < end {
		d.cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			d.next = r.Offset + 1
			d.tally.addDeadLetter(r)
		})
	}
}
