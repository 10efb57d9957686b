package findings

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// How many locks long a partition must have stood still behind a record. The less speaks against a long job in a quiet
// hour, the longer that is.
const (
	locksIfRecordsWait = 2  // the window may be full, and something shows that records wait
	locksIfOvertaken   = 3  // the window may be full, or another member is idle although records wait
	locksIfAllQuiet    = 6  // the window may be full, but the other partitions of the topic have stopped too
	locksIfBusy        = 10 // the window is not full, and nothing tells the record from a long job

	// A broker delivers nothing beyond a window of offsets that begins at the first unsettled record. These are the
	// lowest value and the default of group.share.partition.max.record.locks.
	smallestWindow, defaultWindow = 100, 2000

	// defaultLock is that of brokers. It stands in where no line states the lock.
	defaultLock = 30_000_000
	// usualFactor is by how much a record must be older than the jobs that have finished.
	usualFactor = 2
)

// holding is a range of records that a member holds.
type holding struct {
	batch *batch
	first int64
	size  int64
	// until is 0 if the member holds them now. Otherwise it has left at that time, or its log ends there.
	until   int64
	renewed bool
}

// justLeft is how long a record can still count as blocking after its holder has left, if the partition has not gone on.
// People stop consumers before they collect logs, and collect them one after the other.
const justLeft = 5 * 60_000_000

// heldRecords returns by partition what is held now, and what was held until just now.
func (v *view) heldRecords() map[*partition][]holding {
	held := map[*partition][]holding{}
	for _, m := range v.ordered {
		for _, b := range m.batches {
			for i := range b.parts {
				d := &b.parts[i]
				until, counts := v.heldUntil(m, d)
				if !counts {
					continue
				}
				for r := range d.partition.history.Within(d.first, d.last) {
					if r.Value.highest <= d.count || r.Value.twice > 0 {
						held[d.partition] = append(held[d.partition], holding{b, r.First, r.Size(), until, d.is(renewed)})
					}
				}
			}
		}
	}
	return held
}

// heldUntil returns holding.until for a part, and whether it is a holding at all.
func (v *view) heldUntil(m *member, d *part) (until int64, counts bool) {
	status := d.lease.Status()
	switch {
	case d.is(finished) || status.Expired:
		return 0, false
	case status.State == story.Lapsed && !status.Last:
		until = status.Changed
	case status.State != story.Acquired:
		return 0, false
	case status.Overdue(v.Now) || v.hasEnded(m.origin):
		until = min(m.origin.last, status.Until)
	default:
		return 0, true
	}
	return until, v.options.Window == 0 && !d.is(acked) && v.now-until <= justLeft && d.partition.lastDelivery <= until
}

// blocked finds the partitions that stand still behind their oldest held record.
func (v *view) blocked() (found []Finding) {
	held := v.held
	if len(held) == 0 {
		return nil
	}
	type source struct {
		topicID string
		index   int32
	}
	highest := map[source]int64{} // in any group
	siblings := map[*topic][]*partition{}
	for key, p := range v.partitions {
		highest[source{key.topicID, key.index}] = max(highest[source{key.topicID, key.index}], p.highest)
		siblings[p.topic] = append(siblings[p.topic], p)
	}
	usual := map[*topic]*histogram{}
	idle := map[*topic]bool{}
	for p, all := range held {
		if !v.shows(p.topic) {
			continue
		}
		if usual[p.topic] == nil {
			total := p.topic.periods.sum()
			usual[p.topic] = &total.holds
		}
		s := v.stallOf(p, all)
		s.usual = usual[p.topic]
		s.elsewhere = highest[source{p.topic.id, p.index}] - p.highest
		if !s.longerThan(locksIfRecordsWait) {
			continue
		}
		s.compareWith(siblings[p.topic], held)
		if _, known := idle[p.topic]; !known {
			idle[p.topic] = v.hasIdleMember(p.topic, held)
		}
		s.peerIsIdle = idle[p.topic]
		if s.blocks() {
			found = append(found, s.finding())
		}
	}
	return found
}

// stall is a partition with its oldest held record, and what is known about the records behind it.
type stall struct {
	holding
	partition *partition
	lock      int64
	now       int64
	since     int64 // the delivery of the record
	age       int64
	still     int64 // time since the partition last delivered a record for the first time
	held      int64 // records of the partition
	window    int64 // of the broker; 0 if it is unknown
	usual     *histogram

	asked     bool // the broker has answered
	settled   bool // it says that the record is settled by now
	lag       int64
	waiting   int64 // by its answer
	elsewhere int64 // later offsets that only other groups have received

	siblingsGoOn, siblingsQuiet bool
	peerIsIdle                  bool
}

func (v *view) stallOf(p *partition, all []holding) *stall {
	s := &stall{holding: all[0], partition: p, now: v.now, window: v.configOf(p.topic).Number(sharelag.Window)}
	for _, h := range all {
		if h.until == 0 {
			s.held += h.size
		}
		if h.first < s.first || h.first == s.first && h.batch.acquired > s.batch.acquired {
			s.holding = h
		}
	}
	s.lock = s.batch.lock
	if s.lock == 0 {
		s.lock = max(p.topic.lock, defaultLock)
	}
	s.since = s.batch.acquired
	end := cmp.Or(s.until, v.now)
	s.age = end - s.since
	s.still = end - max(p.advanced, s.since)
	if told := v.Brokers.Partition(p.topic.group.name, p.topic.id, p.index); told != nil && told.Lag != nil && v.presentOf(p.topic) > v.asked-historicAfter {
		s.asked = true
		s.settled = told.Start > s.first
		s.lag = *told.Lag
		s.waiting = max(s.lag-max(s.held, s.size), 0)
	}
	return s
}

// compareWith looks at the other partitions of the topic. Those with held records may be blocked themselves.
func (s *stall) compareWith(siblings []*partition, held map[*partition][]holding) {
	stopped := s.since + s.age - s.still
	for _, p := range siblings {
		switch {
		case p == s.partition:
		case p.advanced > stopped+s.lock:
			s.siblingsGoOn = true
		case len(held[p]) == 0:
			s.siblingsQuiet = true
		}
	}
}

func (s *stall) longerThan(locks int64) bool { return s.still >= locks*s.lock }

// span returns the number of offsets from the record to the latest that was delivered.
func (s *stall) span() int64 { return s.partition.highest - s.first + 1 }

// hasRoom reports whether the broker's window is certain not to be full.
func (s *stall) hasRoom() bool { return s.span() < max(s.window, smallestWindow) }

// starves reports whether another member gets nothing although records wait. A broker's lag can be some acknowledgements
// behind, so it proves that only beyond the offsets in flight.
func (s *stall) starves() bool { return s.peerIsIdle && (s.lag > s.span() || s.elsewhere > 0) }

// blocks is the rule.
func (s *stall) blocks() bool {
	switch {
	case s.settled || s.asked && s.waiting == 0:
		return false
	case s.age <= usualFactor*s.usual.quantile(0.99):
		return false
	case s.hasRoom() && s.starves():
		return s.longerThan(locksIfOvertaken)
	case s.hasRoom():
		nothingMore := s.asked && s.lag <= s.span()
		return !nothingMore && s.longerThan(locksIfBusy) && s.age > usualFactor*s.usual.quantile(1)
	case s.asked || s.elsewhere > 0 || s.span() >= defaultWindow:
		return true
	case s.siblingsQuiet && !s.siblingsGoOn:
		return s.longerThan(locksIfAllQuiet)
	}
	return s.longerThan(locksIfOvertaken)
}

// hasIdleMember reports whether a member of a topic is there and holds nothing.
func (v *view) hasIdleMember(t *topic, held map[*partition][]holding) bool {
	busy := map[*member]bool{}
	for _, all := range held {
		for _, h := range all {
			busy[h.batch.member] = true
		}
	}
	return slices.ContainsFunc(v.ordered, func(m *member) bool {
		return !busy[m] && !v.isGone(m) && m.worksOn(t)
	})
}

func (s *stall) finding() Finding {
	p, m := s.partition, s.batch.member
	record := p.record(s.first)
	f := Finding{
		Group: m.group, Basis: Inferred,
		Topic: record.Topic, Partition: &record.Partition, Offset: &record.Offset, Example: record,
		Proxy: m.client.proxy, ClientID: m.client.id, Host: m.host, MemberID: m.id,
		span: span{s.since, s.since + s.age, s.until == 0}, AgeMs: s.age / 1000, LockMs: s.lock / 1000,
		Advice: "Find out why the member does not finish this record. If you restart it, the record goes to another member.",
	}
	f.Text = fmt.Sprintf("%s blocks its partition: %s has held it for %s.", name(record.String()), m.client.title(), duration(s.age))

	renewal := fmt.Sprintf("The member keeps renewing the lock of %s.", duration(s.lock))
	if s.until > 0 {
		f.Text = fmt.Sprintf("%s has blocked its partition: %s held it for %s.", name(record.String()), m.client.title(), duration(s.age))
		f.Advice = "Find out why the member did not finish this record. It goes to the next member, and may block again."
		renewal = fmt.Sprintf("The member renewed the lock of %s until it left or its log ends, %s ago. Nobody has received the record since.",
			duration(s.lock), duration(s.now-s.until))
	}
	if s.usual.records() > 0 {
		renewal += fmt.Sprintf(" 99 %% of the other records took %s or less.", duration(s.usual.quantile(0.99)))
	}
	still := fmt.Sprintf("The partition has delivered nothing new for %s", duration(s.still))
	if s.siblingsGoOn {
		still += ", while others of the topic have"
	}
	if !s.hasRoom() {
		still += fmt.Sprintf(". It stopped %s after this one, as it does when the broker's window is full", count(s.span()-1, "offset"))
	}
	waiting := "The log cannot show whether records wait: an idle producer looks the same."
	switch {
	case s.asked:
		f.Basis = Seen
		f.Records = s.waiting
		waiting = fmt.Sprintf("The broker says that %s %s behind it.", count(s.waiting, "record"), verb(s.waiting, "waits", "wait"))
	case s.elsewhere > 0:
		waiting = fmt.Sprintf("Another group has received %s that this one has not.", count(s.elsewhere, "later offset"))
	}
	f.Evidence = []string{renewal, still + ".", waiting}
	if s.hasRoom() && (s.window > 0 || !s.starves()) {
		f.Basis = Inferred
		f.Evidence = append(f.Evidence, "The broker's window is not full. If this is only a long job, more members let the other records pass.")
	}
	if s.held > 1 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("It is the first of %s records of the partition that are held.", Number(s.held)))
	}
	if s.renewed {
		suggestRule(&f, m.origin)
	}
	return f
}
