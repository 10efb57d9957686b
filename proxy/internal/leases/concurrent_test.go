package leases

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// TestAcknowledgementsNeedNoSharedLock hangs if a member's usual work waits for the tracker or for another connection.
func TestAcknowledgementsNeedNoSharedLock(t *testing.T) {
	s := New(1<<20, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	other := s.Connection().Member([]byte("g"), []byte("other"))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, records(0, 9, 10)}))
	other.RecordDeliveries(answer(*now, Delivery{at, []Range{{10, 19, 1}}, nil}))

	for _, lock := range []*sync.Mutex{&s.evictMu, &s.mu, &other.connection.mu, &m.partitions[at].shared.mu} {
		lock.Lock()
		defer lock.Unlock()
	}

	if a := held(m, at, 0, 9); len(a) != 1 {
		t.Errorf("held: got %v, want one range", a)
	}

	m.RecordForwarded(accepts(*now, 0, 9).Decision)
	m.Settle(accepts(*now, 0, 9))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{20, 29, 1}}, records(20, 29, 10)}))
	finds(t, m, map[int64]bool{0: false, 20: true})
}

// TestConnectionsAtOnce lets connections evict each other's records and void each other's leases, beside a scrape.
func TestConnectionsAtOnce(t *testing.T) {
	const limit = 32 << 10
	s := New(limit, func(l *policy.Lapse) { _, _ = l.Records.Record(l.TopicID, l.Partition, l.Acquired[0].First) })
	members := make([]*Member, 8)
	var work sync.WaitGroup
	for i := range members {
		client := &policy.Client{
			Conn:      &policy.Conn{BrokerID: int32(i % 2)},
			Principal: policy.Principal{Name: fmt.Sprint("User:", i%3)},
		}

		m := s.Connection().Member([]byte("g"), fmt.Append(nil, i))
		members[i] = m
		work.Go(func() {
			for n := range int64(300) {
				a := answer(time.Now(), Delivery{at, []Range{{n % 200, n % 200, 2}}, records(n%200, n%200, 500)})
				a.Client = client
				m.RecordDeliveries(a)
				if n%3 == 0 {
					m.Settle(accepts(time.Now(), n-5, n-5))
				}
			}
		})
	}

	work.Go(func() {
		for range 100 {
			s.Sweep()
			s.Ages()
			s.Held()
		}
	})

	work.Wait()
	if _, bytes := s.Size(); bytes > limit || bytes < limit/2 {
		t.Errorf("cached bytes: got %d, want between half and all of %d", bytes, limit)
	}

	for _, m := range members {
		m.connection.End(policy.ConnectionClosed, nil)
	}

	if spans, bytes := s.Size(); spans != 0 || bytes != 0 || len(s.owners) != 0 || len(s.shared) != 0 {
		t.Errorf("%d spans, %d bytes, %d owners and %d share partitions are left",
			spans, bytes, len(s.owners), len(s.shared))
	}
}
