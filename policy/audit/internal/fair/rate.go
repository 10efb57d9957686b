package fair

import (
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"
)

const (
	// bytesPerSecond is a hundredth of what a queue with 200 records a second writes.
	bytesPerSecond = 4 << 10
	// burstBytes has room for the refused requests of many members after a restart.
	burstBytes = 4 << 20
	// A connection that has written more than heavyWriterBytes leaves half of the burst to the others.
	heavyWriterBytes = 32 << 10
	maxConnections   = 4096
)

// Rate limits the lines that all connections together write over time. It is not safe for concurrent use.
type Rate struct {
	bucket  *rate.Limiter
	written *simplelru.LRU[string, int] // bytes by connection
}

// NewRate returns a Rate with its whole burst.
func NewRate() *Rate {
	written, _ := simplelru.NewLRU[string, int](maxConnections, nil) // the size is valid
	return &Rate{bucket: rate.NewLimiter(bytesPerSecond, burstBytes), written: written}
}

// TryTake reports whether a connection may write n bytes, and charges them if so.
func (r *Rate) TryTake(connection string, n int, now time.Time) bool {
	written, _ := r.written.Get(connection)
	if written > heavyWriterBytes && r.bucket.TokensAt(now) < float64(burstBytes/2+n) {
		return false
	}
	if !r.bucket.AllowN(now, n) {
		return false
	}
	r.written.Add(connection, written+n)
	return true
}
