package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// groupRecord is a record as one group sees it.
type groupRecord struct {
	group string
	client.Record
}

// evidence is what Kafka has stored at the end of a run.
type evidence struct {
	produced   map[client.Record]time.Time
	audited    map[groupRecord][]string // the types that the audit lines say were asked
	letters    map[groupRecord]bool
	changes    map[groupRecord]change
	dropped    map[string][]client.Event // by group: the deliveries that ended with their connection
	deliveries map[string][]client.Event // by group: one for each partition of a fetch response with records
}

// finish lets the members settle all records, stops them and the proxies, and reads the topics.
func (r *rig) finish(ctx context.Context) (e *evidence, err error) {
	log.Print("comparing the ledgers")
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	e = &evidence{audited: map[groupRecord][]string{}, letters: map[groupRecord]bool{}, changes: map[groupRecord]change{}}
	e.dropped = map[string][]client.Event{}
	e.deliveries = map[string][]client.Event{}
	e.produced, err = r.producer.stop(ctx)
	if err != nil {
		return nil, err
	}
	err = inParallel(r.all, func(m *member) error {
		err := await(ctx, 2*time.Minute, "the last records of "+m.ID, func() bool {
			lag, err := r.cluster.ShareLag(ctx, m.Group, topic, brokers)
			return err == nil && lag == 0
		})
		return errors.Join(err, m.stop())
	})
	if err != nil {
		log.Print(err) // the ledgers show whether records are missing
	}
	if err := errors.Join(r.prometheus.Close(), r.worker.stop()); err != nil {
		return nil, err
	}
	err = inParallel(slices.Concat(r.sidecars, r.replicas), func(p *proxy) error {
		err := await(ctx, time.Minute, "the spool of "+p.name, func() bool {
			sums, err := gateway.Sums(ctx, p.ip+":9464")
			return err == nil && sums["ackproxy_dlq_spool_bytes"] == 0
		})
		return errors.Join(err, p.stop())
	})
	internal := strings.Join(r.cluster.Client().OptValue(kgo.SeedBrokers).([]string), ",")
	return e, errors.Join(err, e.readAudit(ctx, internal, r.path("audit.jsonl")), e.readLetters(ctx, internal))
}

// readAudit also copies the lines to a file, which outlives the brokers of a run that fails.
func (e *evidence) readAudit(ctx context.Context, bootstrap, file string) error {
	records, err := deadletter.Read(ctx, bootstrap, auditTopic)
	var text []byte
	for _, r := range records {
		text = fmt.Appendf(text, "%s\n", r.Value)
		line, err := event.Parse(r.Value)
		if err != nil {
			return fmt.Errorf("%s/%d/%d: %w", r.Topic, r.Partition, r.Offset, err)
		}
		e.addChanges(line)
		e.addDropped(line)
		e.addDelivery(line)
		for _, asked := range line.Ack.Asked {
			for offset := asked.First; offset <= asked.Last; offset++ {
				key := groupRecord{line.Target.Group, client.Record{Partition: line.Target.Partition, Offset: int64(offset)}}
				e.audited[key] = append(e.audited[key], asked.Type)
			}
		}
	}
	return errors.Join(err, os.WriteFile(file, text, 0o644))
}

func (e *evidence) addChanges(line *event.Event) {
	for _, action := range line.Policy {
		if action.Action != "change" || action.Name == "dlq" || line.Verdict.State != event.VerdictAccepted {
			continue
		}
		for _, changed := range action.Ranges {
			for offset := changed.First; offset <= changed.Last; offset++ {
				key := groupRecord{line.Target.Group, client.Record{Partition: line.Target.Partition, Offset: int64(offset)}}
				_, rules := action.Facts()
				e.changes[key] = change{action.Name, rules, line.At()}
			}
		}
	}
}

func (e *evidence) addDropped(line *event.Event) {
	if line.Lease.Reason != event.ReasonConnectionClosed {
		return
	}
	group := line.Target.Group
	for _, delivery := range line.Lease.Ranges {
		e.dropped[group] = append(e.dropped[group], client.Event{Partition: line.Target.Partition, At: delivery.Acquired})
	}
}

func (e *evidence) addDelivery(line *event.Event) {
	if line.Type == event.TypeAcquire {
		group := line.Target.Group
		e.deliveries[group] = append(e.deliveries[group], client.Event{Partition: line.Target.Partition, At: line.At()})
	}
}

// splitsPause reports whether a short pause in a member's ledger was two shorter ones in its deliveries, which a report does not name.
// The ledger lacks an answer that came after the member had hung up.
func (e *evidence) splitsPause(m *member, p period) bool {
	all := slices.Concat(m.acks(), e.dropped[m.Group])
	slices.SortFunc(all, func(a, b client.Event) int { return a.At.Compare(b.At) })
	return longestPause(m.acks(), p) < alwaysNamed && longestPause(all, p) < mustBeNamed
}

func (e *evidence) readLetters(ctx context.Context, bootstrap string) error {
	records, err := deadletter.Read(ctx, bootstrap, deadLetterTopic)
	for _, r := range records {
		header := func(name string) string {
			value, _ := deadletter.Header(r, "__dlq.errors."+name)
			return value
		}
		partition, badPartition := strconv.Atoi(header("partition"))
		offset, badOffset := strconv.ParseInt(header("offset"), 10, 64)
		err = errors.Join(err, badPartition, badOffset)
		e.letters[groupRecord{header("group"), client.Record{Partition: int32(partition), Offset: offset}}] = len(r.Value) > 0
	}
	return err
}

// tally is what the ledgers say about some members' records.
type tally struct {
	records  int
	repeated int // finished more than once, apart from the try that a policy has added
	lost     int // never finished; or, behind a proxy, without its audit line or dead letter
	invented int // with a dead letter, or an Accept or Reject in the audit, that the member never asked for
}

// finishedBy returns the Accepts and Rejects of each record in a ledger.
func finishedBy(acks []client.Event) map[client.Record][]string {
	finished := map[client.Record][]string{}
	for _, ack := range acks {
		if ack.Type != "release" {
			record := client.Record{Partition: ack.Partition, Offset: ack.Offset}
			finished[record] = append(finished[record], ack.Type)
		}
	}
	return finished
}

// add counts a member's records that were produced in a period.
func (t *tally) add(m *member, acks []client.Event, p period, e *evidence) {
	finished := finishedBy(acks)
	for record, at := range e.produced {
		if at.Before(p.from) || !at.Before(p.to) {
			continue
		}
		t.records++
		asked := finished[record]
		key := groupRecord{m.Group, record}
		expected := 1
		if _, changed := e.changes[key]; changed {
			expected++
		}
		if len(asked) > expected {
			t.repeated++
		}
		lost, invented := len(asked) == 0, false
		compare := func(kind string, stored bool) {
			lost = lost || !stored && slices.Contains(asked, kind)
			invented = invented || stored && !slices.Contains(asked, kind)
		}
		if m.path != direct {
			compare("accept", slices.Contains(e.audited[key], "accept"))
			compare("reject", slices.Contains(e.audited[key], "reject"))
			compare("reject", e.letters[key])
		}
		if lost {
			t.lost++
		}
		if invented {
			t.invented++
		}
		if lost || invented {
			log.Printf("%s, %d/%d: asked %v, audited %v, dead letter %v", m.ID, record.Partition, record.Offset, asked, e.audited[key], e.letters[key])
		}
	}
}
