package journal

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

func newJournal(t *testing.T) *Journal {
	t.Helper()
	dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
	if err := dir.Open(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { dir.Close() })
	j, err := New(Config{Dir: dir, Stream: "s", Intents: true, FileBytes: 8 << 20, MemoryBytes: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { j.Close() })
	return j
}

func entryOf(owner fair.Owner) *Entry {
	e := NewEntry(owner)
	e.Data = append(e.Data, make([]byte, 300)...)
	return e
}

// A member of many partitions causes an entry for each with every fetch, and with a policy that waits, each member has
// its own goroutine. Together they must not fill the journal while the sequencer gets little processor time.
func TestMembersDoNotOutrunTheSequencer(t *testing.T) {
	for name, c := range map[string]struct {
		members, inFlight int
		timePerRequest    time.Duration // of the sequencer
	}{
		"busy":                    {members: 64, timePerRequest: time.Millisecond},
		"starved":                 {members: 64, timePerRequest: 3500 * time.Microsecond},
		"many members":            {members: 200, timePerRequest: time.Millisecond},
		"many requests in flight": {members: 32, inFlight: 14_000, timePerRequest: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newJournal(t)
				for i := range c.inFlight {
					if err := j.Intend(new(policy.Outcome), entryOf(fair.Owner{Connection: strconv.Itoa(i), Confirmed: true})); err != nil {
						t.Fatal(err)
					}
				}
				overloadSequencer(t, j, c.members, c.timePerRequest)
			})
		})
	}
}

func overloadSequencer(t *testing.T, j *Journal, members int, timePerRequest time.Duration) {
	const partitions, requests = 24, 2500
	var all sync.WaitGroup
	for i := range members {
		member := fair.Owner{Connection: "member " + strconv.Itoa(i), Confirmed: true}
		all.Go(func() {
			for range requests / members {
				request, startedAt := new(policy.Outcome), time.Now()
				if err := j.Intend(request, entryOf(member)); err != nil || time.Since(startedAt) > maxPause {
					t.Errorf("got %v after %v, want an intent within %v", err, time.Since(startedAt), maxPause)
					return
				}
				j.Complete(request, []byte{0}, true)
				for range partitions {
					j.Add(nil, entryOf(member))
				}
				time.Sleep(5 * time.Millisecond) // the policy
			}
		})
	}

	for left := requests / members * members * (partitions + 1); left > 0 && !t.Failed(); {
		time.Sleep(timePerRequest)
		taken := j.Take(make([]*Entry, 0, partitions+1), nil)
		left -= len(taken)
		j.MarkSequenced(taken)
		j.Settle(0)
	}
	all.Wait()
}

// The connections of an event loop send their intents one after the other.
func TestStalledSequencerDelaysAnEventLoopOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJournal(t)
		member := fair.Owner{Connection: "member", Confirmed: true}
		for !j.isCrowded() {
			j.Add(nil, entryOf(member))
		}

		startedAt := time.Now()
		for range 20 {
			if err := j.Intend(new(policy.Outcome), entryOf(member)); err != nil {
				t.Fatal(err)
			}
		}
		if got := time.Since(startedAt); got > 2*maxPause {
			t.Errorf("20 intents have waited %v, want at most one wait of each stage", got)
		}

		j.MarkSequenced(j.Take(make([]*Entry, 0, 1), nil))
		startedAt = time.Now()
		if err := j.Intend(new(policy.Outcome), entryOf(member)); err != nil || time.Since(startedAt) != maxPause {
			t.Errorf("after a batch: got %v after %v, want a wait of %v again", err, time.Since(startedAt), maxPause)
		}
	})
}

// All clients share the pauses, so those without rights must not be able to prolong them at will.
func TestStrangersCannotStopAMember(t *testing.T) {
	for name, c := range map[string]struct{ catchesUpAfter, longest time.Duration }{
		"the sequencer stays behind": {time.Second, maxPause},
		"the sequencer catches up":   {10 * time.Millisecond, 10 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const connections, refused = 500, 64
				j := newJournal(t)
				var all sync.WaitGroup
				defer all.Wait()

				flood := func(stranger fair.Owner) {
					for range refused {
						j.Add(nil, entryOf(stranger))
					}
				}

				for i := range connections {
					stranger := fair.Owner{Connection: strconv.Itoa(i)}
					flood(stranger)
					all.Go(func() { _ = j.Intend(new(policy.Outcome), entryOf(stranger)) }) // its share may be used up
					synctest.Wait()
				}

				flood(fair.Owner{Connection: "last"})
				all.Go(func() {
					time.Sleep(c.catchesUpAfter)
					j.MarkSequenced(j.Take(make([]*Entry, 0, (connections+1)*refused), nil))
				})

				start := time.Now()
				if err := j.Intend(new(policy.Outcome), entryOf(fair.Owner{Confirmed: true})); err != nil {
					t.Fatal(err)
				}
				if waited := time.Since(start); waited == 0 || waited > c.longest {
					t.Errorf("the member waited %v, want a pause of at most %v", waited, c.longest)
				}
			})
		})
	}
}
