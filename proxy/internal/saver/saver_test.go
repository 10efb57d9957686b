package saver

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

const (
	testLock   = 15 * time.Second
	pausedWait = 500 * time.Millisecond
	roundTrip  = 5 * time.Millisecond
)

// partition has one waiting record, behind some aborted ones.
type partition struct {
	isEmpty, isSaved, isLocked bool
	aborted                    int
	attempts                   int16
}

// broker is a model of the partitions that a broker leads.
type broker struct {
	partitions []*partition
	queries    int
}

func newBroker(partitions int) *broker {
	b := new(broker)
	for range partitions {
		b.partitions = append(b.partitions, new(partition))
	}
	return b
}

func (b *broker) StartsAtEarliest() bool { return false }

func (b *broker) StartOffsets(of []policy.PartitionID) (saved, unsaved []policy.PartitionID) {
	b.queries++
	for _, id := range of {
		if b.partitions[id.Index].isSaved {
			saved = append(saved, id)
		} else {
			unsaved = append(unsaved, id)
		}
	}
	return saved, unsaved
}

func (b *broker) take(from []policy.PartitionID) []frames.Acquired {
	for _, id := range from {
		switch p := b.partitions[id.Index]; {
		case p.aborted > 0:
			p.aborted--
		case !p.isEmpty && !p.isLocked:
			p.isLocked = true
			p.attempts++
			return []frames.Acquired{{Partition: id, DeliveryCount: p.attempts}}
		}
	}
	return nil
}

func (b *broker) wantSavedByOneAttempt(t *testing.T) {
	t.Helper()
	for i, p := range b.partitions {
		if !p.isSaved || p.attempts != 1 {
			t.Fatalf("partition %d: got %+v, want it saved by one attempt", i, *p)
		}
	}
}

// member is a paused member with all partitions.
type member struct {
	Saver
	broker *broker
	fetch  Fetch
}

func newMember(b *broker) *member {
	m := &member{broker: b, fetch: Fetch{Member: Member{Group: "g", ID: "m"}, IsHeldBack: true}}
	for i := range b.partitions {
		m.fetch.Session = append(m.fetch.Session, policy.PartitionID{Index: int32(i)})
	}
	return m
}

// plan returns the change to a fetch, and a function that lets the broker serve the fetch.
func (m *member) plan() (change frames.SessionChange, serve func()) {
	change = m.Plan(&m.fetch, m.broker)
	return change, func() {
		resp := Response{WasTake: change.TakesOne, Lock: testLock}
		for _, released := range change.Release {
			p := m.broker.partitions[released.Partition.Index]
			p.isLocked = false
			p.isSaved = true
		}
		if change.TakesOne {
			resp.Hidden = m.broker.take(change.Add)
		}
		if !change.IsZero() {
			m.OnResponse(resp)
		}
	}
}

func (m *member) fetchOnce() frames.SessionChange {
	change, serve := m.plan()
	serve()
	return change
}

// fetchFor fetches as a client does, which waits after each response for its own time.
func (m *member) fetchFor(total, ownWait time.Duration) {
	for end := time.Now().Add(total); time.Now().Before(end); time.Sleep(roundTrip + ownWait) {
		if !m.fetchOnce().TakesOne {
			time.Sleep(pausedWait)
		}
	}
}

func TestEachPartitionIsSavedByOneAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		partitions, aborted int
		ownWait, within     time.Duration
	}{
		"a few":                             {partitions: 3, within: 2 * period},
		"many":                              {partitions: 500, within: 3 * period},
		"behind aborted records":            {partitions: 3, aborted: 10, within: 4 * period},
		"a member that fetches each period": {partitions: 1, ownWait: period - pausedWait - roundTrip, within: 8 * period},
	} {
		t.Run(name, func(t *testing.T) {
			for start := time.Duration(0); start < period; start += period / 5 {
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(start)
					m := newMember(newBroker(c.partitions))
					m.broker.partitions[0].aborted = c.aborted
					m.fetchFor(c.within, c.ownWait)
					m.broker.wantSavedByOneAttempt(t)
				})
			}
		})
	}
}

// All sidecars plan their fetches before the broker serves any, so a Release overtakes the takes of the others.
func TestSidecarsDoNotTakeAReleasedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(1)
		sidecars := []*member{newMember(b), newMember(b), newMember(b)}
		for end := time.Now().Add(4 * period); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			var fetches []func()
			for _, m := range sidecars {
				_, serve := m.plan()
				fetches = append(fetches, serve)
			}
			for _, serve := range fetches {
				serve()
			}
		}
		b.wantSavedByOneAttempt(t)
	})
}

func TestSavedPartitionsAreQueriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(&broker{partitions: []*partition{{isSaved: true}}})
		m.fetchFor(time.Minute, 0)
		if attempts := m.broker.partitions[0].attempts; attempts != 0 || m.broker.queries != 1 || m.NeedsFetch() {
			t.Errorf("got %d attempts and %d queries, and a drain waits: %v; want 0, 1 and false",
				attempts, m.broker.queries, m.NeedsFetch())
		}
	})
}

func TestBusyMemberTakesNothing(t *testing.T) {
	m := newMember(newBroker(1))
	m.fetch.IsBusy = true
	if change := m.fetchOnce(); !change.IsZero() {
		t.Errorf("got the change %+v, want none", change)
	}
}

func TestFirstFetchAfterThePauseUndoesAll(t *testing.T) {
	m := newMember(newBroker(2))
	m.fetchOnce()
	m.fetch.IsHeldBack = false
	m.fetch.TakesRecords = true

	other := Fetch{Member: Member{Group: "g", ID: "other"}, TakesRecords: true}
	if change := m.Plan(&other, m.broker); !change.IsZero() {
		t.Errorf("another member on the connection has got the change %+v, want none", change)
	}

	change := m.Plan(&m.fetch, m.broker)
	if !slices.Equal(change.Add, m.fetch.Session) || len(change.Release) != 1 || change.TakesOne {
		t.Errorf("got the change %+v, want all partitions and one Release", change)
	}

	m.OnResponse(Response{Refused: true})
	if change := m.fetchOnce(); !slices.Equal(change.Add, m.fetch.Session) {
		t.Errorf("after a refusal, the fetch adds %v, want all partitions again", change.Add)
	}
	if change := m.fetchOnce(); !change.IsZero() {
		t.Errorf("a later fetch has got the change %+v, want none", change)
	}
}

func TestDrainTakesRecordsThatHaveJustArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(&broker{partitions: []*partition{{isEmpty: true}, {isEmpty: true}, {isEmpty: true}}})
		m.fetchFor(releasesBegin, 0)

		m.broker.partitions[0].isEmpty = false
		m.broker.partitions[2].isEmpty = false
		m.fetch.Draining = true
		for fetches := 0; m.NeedsFetch(); fetches++ {
			if fetches > 2+maxEmptyTakes {
				t.Fatalf("the drain still waits after %d fetches, want its end", fetches)
			}
			m.fetchOnce()
		}

		if first, last := m.broker.partitions[0], m.broker.partitions[2]; !first.isLocked || !last.isLocked {
			t.Errorf("got %+v and %+v, want a record of each for the end of the session to release", *first, *last)
		}
	})
}
