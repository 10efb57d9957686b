package truth

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// place is a record's partition and offset.
type place struct {
	partition int32
	offset    int64
}

// seen has the facts that do not come from the proxy.
type seen struct {
	ends   []int64              // end offsets of the partitions
	starts []int64              // start offsets of the group: all records before them are settled
	came   map[place]int16      // records that were not settled, with the delivery count of their final delivery
	got    map[place][]delivery // earlier deliveries, as the members report them

	markers map[place]bool // offsets with a transaction marker
	absent  map[place]bool // offsets without a record for the group: markers, and aborted, compacted or deleted records
	letters map[place]bool // records with a dead letter
	atKill  map[place]bool // records that were produced within killWindow of the kill of a proxy
	limit   int            // the group's first delivery limit
	resetAt time.Time      // when partition 0 was reset; zero: never

	unanswered   []*event.Control // the fetches without a response, by the log
	highestCount int              // the highest delivery count, by the log
}

// killWindow covers the fetches that a killed proxy leaves at the broker. The broker does not notice that their
// connections are gone, so each can use up a delivery, and no process sees it. TestBrokerDeliversToClosedConnections
// shows that without a proxy.
const killWindow = time.Second

func (s *seen) wasReset(at place) bool { return at.partition == 0 && !s.resetAt.IsZero() }

// closeToReset reports whether members got a record before and after the reset, so close together that wrong clocks can
// put the two within story.MaxSkew.
func (s *seen) closeToReset(at place) bool {
	return s.wasReset(at) && slices.ContainsFunc(s.got[at], func(before delivery) bool {
		return before.at.Before(s.resetAt) && slices.ContainsFunc(s.got[at], func(after delivery) bool {
			return after.at.After(s.resetAt) && after.at.Sub(before.at) < 2*story.MaxSkew
		})
	})
}

// delivery is a delivery to a member, as the member reports it.
type delivery struct {
	client string
	count  int
	at     time.Time
	kind   string // of the acknowledgement
}

// heard adds a member's output.
func (s *seen) heard(id string, events []client.Event) {
	for _, e := range events {
		if e.Event == "ack" {
			at := place{e.Partition, e.Offset}
			s.got[at] = append(s.got[at], delivery{id, e.DeliveryCount, e.At, e.Type})
		}
	}
}

func encode(id kadm.TopicID) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// observe collects the facts from the members and the brokers. It consumes all remaining records, without the proxy.
func (r *run) observe(ctx context.Context) (*seen, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s := &seen{came: map[place]int16{}, got: map[place][]delivery{}, limit: r.plan.limit, resetAt: r.resetAt}
	for _, m := range r.members {
		for _, c := range m.were {
			s.heard(c.ID, c.Events())
		}
	}
	ends, err := r.Cluster.Admin().ListEndOffsets(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	for p := range int32(partitions) {
		end, _ := ends.Lookup(r.Name, p)
		s.ends = append(s.ends, end.Offset)
	}
	var left int64
	if s.starts, left, err = r.Cluster.ShareOffsets(ctx, r.Name, r.Name, partitions); err != nil {
		return nil, err
	}
	if err := r.drain(ctx, s, left); err != nil {
		return nil, fmt.Errorf("%d of %d records were left, %d have come: %w", left, r.made, len(s.came), err)
	}
	if r.Progress != nil {
		fmt.Fprintf(r.Progress, "%d records were left, and %d have come\n", left, len(s.came))
	}
	return s, errors.Join(r.readTopic(ctx, s), r.readLetters(ctx, s))
}

// drain accepts records until the group has none left.
func (r *run) drain(ctx context.Context, s *seen, left int64) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(r.Cluster.Bootstrap(), ",")...), kgo.ShareGroup(r.Name), kgo.ConsumeTopics(r.Name),
		kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	for left > 0 && ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, time.Second)
		fetches := cl.PollFetches(one)
		cancel()
		fetches.EachRecord(func(record *kgo.Record) {
			s.came[place{record.Partition, record.Offset}] = int16(record.DeliveryCount())
			record.Ack(kgo.AckAccept)
		})
		if now, err := r.Cluster.ShareLag(ctx, r.Name, r.Name, partitions); err == nil {
			left = now
		}
	}
	return ctx.Err()
}

// readTopic finds out which offsets have a record, with an ordinary consumer.
func (r *run) readTopic(ctx context.Context, s *seen) error {
	isolation := kgo.ReadUncommitted()
	if r.plan.isolation == "read_committed" {
		isolation = kgo.ReadCommitted()
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(r.Cluster.Bootstrap(), ",")...), kgo.ConsumeTopics(r.Name), kgo.KeepControlRecords(), kgo.FetchIsolationLevel(isolation))
	if err != nil {
		return err
	}
	defer cl.Close()
	s.markers, s.absent, s.atKill = map[place]bool{}, map[place]bool{}, map[place]bool{}
	for next := make([]int64, partitions); !slices.Equal(next, s.ends) && ctx.Err() == nil; {
		cl.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			p := record.Partition
			s.atKill[place{p, record.Offset}] = slices.ContainsFunc(r.kills, func(at time.Time) bool { return record.Timestamp.Sub(at).Abs() < killWindow })
			for o := next[p]; o < record.Offset; o++ {
				s.absent[place{p, o}] = true
			}
			if next[p] = min(record.Offset+1, s.ends[p]); record.Attrs.IsControl() {
				s.markers[place{p, record.Offset}], s.absent[place{p, record.Offset}] = true, true
			}
		})
	}
	return ctx.Err()
}

// readLetters reads the dead-letter topic, if there is one.
func (r *run) readLetters(ctx context.Context, s *seen) error {
	if r.plan.limitSource != limitFromBroker {
		return nil
	}
	letters, err := deadletter.Read(ctx, r.Cluster.Bootstrap(), "dlq."+r.Name)
	s.letters = map[place]bool{}
	for _, l := range letters {
		partition, _ := deadletter.Header(l, "__dlq.errors.partition")
		offset, _ := deadletter.Header(l, "__dlq.errors.offset")
		var at place
		if _, err := fmt.Sscan(partition+" "+offset, &at.partition, &at.offset); err != nil {
			return fmt.Errorf("dead letter %d: %w", l.Offset, err)
		}
		s.letters[at] = true
	}
	return err
}
