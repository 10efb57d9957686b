package demo

import (
	"context"
	"encoding/json"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

const (
	// dlqName is the name of the dead-letter policy.
	dlqName = "dlq"
	// dlqTopic is the dead-letter topic.
	dlqTopic = "dlq." + group
	// keptLetters is the number of dead letters that a long demo keeps.
	keptLetters = 10_000
)

// newDLQ returns the built-in dead-letter policy. It has no spool, because the demo writes nothing to disk. Its budget
// is long enough for a busy machine.
func newDLQ(brokers []string, k *keys, log io.Writer) (*dlq.Policy, error) {
	cluster := map[string]any{"bootstrap": brokers}
	if k.dir != "" {
		cluster["tls"] = map[string]string{"ca": k.ca()}
	}
	config, err := json.Marshal(map[string]any{
		"cluster": cluster, "topic": dlqTopic, "on_failure": []string{"release", "withhold"}, "budget": "10s",
	})
	if err != nil {
		return nil, err
	}
	return dlq.New(context.Background(), dlqName, config, dlq.Deps{Notify: func(text string) { io.WriteString(log, text) }})
}

// dlqChain returns a chain with this policy only.
func dlqChain(p *dlq.Policy) (*policy.Chain, error) {
	return policy.NewChain(policy.Member{Policy: p, OnFailure: policy.FailRespond})
}

// mailbox reads the dead-letter topic and reports each dead letter to the tally.
type mailbox struct {
	cl    *kgo.Client
	tally *tally
	next  int64 // next offset; only one goroutine uses it at a time
}

// newMailbox returns a mailbox. The caller must close its client.
func newMailbox(s *stage, t *tally) (*mailbox, error) {
	cl, err := s.client("demo-letters", kgo.FetchMaxWait(fetchWait),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{dlqTopic: {0: kgo.NewOffset().AtStart()}}))
	return &mailbox{cl: cl, tally: t}, err
}

// read reads until the offset end, or until ctx is cancelled.
func (m *mailbox) read(ctx context.Context, end int64) {
	for ctx.Err() == nil && m.next < end {
		m.cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			m.next = r.Offset + 1
			m.tally.letter(r)
		})
	}
}
