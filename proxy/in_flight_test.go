package proxy

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// Whatever the order of push, match and finish, exchanges leave in the order in which they entered. There are never
// more than the limit.
func TestPendingOrder(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{1, 2, 5, 64} {
		rnd := rand.New(rand.NewPCG(uint64(limit), 1))
		p := new(inFlightQueue).init(limit, nil)
		var next, matched, done int32
		for range 20_000 {
			switch rnd.IntN(3) {
			case 0:
				ok, err := p.push(exchange{correlationID: next * 31}, false)
				if err != nil {
					t.Fatal(err)
				}
				if full := int(next-done) == limit; ok == full {
					t.Fatalf("%d queued, limit %d: pushed = %v, want true only below the limit", next-done, limit, ok)
				}
				if ok {
					next++
				}
			case 1:
				x, err := p.markOldestResponded(matched * 31)
				if matched == next {
					if !errors.Is(err, errCorrelationMismatch) {
						t.Fatal(err)
					}
					break
				}
				if err != nil || x.correlationID != matched*31 {
					t.Fatalf("matched %v with error %v, want correlation id %d", x, err, matched*31)
				}
				matched++
			case 2:
				if n := int(matched - done); n > 0 {
					n = 1 + rnd.IntN(n)
					p.removeOldest(n)
					done += int32(n)
				}
			}
		}

		lost := p.closeAndTakeUnmatched()
		if len(lost) != int(next-matched) {
			t.Errorf("%d unanswered, want %d", len(lost), next-matched)
		}

		for i, x := range lost {
			if x.correlationID != (matched+int32(i))*31 {
				t.Errorf("unanswered request %d: got correlation id %d, want %d",
					i, x.correlationID, (matched+int32(i))*31)
			}
		}

		if more := p.closeAndTakeUnmatched(); len(more) != 0 {
			t.Errorf("%d unanswered a second time", len(more))
		}
	}
}

// A wrong correlation id matches nothing, and the oldest exchange does not change.
func TestPendingMismatch(t *testing.T) {
	t.Parallel()
	p := new(inFlightQueue).init(4, nil)
	p.push(exchange{correlationID: 7}, true)
	if _, err := p.markOldestResponded(8); !errors.Is(err, errCorrelationMismatch) {
		t.Error(err)
	}
	if x, err := p.markOldestResponded(7); err != nil || x.correlationID != 7 {
		t.Errorf("matched %v with error %v, want correlation id 7", x, err)
	}
}

// A push that waits continues when there is room, and gives up when the connection ends.
func TestPendingWaits(t *testing.T) {
	t.Parallel()
	p := new(inFlightQueue).init(1, nil)
	p.push(exchange{correlationID: 1}, true)
	var wait sync.WaitGroup
	wait.Go(func() {
		if ok, err := p.push(exchange{correlationID: 2}, true); !ok || err != nil {
			t.Errorf("push() = %v, %v, want true, nil", ok, err)
		}
		if _, err := p.push(exchange{correlationID: 3}, true); !errors.Is(err, relay.ErrClosed) {
			t.Error(err)
		}
	})

	if _, err := p.markOldestResponded(1); err != nil {
		t.Error(err)
	}

	p.removeOldest(1)
	testkit.Eventually(t, "the second exchange", func() bool { _, err := p.markOldestResponded(2); return err == nil })
	p.close()
	wait.Wait()
}

// What exchanges keep beyond unaccountedBytesPerConn is claimed from the limits, and returned at the end, whatever the
// order of operations.
func TestPendingClaimsMemory(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(7, 1))
	l := &relay.Budget{Size: 1 << 30}
	p := new(inFlightQueue).init(8, func() *relay.Budget { return l })
	var inside []int
	var id int32
	sum := 0

	for range 20_000 {
		if kept := rnd.IntN(unaccountedBytesPerConn / 2); rnd.IntN(2) == 0 && len(inside) < 8 {
			if rnd.IntN(4) == 0 {
				if err := p.reserveMemory(kept / 2); err != nil {
					t.Fatal(err)
				}
			}
			if ok, err := p.push(exchange{correlationID: id, retainedBytes: kept}, false); !ok || err != nil {
				t.Fatalf("push() = %v, %v, want true, nil", ok, err)
			}
			id++
			inside, sum = append(inside, kept), sum+kept
		} else if n := len(inside); n > 0 {
			n = 1 + rnd.IntN(n)
			for i := range n {
				if _, err := p.markOldestResponded(id - int32(len(inside)) + int32(i)); err != nil {
					t.Fatal(err)
				}
				sum -= inside[i]
			}
			inside = inside[n:]
			p.removeOldest(n)
		}

		if got, want := int(l.Used()), max(0, sum-unaccountedBytesPerConn); got != want {
			t.Fatalf("%d taken, want %d", got, want)
		}
	}

	for len(inside) < 8 {
		p.push(exchange{retainedBytes: unaccountedBytesPerConn}, false)
		inside = append(inside, unaccountedBytesPerConn)
	}

	if err := p.reserveMemory(unaccountedBytesPerConn); err != nil {
		t.Fatal(err)
	}
	if p.closeAndTakeUnmatched(); l.Used() != 0 {
		t.Errorf("%d bytes are still taken", l.Used())
	}
	if err := p.reserveMemory(unaccountedBytesPerConn); !errors.Is(err, relay.ErrClosed) {
		t.Error(err)
	}
}

// If others use half of the memory, a queue that keeps much accepts only one exchange at a time. A queue that keeps
// little is not affected. No connection waits for other connections.
func TestPendingWaitsForMemory(t *testing.T) {
	t.Parallel()
	l := &relay.Budget{Size: 100 * unaccountedBytesPerConn}
	others := relay.Reservation{From: func() *relay.Budget { return l }}
	if err := others.Resize(60 * unaccountedBytesPerConn); err != nil {
		t.Fatal(err)
	}

	p := new(inFlightQueue).init(16, func() *relay.Budget { return l })
	push := func(id int32, kept int, want bool) {
		t.Helper()
		if ok, err := p.push(exchange{correlationID: id, retainedBytes: kept}, false); ok != want || err != nil {
			t.Fatalf("push() = %v, %v, want %v, nil", ok, err, want)
		}
	}

	push(1, unaccountedBytesPerConn/2, true)
	push(2, unaccountedBytesPerConn/2, true)
	push(3, 5*unaccountedBytesPerConn, false)
	var wait sync.WaitGroup
	wait.Go(func() {
		if ok, err := p.push(exchange{correlationID: 3, retainedBytes: 5 * unaccountedBytesPerConn}, true); !ok ||
			err != nil {
			t.Errorf("push() = %v, %v, want true, nil", ok, err)
		}
	})

	for id := range int32(2) {
		if _, err := p.markOldestResponded(1 + id); err != nil {
			t.Fatal(err)
		}
		p.removeOldest(1)
	}

	wait.Wait()
	push(4, 0, true) // keeps nothing
	push(5, 1, false)

	if got := l.Used(); got != 64*unaccountedBytesPerConn+1 {
		t.Errorf("reserved bytes: got %d, want %d", got, 64*unaccountedBytesPerConn+1)
	}
	if _, err := p.push(exchange{
		correlationID: 5,
		retainedBytes: 50 * unaccountedBytesPerConn,
	}, false); !errors.Is(err, relay.ErrBuffered) {
		t.Error(err)
	}

	for id := range int32(2) { // exchanges that did not enter are not counted
		if _, err := p.markOldestResponded(3 + id); err != nil {
			t.Fatal(err)
		}
		p.removeOldest(1)
	}

	if got := l.Used(); got != 60*unaccountedBytesPerConn {
		t.Errorf("reserved bytes: got %d, want %d", got, 60*unaccountedBytesPerConn)
	}
}

func TestLongestFetchWaitIgnoresOtherGroups(t *testing.T) {
	t.Parallel()
	q := new(inFlightQueue).init(2, nil)
	connection := leases.New(0, nil).Connection()
	for group, waitMs := range map[string]int32{"g": 1000, "other": 9000} {
		member := connection.Member([]byte(group), []byte("m"))
		if _, err := q.push(exchange{key: codec.KeyShareFetch, member: member, maxWaitMs: waitMs}, false); err != nil {
			t.Fatal(err)
		}
	}
	if got := q.longestFetchWait("g"); got != time.Second {
		t.Errorf("longestFetchWait() = %v, want 1s", got)
	}
}
