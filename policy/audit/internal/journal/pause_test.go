package journal

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

// A member of many partitions causes an entry for each with every fetch, and with a policy that waits, each member has its
// own goroutine. Together they must not fill the journal while the sequencer gets little processor time.
func TestMembersDoNotOutrunTheSequencer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const members, partitions, requests = 64, 24, 20
		dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
		if err := dir.Open(); err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		j, err := New(Config{Dir: dir, Stream: "s", Intents: true, FileBytes: 8 << 20, MemoryBytes: 64 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		entry := func() *Entry {
			e := NewEntry(fair.Owner{Confirmed: true})
			e.Data = append(e.Data, make([]byte, 300)...)
			return e
		}
		var all sync.WaitGroup
		for range members {
			all.Go(func() {
				for range requests {
					request := new(policy.Outcome)
					if err := j.Intend(request, entry()); err != nil {
						t.Error(err)
						return
					}
					j.Complete(request, []byte{0}, true)
					for range partitions {
						j.Add(nil, entry())
					}
					time.Sleep(5 * time.Millisecond) // the policy
				}
			})
		}
		for left := members * requests * (partitions + 1); left > 0 && !t.Failed(); {
			time.Sleep(time.Millisecond)
			taken := j.Take(make([]*Entry, 0, partitions), nil)
			left -= len(taken)
			j.Sequenced(taken)
			j.Settle(0)
		}
		all.Wait()
	})
}
