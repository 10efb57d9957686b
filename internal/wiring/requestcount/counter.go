// Package requestcount counts the brokers' errors, and fetches without records, over intervals and across connections.
// The proxy counts, and the audit log writes the counts as share.requests events. Start with [Counter] and
// [Connection].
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
	interval         = 10 * time.Second
	maxInterval      = time.Minute // for a member that stays without records
	maxGroupAccesses = 4096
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

// Count counts equal results of one source. Code 0 stands for fetches without records, or without a response.
type Count struct {
	Source
	Result
	Message    string
	From, To   time.Time // the times of the first and the last response
	Responses  int64
	MaxLatency time.Duration
}

// Observer is a policy.Observer that wants the counts. It must return at once. The argument is a *Count: that type
// stays out of the signature, so that it does not become a part of the observer's public API.
type Observer interface{ Counted(count any) }

// quota limits the entries of one kind: for each owner, and for all together.
type quota struct{ perOwner, total int }

var (
	unauthorizedQuota = &quota{perOwner: 16, total: 512}
	errorQuota        = &quota{perOwner: 512, total: 4096}
	memberQuota       = &quota{perOwner: 8192, total: 16384}
	unansweredQuota   = &quota{perOwner: 256, total: 1024}
)

// account is an owner's use of a quota. The owner is a principal, or else a host. Without one, it is the use of all.
type account struct {
	quota *quota
	owner string
}

type entryKey struct {
	account
	Result
	broker                  int32
	clientID, group, member string
}

func principalOrHost(s *Source) string {
	if s.Client.Principal.Name != "" {
		return s.Client.Principal.Name
	}
	host, _, _ := net.SplitHostPort(s.Client.Conn.Client)
	return host
}

func newEntryKey(s *Source, r Result) entryKey {
	a := account{quota: errorQuota, owner: principalOrHost(s)}
	if r.Unanswered {
		a.quota = unansweredQuota
	} else if r.Code == 0 {
		a.quota = memberQuota
	} else if r.Unauthorized() {
		a.quota = unauthorizedQuota
	}

	return entryKey{
		account:  a,
		Result:   r,
		broker:   s.Client.Conn.BrokerID,
		clientID: s.Client.ClientID,
		group:    s.Group,
		member:   s.Member,
	}
}

// groupAccess says that a broker has let an owner use a group.
type groupAccess struct{ owner, group string }

// Counter has the counts of a proxy. It is safe for concurrent use.
type Counter struct {
	observers []Observer
	accesses  *lru.Cache[groupAccess, struct{}]

	mu      sync.Mutex // taken before the lock of an entry
	entries map[entryKey]*runningCount
	used    map[account]int
}

// New returns a Counter, or nil if none of the observers is an Observer.
func New(observers []policy.Observer) *Counter {
	c := &Counter{entries: map[entryKey]*runningCount{}, used: map[account]int{}}
	for _, o := range observers {
		if wants, ok := o.(Observer); ok {
			c.observers = append(c.observers, wants)
		}
	}
	if c.observers == nil {
		return nil
	}
	c.accesses, _ = lru.New[groupAccess, struct{}](maxGroupAccesses) // the size is valid
	return c
}

// lockEntry returns the locked entry for a result. Beyond its quota, it is counted without client, member and
// partition, and beyond twice the quota without any name. Fetches without records get nil instead.
func (c *Counter) lockEntry(s Source, r Result) *runningCount {
	c.mu.Lock()
	defer c.mu.Unlock()

	k := newEntryKey(&s, r)
	if !c.fitsQuota(k, 1) {
		if r.isEmptyFetch() {
			return nil
		}
		s.Client.ClientID = ""
		s.Member = ""
		r.Partition = policy.PartitionID{}
		k = newEntryKey(&s, r)
	}

	if !c.fitsQuota(k, 2) {
		s = Source{Client: policy.Client{Conn: &policy.Conn{BrokerID: k.broker}}}
		r.Confirmed = false
		k = newEntryKey(&s, r)
	}

	e := c.entries[k]
	if e == nil {
		e = &runningCount{count: Count{Result: r}}
		c.entries[k] = e
		c.chargeQuota(k.account, 1)
	}

	e.mu.Lock()
	e.count.Source = s
	return e
}

func (c *Counter) fitsQuota(k entryKey, quotaMultiple int) bool {
	return c.entries[k] != nil ||
		(c.used[k.account] < quotaMultiple*k.quota.perOwner &&
			c.used[account{quota: k.quota}] < quotaMultiple*k.quota.total)
}

func (c *Counter) chargeQuota(ownerAccount account, n int) {
	for _, a := range [...]account{ownerAccount, {quota: ownerAccount.quota}} {
		c.used[a] += n
		if c.used[a] == 0 {
			delete(c.used, a)
		}
	}
}

// Sweep reports the counts that are due, and forgets unused entries. With final, no count waits for its interval to
// end. A nil Counter does nothing.
func (c *Counter) Sweep(now time.Time, final bool) {
	if c == nil {
		return
	}

	var due []*Count
	c.mu.Lock()
	for k, e := range c.entries {
		e.mu.Lock()
		unused := now.Sub(e.count.To) >= interval
		isDue := final || unused || !now.Before(e.nextReportAt)
		if e.isReportable(now) && isDue {
			due = append(due, e.takeCount(now))
		} else if unused && !now.Before(e.nextReportAt) {
			e.removed = true
			delete(c.entries, k)
			c.chargeQuota(k.account, -1)
		}
		e.mu.Unlock()
	}
	c.mu.Unlock()

	for _, count := range due {
		c.notifyObservers(count)
	}
}

func (c *Counter) notifyObservers(count *Count) {
	for _, o := range c.observers {
		o.Counted(count)
	}
}
