// Package requestcount counts the brokers' errors, and fetches without records, over intervals and across connections. The proxy counts, and the audit log writes the counts as share.requests events. Start with [Counter] and [Connection].
package requestcount

import (
	"net"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	interval        = 10 * time.Second
	longestInterval = time.Minute // for a member that stays without records
	maxRights       = 4096
)

// Source says who has sent a request. The names are the client's claims.
type Source struct {
	Client        policy.Client
	Group, Member string
}

// Result is the result of a request, as the broker gave it.
type Result struct {
	API, Code int16
	Partition policy.PartitionID // zero for the whole request
	Confirmed bool               // the broker has shown that the client may use the group
	// Unanswered says that the connection ended first. Such a count has all members of the group at one broker.
	Unanswered bool
}

func (r *Result) isEmptyFetch() bool { return r.Code == 0 && !r.Unanswered }

// Unauthorized reports whether a client without any right can cause the result.
func (r *Result) Unauthorized() bool {
	return !r.Confirmed || r.Code == kerr.GroupAuthorizationFailed.Code
}

// Count counts equal results of one source. Code 0 stands for fetches without records, or without an answer.
type Count struct {
	Source
	Result
	Message  string
	From, To time.Time // the times of the first and the last response
	Answers  int64
	Longest  time.Duration
}

// Observer is a policy.Observer that wants the counts. It must return at once. The argument is a *Count: that type stays
// out of the signature, so that it does not become a part of the observer's public API.
type Observer interface{ Counted(count any) }

// quota limits the entries of one kind: for each owner, and for all together.
type quota struct{ each, all int }

var (
	unauthorizedQuota = &quota{16, 512}
	errorQuota        = &quota{512, 4096}
	memberQuota       = &quota{8192, 16384}
	unansweredQuota   = &quota{256, 1024}
)

// account is an owner's use of a quota. The owner is a principal, or else a host. Without one, it is the use of all.
type account struct {
	quota *quota
	owner string
}

type key struct {
	account
	Result
	broker                  int32
	clientID, group, member string
}

func ownerOf(s *Source) string {
	if s.Client.Principal.Name != "" {
		return s.Client.Principal.Name
	}
	host, _, _ := net.SplitHostPort(s.Client.Conn.Client)
	return host
}

func keyOf(s *Source, r Result) key {
	a := account{errorQuota, ownerOf(s)}
	if r.Unanswered {
		a.quota = unansweredQuota
	} else if r.Code == 0 {
		a.quota = memberQuota
	} else if r.Unauthorized() {
		a.quota = unauthorizedQuota
	}
	return key{a, r, s.Client.Conn.BrokerID, s.Client.ClientID, s.Group, s.Member}
}

// right says that a broker has let an owner use a group.
type right struct{ owner, group string }

// Counter has the counts of a proxy. It is safe for concurrent use.
type Counter struct {
	observers []Observer
	rights    *lru.Cache[right, struct{}]

	mu      sync.Mutex // taken before the lock of an entry
	entries map[key]*entry
	used    map[account]int
}

// New returns a Counter, or nil if none of the observers is an Observer.
func New(observers []policy.Observer) *Counter {
	c := &Counter{entries: map[key]*entry{}, used: map[account]int{}}
	for _, o := range observers {
		if wants, ok := o.(Observer); ok {
			c.observers = append(c.observers, wants)
		}
	}
	if c.observers == nil {
		return nil
	}
	c.rights, _ = lru.New[right, struct{}](maxRights) // the size is valid
	return c
}

// lockEntry returns the locked entry for a result. Beyond its quota, it is counted without client, member and
// partition, and beyond twice the quota without any name. Fetches without records get nil instead.
func (c *Counter) lockEntry(s Source, r Result) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := keyOf(&s, r)
	if !c.fits(k, 1) {
		if r.isEmptyFetch() {
			return nil
		}
		s.Client.ClientID = ""
		s.Member = ""
		r.Partition = policy.PartitionID{}
		k = keyOf(&s, r)
	}
	if !c.fits(k, 2) {
		s = Source{Client: policy.Client{Conn: &policy.Conn{BrokerID: k.broker}}}
		r.Confirmed = false
		k = keyOf(&s, r)
	}
	e := c.entries[k]
	if e == nil {
		e = &entry{count: Count{Result: r}}
		c.entries[k] = e
		c.charge(k.account, 1)
	}
	e.mu.Lock()
	e.count.Source = s
	return e
}

func (c *Counter) fits(k key, factor int) bool {
	return c.entries[k] != nil || c.used[k.account] < factor*k.quota.each && c.used[account{quota: k.quota}] < factor*k.quota.all
}

func (c *Counter) charge(own account, n int) {
	for _, a := range [...]account{own, {quota: own.quota}} {
		c.used[a] += n
		if c.used[a] == 0 {
			delete(c.used, a)
		}
	}
}

// Sweep reports the counts that are due, and forgets unused entries. With final, no count waits for its interval to end.
// A nil Counter does nothing.
func (c *Counter) Sweep(now time.Time, final bool) {
	if c == nil {
		return
	}
	var due []*Count
	c.mu.Lock()
	for k, e := range c.entries {
		e.mu.Lock()
		unused := now.Sub(e.count.To) >= interval
		isDue := final || unused || !now.Before(e.due)
		if e.reportable(now) && isDue {
			due = append(due, e.take(now))
		} else if unused && !now.Before(e.due) {
			e.removed = true
			delete(c.entries, k)
			c.charge(k.account, -1)
		}
		e.mu.Unlock()
	}
	c.mu.Unlock()
	for _, count := range due {
		c.report(count)
	}
}

func (c *Counter) report(count *Count) {
	for _, o := range c.observers {
		o.Counted(count)
	}
}
