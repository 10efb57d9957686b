package findings

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// How many lock durations a partition must have stalled behind a record to count as blocked. The more the stall looks
// like a long job in a quiet hour, the longer it must last.
const (
	locksIfRecordsWait = 2  // the window may be full, and something shows that records wait
	locksIfOvertaken   = 3  // the window may be full, or another member is idle although records wait
	locksIfAllQuiet    = 6  // the window may be full, but the other partitions of the topic have stopped too
	locksIfBusy        = 10 // the window is not full, and nothing tells the record from a long job

	// A broker delivers nothing beyond a window of offsets that begins at the first unsettled record. This is its
	// default.
	defaultWindow = 2000

	// usualFactor is by how much a record must be older than the jobs that have finished.
	usualFactor = 2
)

// findBlockedPartitions finds the partitions that stand still behind their oldest held record.
func findBlockedPartitions(v *ledger.View) (found []Finding) {
	held := v.Held
	if len(held) == 0 {
		return nil
	}

	usual := map[*ledger.Topic]*timeline.Histogram{}
	idle := map[*ledger.Topic]bool{}
	for p, all := range held {
		if !v.IsSelected(p.Topic) {
			continue
		}
		if usual[p.Topic] == nil {
			total := p.Topic.Periods.Sum()
			usual[p.Topic] = &total.Holds
		}

		s := newPartitionStall(v, p, all)
		s.usualHolds = usual[p.Topic]
		if !s.hasLastedLockPeriods(locksIfRecordsWait) {
			continue
		}
		if _, known := idle[p.Topic]; !known {
			idle[p.Topic] = hasIdleMember(v, p.Topic, held)
		}

		s.othersQuiet = len(v.Accounts[p.Topic]) > 1 &&
			!slices.ContainsFunc(v.Accounts[p.Topic], func(account *ledger.Account) bool {
				return account.Partition != p &&
					(held[account.Partition] != nil ||
						account.AdvancedAt > max(p.AdvancedAt, s.deliveredAt).Add(s.lock))
			})

		s.peerIsIdle = idle[p.Topic] || s.wasAnotherMemberReadyForRecords(v)
		if s.isBlockingPartition() {
			found = append(found, s.newBlockedFinding(v))
		}
	}

	return found
}

// partitionStall is a partition with its oldest held record, and what is known about the records behind it.
type partitionStall struct {
	ledger.Holding
	partition   *ledger.Partition
	lock        micros.Duration
	now         micros.Time
	deliveredAt micros.Time
	age         micros.Duration
	// time since the partition last delivered a record for the first time, unless a limit has kept it from that
	stalledFor  micros.Duration
	heldRecords int64 // in the whole partition
	window      int64 // the broker's limit on offsets in flight; 0 if it is unknown
	usualHolds  *timeline.Histogram

	hasBrokerLag bool // the three fields below are valid
	settled      bool // the broker reports the record as settled by now
	lag          int64
	waiting      int64 // the part of the lag that no member holds

	othersQuiet bool // the other partitions of the topic have stopped, too, and hold nothing
	peerIsIdle  bool // at some time in the stall
}

func newPartitionStall(v *ledger.View, p *ledger.Partition, holdings []ledger.Holding) *partitionStall {
	s := &partitionStall{
		Holding:   holdings[0],
		partition: p,
		now:       v.End,
		window:    v.GroupConfig(p.Topic).Number(sharelag.Window),
	}

	for _, h := range holdings {
		if h.Until == 0 {
			s.heldRecords += h.Size
		}
		if h.First < s.First || (h.First == s.First && h.Batch.Acquired > s.Batch.Acquired) {
			s.Holding = h
		}
	}

	s.lock = s.Batch.Lock
	if s.lock == 0 {
		s.lock = max(p.Topic.Lock, ledger.DefaultLock)
	}

	s.deliveredAt = s.Batch.Acquired
	end := cmp.Or(s.Until, v.End)
	s.age = end.Sub(s.deliveredAt)

	still := ledger.Span{From: max(p.AdvancedAt, s.deliveredAt), To: end}
	// a full window stops the partition with or without a limit
	if s.inFlightOffsetCount() < cmp.Or(s.window, defaultWindow) {
		still = v.LongestUnlimited(s.Batch.Member, still)
	}

	s.stalledFor = still.Length()
	if reported := v.Brokers.Partition(p.Topic.Group.Name, p.Topic.ID, p.Index); reported != nil &&
		reported.Lag != nil &&
		v.LogCompleteUntil(p.Topic) > v.QueriedAt.Add(-ledger.HistoricAfter) {
		s.hasBrokerLag = true
		s.settled = reported.Start > s.First
		s.lag = *reported.Lag
		s.waiting = max(s.lag-max(s.heldRecords, s.Size), 0)
	}
	return s
}

func (s *partitionStall) hasLastedLockPeriods(locks int64) bool {
	return s.stalledFor >= micros.Duration(locks)*s.lock
}

// inFlightOffsetCount returns the number of offsets from the record to the latest that was delivered.
func (s *partitionStall) inFlightOffsetCount() int64 { return s.partition.Highest - s.First + 1 }

// inFlightWindowHasCapacity reports whether the broker's window is certain not to be full.
func (s *partitionStall) inFlightWindowHasCapacity() bool {
	return s.inFlightOffsetCount() < max(s.window, ledger.MinRecordLocks)
}

// starvesAnotherMember reports whether another member gets nothing although records wait. A broker's lag can be some
// acknowledgements behind, so it proves that only beyond the offsets in flight.
func (s *partitionStall) starvesAnotherMember() bool {
	return s.peerIsIdle && s.lag > s.inFlightOffsetCount()
}

// isBlockingPartition reports whether the held record keeps other records from being delivered.
func (s *partitionStall) isBlockingPartition() bool {
	switch {
	case s.settled || (s.hasBrokerLag && s.waiting == 0):
		return false
	case s.age <= usualFactor*s.usualHolds.Quantile(0.99):
		return false
	case s.inFlightWindowHasCapacity() && s.starvesAnotherMember():
		return s.hasLastedLockPeriods(locksIfOvertaken)
	case s.inFlightWindowHasCapacity():
		nothingMore := s.hasBrokerLag && s.lag <= s.inFlightOffsetCount()
		return !nothingMore && s.hasLastedLockPeriods(locksIfBusy) && s.age > usualFactor*s.usualHolds.Quantile(1)
	case s.hasBrokerLag || s.inFlightOffsetCount() >= defaultWindow:
		return true
	case s.othersQuiet:
		return s.hasLastedLockPeriods(locksIfAllQuiet)
	}

	return s.hasLastedLockPeriods(locksIfOvertaken)
}

// hasIdleMember reports whether a member of a topic is there and holds nothing, although it may.
func hasIdleMember(v *ledger.View, t *ledger.Topic, held map[*ledger.Partition][]ledger.Holding) bool {
	busy := map[*ledger.Member]bool{}
	for _, all := range held {
		for _, h := range all {
			busy[h.Batch.Member] = true
		}
	}
	return slices.ContainsFunc(v.Members, func(m *ledger.Member) bool {
		isIdle := !busy[m] && !v.IsGone(m)
		return isIdle && m.WorksOn(t) && !wasMemberThrottled(v, m, v.Present())
	})
}

// wasAnotherMemberReadyForRecords reports whether another member has been ready for more records during the stall. It
// may hold some just now.
func (s *partitionStall) wasAnotherMemberReadyForRecords(v *ledger.View) bool {
	during := ledger.Span{From: max(s.partition.AdvancedAt, s.deliveredAt).Add(s.lock), Ongoing: true}
	return slices.ContainsFunc(v.Series[s.partition.Topic], func(peer *ledger.Series) bool {
		m := peer.Member
		peerFinishedBatch := m.ID != s.Batch.Member.ID && peer.During(during).Batches > 0
		return peerFinishedBatch && !v.IsGone(m) && !wasMemberThrottled(v, m, v.Present())
	})
}

func (s *partitionStall) newBlockedFinding(v *ledger.View) Finding {
	p := s.partition
	m := s.Batch.Member
	record := p.Record(s.First)
	f := Finding{
		Kind:      Blocked,
		Group:     m.Group,
		Basis:     Inferred,
		Topic:     record.Topic,
		Partition: &record.Partition,
		Offset:    &record.Offset,
		Example:   record,
		Proxy:     m.Client.Proxy,
		ClientID:  m.Client.ID,
		Host:      m.Host,
		MemberID:  m.ID,
		span:      ledger.Span{From: s.deliveredAt, To: s.deliveredAt.Add(s.age), Ongoing: s.Until == 0},
		AgeMs:     s.age.Milliseconds(),
		LockMs:    s.lock.Milliseconds(),
		Advice: "Find out why the consumer is not finishing this record. " +
			"Restarting the consumer counts as a delivery attempt for the record.",
	}

	renewal := fmt.Sprintf("The client keeps renewing the record's lock (lock duration: %s).", formatMicros(s.lock))
	if s.Until > 0 {

		f.Advice = "Find out why the consumer did not finish this record. The record goes to the next member, and " +
			"may block the partition again."
		renewal = fmt.Sprintf("The client renewed the record's lock (lock duration: %s) until it left or its audit "+
			"log ends, %s ago. No member has received the record since.",
			formatMicros(s.lock), formatMicros(s.now.Sub(s.Until)))
	}

	if s.usualHolds.Count() > 0 {
		renewal += fmt.Sprintf(" 99 %% of the other records took %s or less.",
			formatMicros(s.usualHolds.Quantile(0.99)))
	}

	still := fmt.Sprintf("No new record has been delivered from the partition for %s", formatMicros(s.stalledFor))
	if !s.inFlightWindowHasCapacity() {
		still += fmt.Sprintf(". The broker delivered %s past this record and then stopped, probably at its limit "+
			"for records in flight",
			english.GroupedCount(s.inFlightOffsetCount()-1, "offset"))
	}

	waiting := "The audit log cannot show whether other records are waiting: the producer may just be idle."
	if s.hasBrokerLag {
		f.Basis = Seen
		f.Records = s.waiting
		waiting = fmt.Sprintf("The broker reports that %s %s behind this record.",
			english.GroupedCount(s.waiting, "record"), english.OneOrMany(s.waiting, "is waiting", "are waiting"))
	}

	f.Evidence = []string{renewal, still + ".", waiting}
	if s.inFlightWindowHasCapacity() && (s.window > 0 || !s.starvesAnotherMember()) {
		f.Basis = Inferred
		f.Evidence = append(f.Evidence, "The broker's limit for records in flight is not reached.")
	}
	if s.heldRecords > 1 {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("This record is the oldest of %s records that members hold in the partition.",
				english.GroupDigits(s.heldRecords)))
	}
	f.Text = s.describe(v, f.Basis)
	if s.Renewed {
		s.suggestRemedy(v, &f)
	}

	return f
}

func (s *partitionStall) describe(v *ledger.View, basis Basis) string {
	hedge := ""
	if basis == Inferred {
		hedge = " probably"
	}

	format := "Record %s is%s blocking its partition: %s has held it for %s."
	if s.Until > 0 {
		format = "Record %s%s blocked its partition: %s held it for %s."
	}
	return fmt.Sprintf(format, bareName(s.partition.Record(s.First).String()), hedge,
		clientDisplayName(v, s.Batch.Member.Client.ClientKey), formatMicros(s.age))
}
