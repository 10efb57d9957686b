// Package saver makes a broker save the start offsets of a paused group. It uses no sockets. Start with [Saver.Plan].
//
// A broker saves a group's start offset in a partition only when the first delivery from it ends. Until then, a restart
// makes the group skip the records that a pause holds back. So the proxy ends one delivery itself. It narrows a fetch
// of a waiting member to the unsaved partitions and takes one record, which the client never sees. A later fetch
// releases the record. That costs the record one delivery attempt. The proxy adds no share request, so the session's
// epochs stay as they are.
//
// The same fetch makes the broker choose the start offset of a new partition, which it does not do for a fetch of 0
// records.
package saver

import (
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// Another proxy must not take a released record again, on the word of a response from before the Release. Proxies
// share nothing but the time. So all take records in one part of a period, and release them in another.
const (
	period        = 5 * time.Second
	takingEnds    = 2 * time.Second
	releasesBegin = 2500 * time.Millisecond
	releasesEnd   = 4500 * time.Millisecond
	// overdue is when a step no longer waits for its part of the period, which a member that rarely fetches can miss.
	overdue = 2 * period
	// minHiddenTime lets all proxies finish the first takes of a pause, which ignore the period.
	minHiddenTime = time.Second
)

const (
	// maxResponseAge is how long a partition counts as unsaved after the broker has said so.
	maxResponseAge = releasesBegin - takingEnds
	// maxEmptyTakes ends a round. A take is also empty if the broker has only discarded an aborted record.
	maxEmptyTakes = 4
	// resetRetention is how long a group's share.auto.offset.reset counts as known.
	resetRetention = 5 * time.Minute
)

// Broker queries the broker of the share session about the member's group. Its methods wait for the response.
type Broker interface {
	// StartOffsets sorts partitions. A partition that the broker says nothing about is in neither result.
	StartOffsets(of []policy.PartitionID) (saved, unsaved []policy.PartitionID)
	// StartsAtEarliest reports whether share.auto.offset.reset is known to be earliest. Such a group skips nothing.
	StartsAtEarliest() bool
}

// Member identifies the owner of a share session.
type Member struct{ Group, ID string }

// Fetch describes a ShareFetch after flow control.
type Fetch struct {
	Member Member
	Opens  bool // it opens the share session
	// Session has all partitions that the client expects in its session. It is nil if they are not known.
	Session []policy.PartitionID
	// SetUp has the partitions that the fetch adds, if a limit would keep the broker from setting them up.
	SetUp        []policy.PartitionID
	IsHeldBack   bool // by a pause or a rate limit
	IsBusy       bool // the member holds or acknowledges records, or a policy changes the response
	TakesRecords bool // the client gets what the fetch acquires
	Draining     bool
}

func (f *Fetch) isIdle() bool { return f.IsHeldBack && !f.IsBusy }

// Saver is the state of one connection. The zero value is ready. Only one goroutine may call Plan, and any may call the
// other methods.
type Saver struct {
	mu     sync.Mutex
	member Member
	state
}

type state struct {
	saved         map[policy.PartitionID]bool
	isEarliest    bool
	resetReadAt   time.Time
	roundAt       time.Time // when the broker was last queried about the whole session
	hadDrainRound bool
	mayHaveWork   bool // the member is held back, and no round has found all its partitions saved

	targets    []policy.PartitionID // unsaved, and the round has not taken a record from them yet
	emptyTakes int                  // in a row
	isTaking   bool                 // a take has no response yet
	tookAt     time.Time            // when a take last got a record

	hidden  []hiddenRange
	restore []policy.PartitionID // the client's session, while the broker's may lack some of it
}

// hiddenRange was taken, and is not released yet.
type hiddenRange struct {
	frames.Acquired
	takenAt, lockEndsAt time.Time
}

// Plan returns what to change in a fetch. Call it for each fetch that leaves its session open, and report the response
// to a changed fetch with OnResponse.
func (s *Saver) Plan(f *Fetch, broker Broker) frames.SessionChange {
	s.mu.Lock()
	defer s.mu.Unlock()

	if f.Member != s.member && len(s.restore) > 0 { // the other member's session needs what is remembered
		return frames.SessionChange{}
	}
	if f.Member != s.member {
		s.member = f.Member
		s.state = state{}
	}
	if f.Opens { // a reset or a deletion of the group's offsets may have come between the sessions
		s.state = state{hidden: s.hidden, isTaking: s.isTaking}
	}
	if !f.IsHeldBack && len(f.SetUp)+len(s.hidden)+len(s.restore) == 0 {
		s.targets = nil
		s.mayHaveWork = false
		return frames.SessionChange{}
	}

	s.hidden = slices.DeleteFunc(s.hidden, func(h hiddenRange) bool { return time.Now().After(h.lockEndsAt) })
	if take := s.choosePartitions(f, broker); len(take) > 0 {
		s.isTaking = true
		s.restore = slices.Clone(f.Session)
		return frames.SessionChange{Add: take, Forget: without(f.Session, take), TakesOne: true}
	}

	change := frames.SessionChange{Add: s.restore}
	if !f.Opens { // a broker refuses acknowledgements there
		s.addDueReleases(&change, f)
	}
	return change
}

// choosePartitions returns the partitions from which a fetch is to take a record. The caller holds the lock.
func (s *Saver) choosePartitions(f *Fetch, broker Broker) []policy.PartitionID {
	if !f.isIdle() || time.Since(s.roundAt) > maxResponseAge {
		s.targets = nil
	}
	if !f.isIdle() || f.Session == nil {
		s.mayHaveWork = f.IsHeldBack && f.Session != nil
	}

	switch {
	case f.Session == nil || s.isTaking:
		return nil
	case len(f.SetUp) > 0:
		return s.findUnsaved(f.SetUp, f, broker)
	case f.isIdle() && len(s.targets) == 0 && s.isRoundDue(f):
		s.targets = s.findUnsaved(f.Session, f, broker)
		s.roundAt = time.Now()
		s.emptyTakes = 0
		s.hadDrainRound = f.Draining
		s.mayHaveWork = len(s.targets) > 0
	}

	s.targets = slices.DeleteFunc(s.targets, func(p policy.PartitionID) bool { return !slices.Contains(f.Session, p) })
	return slices.Clone(s.targets)
}

// isRoundDue reports whether to query the broker, and take records. The caller holds the lock.
func (s *Saver) isRoundDue(f *Fetch) bool {
	if f.Draining { // the session ends before the next period
		return !s.hadDrainRound || s.wasRoundCutShort()
	}

	elapsed := elapsedInPeriod()
	sinceRound := time.Since(s.roundAt)
	if elapsed < takingEnds && (sinceRound > elapsed || s.wasRoundCutShort()) {
		return true
	}
	return sinceRound > overdue
}

// wasRoundCutShort reports whether the latest round may have left partitions with records. The caller holds the lock.
func (s *Saver) wasRoundCutShort() bool {
	return s.mayHaveWork && s.tookAt.After(s.roundAt) && s.emptyTakes < maxEmptyTakes
}

func elapsedInPeriod() time.Duration { return time.Duration(time.Now().UnixNano()) % period }

// findUnsaved returns the given partitions in which the group could skip records. The caller holds the lock, which
// is released meanwhile, because the responses to earlier fetches come first.
func (s *Saver) findUnsaved(of []policy.PartitionID, f *Fetch, broker Broker) []policy.PartitionID {
	unknown := slices.DeleteFunc(slices.Clone(of), func(p policy.PartitionID) bool {
		return s.saved[p] || slices.ContainsFunc(s.hidden, func(h hiddenRange) bool { return h.Partition == p })
	})
	knowsReset := time.Since(s.resetReadAt) < resetRetention
	if len(unknown) == 0 || (knowsReset && s.isEarliest) {
		return nil
	}

	s.mu.Unlock()
	saved, unsaved := broker.StartOffsets(unknown)
	readsReset := len(unsaved) > 0 && !knowsReset
	isEarliest := readsReset && broker.StartsAtEarliest()
	s.mu.Lock()

	if readsReset {
		s.isEarliest = isEarliest
		s.resetReadAt = time.Now()
	}
	s.recordSaved(saved, f.Session)
	if isEarliest {
		return nil
	}
	return unsaved
}

// recordSaved also forgets the partitions that have left the session. The caller holds the lock.
func (s *Saver) recordSaved(saved, session []policy.PartitionID) {
	before := s.saved
	s.saved = map[policy.PartitionID]bool{}
	for _, p := range session {
		if before[p] {
			s.saved[p] = true
		}
	}
	for _, p := range saved {
		s.saved[p] = true
	}
}

// addDueReleases moves hidden records to a change. The caller holds the lock.
func (s *Saver) addDueReleases(change *frames.SessionChange, f *Fetch) {
	elapsed := elapsedInPeriod()
	isTimeToRelease := releasesBegin <= elapsed && elapsed < releasesEnd

	s.hidden = slices.DeleteFunc(s.hidden, func(h hiddenRange) bool {
		if !slices.Contains(f.Session, h.Partition) { // naming the partition would add it again, so the lock ends it
			return true
		}

		age := time.Since(h.takenAt)
		isDue := f.TakesRecords || age > overdue || (isTimeToRelease && age >= minHiddenTime)
		if isDue {
			change.Release = append(change.Release, h.Acquired)
		}
		return isDue
	})
}

// Response is the broker's response to a changed fetch.
type Response struct {
	WasTake bool // the change had TakesOne
	Refused bool // it has an error for the whole request, so the session may be as it was
	Hidden  []frames.Acquired
	Lock    time.Duration
}

// OnResponse records the response to a changed fetch.
func (s *Saver) OnResponse(resp Response) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !resp.WasTake {
		if !resp.Refused && !s.isTaking {
			s.restore = nil
		}
		return
	}

	now := time.Now()
	s.isTaking = false
	s.emptyTakes++
	for _, acquired := range resp.Hidden {
		s.hidden = append(s.hidden, hiddenRange{Acquired: acquired, takenAt: now, lockEndsAt: now.Add(resp.Lock)})
		s.targets = slices.DeleteFunc(s.targets, func(p policy.PartitionID) bool { return p == acquired.Partition })
		s.emptyTakes = 0
		s.tookAt = now
	}
	if s.emptyTakes >= maxEmptyTakes {
		s.targets = nil
	}
}

// NeedsFetch reports whether a drain must let another fetch pass before it ends the session. The end of the session
// releases the hidden records.
func (s *Saver) NeedsFetch() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mayHaveWork && (!s.hadDrainRound || len(s.targets) > 0 || s.wasRoundCutShort())
}

// TookRecordSince reports whether a take has got a record after a time.
func (s *Saver) TookRecordSince(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tookAt.After(t)
}

func without(all, except []policy.PartitionID) []policy.PartitionID {
	return slices.DeleteFunc(slices.Clone(all), func(p policy.PartitionID) bool { return slices.Contains(except, p) })
}
