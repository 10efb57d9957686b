package redrive

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

var seeds = flag.Int("seeds", 12, "number of seeds for TestEachFailedRecordIsUndecidedOrSettledOnce")

// mix does random things to a dead-letter topic, many of them at the same time.
type mix struct {
	*virtualRig
	random   *rand.Rand
	running  sync.WaitGroup
	failed   int // the offsets below it have dead letters
	accepted map[int64]bool
}

func TestEachFailedRecordIsUndecidedOrSettledOnce(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				m := &mix{virtualRig: r, random: rand.New(rand.NewPCG(uint64(seed), 0)), accepted: map[int64]bool{}}
				steps := []func(){m.fail, m.fail, m.sendRounds, m.redrive, m.redrive, m.redrive, m.discard, m.purge}
				pauses := []time.Duration{0, 0, 5 * time.Millisecond, time.Second, 8 * time.Second}
				r.pretendGroup()
				m.fail()
				for range 25 {
					steps[m.random.IntN(len(steps))]()
					time.Sleep(pauses[m.random.IntN(len(pauses))])
				}
				m.running.Wait()
				m.checkRecords(false)

				time.Sleep(time.Minute)
				o := r.options()
				o.Include = []string{causeDeliveryLimit, IncludeScheduled}
				if result, err := Run(r.t.Context(), o); err != nil || result.Unsettled() != 0 {
					r.t.Fatalf("the last redrive: got %+v, %v", result, err)
				}
				m.checkRecords(true)
			})
		})
	}
}

func (m *mix) fail() {
	var records []*kgo.Record
	for range 1 + m.random.IntN(30) {
		offset := m.failed
		m.failed++
		isUncertain := m.random.IntN(8) == 0
		isScheduled := m.random.IntN(3) == 0
		delay := []time.Duration{0, 10 * time.Second, time.Hour}[m.random.IntN(3)]
		add := func(change func(*letter.Letter)) {
			describe := func(l *letter.Letter) {
				l.TopicID = codec.UUID(m.cluster.TopicInfo("orders").TopicID)
				l.LimitUnknown = isUncertain
				l.DeliveryCount = 2
				change(l)
			}
			if isScheduled {
				records = append(records, m.scheduled(offset, delay, describe))
			} else {
				records = append(records, dead(offset, describe))
			}
		}

		add(func(*letter.Letter) {})
		switch m.random.IntN(10) {
		case 0:
			add(func(*letter.Letter) {})
		case 1:
			add(func(l *letter.Letter) { l.Strip("not kept") })
		case 2:
			m.accepted[int64(offset)] = true
			add(func(l *letter.Letter) {
				l.Reason, l.Time, l.Payload, l.Source = letter.AcceptedLater, time.Now(), letter.Omitted, nil
			})
		}
	}
	put(m.t, m.client, records...)
}

func (m *mix) randomFilter() Filter {
	if m.random.IntN(2) == 0 {
		return Filter{}
	}
	return m.options("partition=" + strconv.Itoa(m.random.IntN(3))).Filter
}

// spawn runs a command, which two times in three is killed or frozen after one of its first writes. Its error is no
// fault.
func (m *mix) spawn(command func(client []kgo.Opt)) {
	outage := []time.Duration{0, 15 * time.Second, forever}[m.random.IntN(3)]
	writes := 1 + m.random.IntN(8)
	l := &link{rig: m.virtualRig, breaksAt: func(request []byte) time.Duration {
		if !isRequest(request, kmsg.Produce) && !isRequest(request, kmsg.EndTxn) && !isRequest(request, kmsg.DeleteRecords) {
			return 0
		}
		if writes--; writes != 0 {
			return 0
		}
		return outage
	}}
	m.running.Go(func() { command(l.options()) })
}

// commandContext ends a command whose link is gone for good.
func (m *mix) commandContext() context.Context {
	ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Minute)
	m.t.Cleanup(cancel)
	return ctx
}

func (m *mix) redrive() {
	o := Options{Topic: "dlq.orders", Filter: m.randomFilter(), BatchRecords: 1 + m.random.IntN(3)}
	o.To = []string{"", "", "retry"}[m.random.IntN(3)]
	o.Include = [][]string{nil, {IncludeScheduled}}[m.random.IntN(2)]
	o.Limit = []int{0, 0, 7}[m.random.IntN(3)]
	o.Rate = []int{0, 5}[m.random.IntN(2)]
	m.spawn(func(client []kgo.Opt) {
		o.Client = client
		_, _ = Run(m.commandContext(), o)
	})
}

func (m *mix) sendRounds() {
	o := m.schedulerOptions("orders")
	o.Name = strconv.Itoa(m.random.IntN(2)) // some are rivals
	m.spawn(func(client []kgo.Opt) {
		o.Client = client
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
		defer cancel()
		_ = RunScheduler(ctx, o)
	})
}

func (m *mix) discard() {
	filter := m.options(fmt.Sprintf("offset.in=%d,%d,%d", m.random.IntN(m.failed), m.random.IntN(m.failed), m.failed-1)).Filter
	m.spawn(func(client []kgo.Opt) {
		_, _ = Discard(m.commandContext(), DiscardOptions{Client: client, Topic: "dlq.orders", Filter: filter})
	})
}

func (m *mix) purge() {
	filter := m.randomFilter()
	m.spawn(func(client []kgo.Opt) {
		_, _ = Purge(m.commandContext(), PurgeOptions{Client: client, Topic: "dlq.orders", Filter: filter})
	})
}

func (m *mix) checkRecords(isAllSettled bool) {
	m.t.Helper()
	copies := map[int64]int{}
	for _, record := range append(m.arrived("orders"), m.arrived("retry")...) {
		offset, _ := strconv.ParseInt(string(record.Value), 10, 64)
		copies[offset]++
	}
	discarded := map[int64]bool{}
	m.check(ReadReplays(m.t.Context(), m.opts, func(replay Replay) {
		discarded[replay.Offset] = discarded[replay.Offset] || replay.DiscardedFor != ""
	}, func(string) {}))

	if c := m.recordCounts(); c.Failed != c.Open+c.Unconfirmed+c.Scheduled+c.Replayed+c.Discarded+c.Accepted || c.Failed != len(m.states()) {
		m.t.Errorf("got %+v, want the sum of %d records", c, len(m.states()))
	}

	states := m.states()
	for offset := range int64(m.failed) {
		isUndecided := slices.Contains([]string{stateOpen, stateUnconfirmed, stateScheduled}, states[offset])
		switch {
		case copies[offset] > 1, copies[offset] == 1 && m.accepted[offset]:
			m.t.Errorf("record %d was replayed %d times (accepted: %v)", offset, copies[offset], m.accepted[offset])
		case isUndecided && isAllSettled:
			m.t.Errorf("record %d is %s after a redrive that has left none", offset, states[offset])
		case !isUndecided && copies[offset] == 0 && !discarded[offset] && !m.accepted[offset]:
			m.t.Errorf("record %d is lost: its state is %q", offset, states[offset])
		}
	}
}
