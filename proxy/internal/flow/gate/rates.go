package gate

import (
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

const (
	// maxMembers limits the memory. A member that is forgotten starts with a full bucket.
	maxMembers = 1 << 16
	// burstWindow is for how long a member can save up its rate. Some clients ask their brokers in turns, and each idle
	// one takes half a second.
	burstWindow = 2 * time.Second
	// fetchesPerSecond keeps a high rate from being spent on tiny fetches. Each carries a whole batch of the producer.
	fetchesPerSecond = 10
)

// Member identifies a member.
type Member = fetchlimit.MemberKey

// Rates counts the records that brokers have delivered to members with a rate, in a token bucket for each. Fetches from
// several brokers can overdraw a bucket together, and the member then waits for that much longer. The zero value is
// ready, and is safe for concurrent use.
type Rates struct {
	mu      sync.Mutex
	buckets *simplelru.LRU[Member, bucket]
}

type bucket struct {
	tokens    float64
	updatedAt time.Time
}

// availableTokensLocked returns what a member has now. The caller holds the lock.
func (r *Rates) availableTokensLocked(m Member, rate float64, now time.Time) float64 {
	full := 1 + rate*burstWindow.Seconds()
	if r.buckets == nil {
		return full
	}
	b, known := r.buckets.Peek(m)
	if !known {
		return full
	}
	return min(full, b.tokens+rate*now.Sub(b.updatedAt).Seconds())
}

// Allowance returns how many records a member may take now. If that is none, it also returns for how long.
func (r *Rates) Allowance(m Member, rate float64) (records int32, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tokens := r.availableTokensLocked(m, rate, time.Now())
	minTokens := max(1, rate/fetchesPerSecond)
	if tokens < minTokens {
		seconds := min((minTokens-tokens)/rate, time.Hour.Seconds())
		return 0, time.Duration(seconds*float64(time.Second)) + time.Millisecond
	}
	return int32(min(tokens, 1+rate, Unlimited-1)), 0
}

// Spend counts records that a broker has delivered.
func (r *Rates) Spend(m Member, rate float64, records int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	left := r.availableTokensLocked(m, rate, now) - float64(records)
	if r.buckets == nil {
		r.buckets, _ = simplelru.NewLRU[Member, bucket](maxMembers, nil) // fails only for sizes below 1
	}
	r.buckets.Add(m, bucket{tokens: left, updatedAt: now})
}
