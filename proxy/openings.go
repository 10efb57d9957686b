package proxy

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/fetchlimit"
)

// A broker moves a share session to a connection when the fetch that opens it arrives, and may hold that fetch for seconds. If the
// member's old connection closes meanwhile, only the answer tells whether the broker has released its records.

// opening is a fetch that opens a session, and has no answer yet.
type opening struct {
	key     openingKey
	began   time.Time
	waiting []func()
}

type openingKey struct {
	member   fetchlimit.MemberKey
	upstream string
}

// openings has the latest of each connection. The zero value is ready, and is safe for concurrent use.
type openings struct {
	mu       sync.Mutex
	byConn   map[*conn]*opening
	byMember map[openingKey]*opening
}

// begin notes such a fetch before it is forwarded.
func (all *openings) begin(c *conn, member fetchlimit.MemberKey) {
	all.end(c)
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byConn == nil {
		all.byConn = map[*conn]*opening{}
		all.byMember = map[openingKey]*opening{}
	}
	one := &opening{key: openingKey{member, c.info.Upstream}, began: time.Now()}
	all.byConn[c] = one
	all.byMember[one.key] = one
}

// began returns when the connection sent it, or else the present.
func (all *openings) began(c *conn) time.Time {
	all.mu.Lock()
	defer all.mu.Unlock()
	if one := all.byConn[c]; one != nil {
		return one.began
	}
	return time.Now()
}

// end is for its answer, and for the end of its connection. It calls what has waited.
func (all *openings) end(c *conn) {
	for _, then := range all.remove(c) {
		then()
	}
}

func (all *openings) remove(c *conn) (waiting []func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	one := all.byConn[c]
	if one == nil {
		return nil
	}
	delete(all.byConn, c)
	if all.byMember[one.key] == one {
		delete(all.byMember, one.key)
	}
	return one.waiting
}

// after calls then at the end of the fetch that a member has sent before one of its connections began to close. Without such a
// fetch, it does so at once.
func (all *openings) after(member fetchlimit.MemberKey, closed *conn, then func()) {
	all.mu.Lock()
	one := all.byMember[openingKey{member, closed.info.Upstream}]
	waits := one != nil && one.began.Before(closed.closing)
	if waits {
		one.waiting = append(one.waiting, then)
	}
	all.mu.Unlock()
	if !waits {
		then()
	}
}
