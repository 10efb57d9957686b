// Package startoffsets tracks in which partitions the brokers have stored the start offset of a paused group. Start with [Groups].
//
// A broker stores it only with the first acknowledgement. Until then it keeps the start offset in memory, for as long as the group has a share session there. Afterwards it chooses a new one, by default the end of the partition.
package positions

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

// Version is the version of DescribeShareGroupOffsets that the proxy uses. Later ones only add the lag.
const Version = 0

const (
	// While a start offset is not stored, acknowledgements may store it. The interval between requests doubles while nothing changes.
	firstInterval, longestInterval = 30 * time.Second, 4 * time.Minute
	// keptFor is how long a response counts after the group's last heartbeat under a pause or a rate limit.
	keptFor = 2 * time.Minute
	// answeredWithin is after how long clients give up a request by default, and with it its connection.
	answeredWithin = 30 * time.Second
	// maxPerPrincipal limits the groups whose answers are kept.
	maxPerPrincipal = 1 << 10
	// maxTopics and maxPartitions limit what an audit event names.
	maxTopics, maxPartitions = 4, 64
)

// Ask returns the frame of a request for all partitions of a group. It needs no right that a consumer lacks.
func Ask(correlationID int32, clientID []byte, group string) []byte {
	m := &kmsg.DescribeShareGroupOffsetsRequest{Version: Version, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(string(clientID))).AppendRequest(nil, m, correlationID)
}

// Answer is what a broker has said about a group.
type Answer struct {
	Unstored map[string][]int32 // by topic; it also has the topics without such a partition
	Err      error              // why there may be more
}

// ErrNotOffered means that the broker does not support the query.
var ErrNotOffered = errors.New("the broker does not offer " + codec.Name(codec.KeyDescribeShareGroupOffsets))

// Read reads the body of the answer to EncodeRequest.
func Read(body []byte) Answer {
	m := kmsg.DescribeShareGroupOffsetsResponse{Version: Version}
	if err := m.ReadFrom(body); err != nil {
		return Answer{Err: fmt.Errorf("read the response: %w", err)}
	}
	a := Answer{Unstored: map[string][]int32{}}
	for _, group := range m.Groups {
		a.note(group.ErrorCode)
		for _, topic := range group.Topics {
			for _, p := range topic.Partitions {
				a.note(p.ErrorCode)
				unstored := a.Unstored[topic.Topic]
				if p.ErrorCode == 0 && p.StartOffset < 0 {
					unstored = append(unstored, p.Partition)
				}
				a.Unstored[topic.Topic] = unstored
			}
		}
	}
	if a.Err == nil && len(a.Unstored) == 0 { // brokers leave out the topics that a user may not describe
		a.Err = errors.New("the broker names no partition of the group")
	}
	return a
}

func (a *Answer) note(code int16) {
	if a.Err == nil {
		a.Err = kerr.ErrorForCode(code)
	}
}

// AllStored reports whether each partition is known to have a stored start offset.
func (a *Answer) AllStored() bool {
	for _, partitions := range a.Unstored {
		if len(partitions) > 0 {
			return false
		}
	}
	return a.Err == nil
}

// Groups keeps the latest answers. Each principal has its own, because it sees only the topics that it may describe. The zero
// value is ready, and is safe for concurrent use.
type Groups struct {
	mu     sync.Mutex
	all    map[string]map[string]kept // by group and principal
	counts map[string]int             // by principal
}

type kept struct {
	Answer
	at       time.Time // zero: there is no response yet
	asked    time.Time // zero unless a query is pending
	outdated bool      // a member has since fetched from partitions that the answer may lack

	needed   time.Time     // when CheckQueryDue last relied on the response
	interval time.Duration // without jitter
	repeatAt time.Time
}

// RecordQuery records that a query is pending for a principal whom a broker has let use the group.
func (g *Groups) NoteQuestion(principal, group string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.makeRoom(principal, group) {
		k := g.all[group][principal]
		k.asked = time.Now()
		k.outdated = false
		g.all[group][principal] = k
	}
}

// IsQueryPending reports whether a recorded query may still get its response.
func (g *Groups) Awaited(principal, group string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.all[group][principal].asked) < answeredWithin
}

// RecordResponse caches the response to a principal's query. It reports whether that changes what Summary returns.
func (g *Groups) Note(principal, group string, a Answer) (changed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.makeRoom(principal, group) {
		return false
	}
	before := g.of(group)
	now := time.Now()
	previous := g.all[group][principal]
	interval := firstInterval
	if reflect.DeepEqual(previous.Unstored, a.Unstored) {
		interval = min(max(2*previous.interval, firstInterval), longestInterval)
	}
	g.all[group][principal] = kept{Answer: a, at: now, outdated: previous.outdated, needed: now, interval: interval, repeatAt: now.Add(backoff.Jitter(interval))}
	return !reflect.DeepEqual(before, g.of(group))
}

// makeRoom reports whether the principal has an entry for the group, or may add one. The caller must then set it.
func (g *Groups) makeRoom(principal, group string) bool {
	if _, known := g.all[group][principal]; known {
		return true
	}
	if g.counts[principal] >= maxPerPrincipal {
		return false
	}
	if g.all == nil {
		g.all = map[string]map[string]kept{}
		g.counts = map[string]int{}
	}
	if g.all[group] == nil {
		g.all[group] = map[string]kept{}
	}
	g.counts[principal]++
	return true
}

// Outdate notes that a member has added partitions to its share session.
func (g *Groups) Outdate(principal, group string) {
	g.update(principal, group, func(k *kept) { k.outdated = true })
}

// Abandon notes that a query will get no answer, and is due again.
func (g *Groups) Abandon(principal, group string) {
	g.update(principal, group, func(k *kept) {
		k.asked = time.Time{}
		k.outdated = true
	})
}

func (g *Groups) update(principal, group string, change func(*kept)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if k, known := g.all[group][principal]; known {
		change(&k)
		g.all[group][principal] = k
	}
}

// Latest returns the latest answer to a principal, if that is younger than an age, and not outdated.
func (g *Groups) Latest(principal, group string, age time.Duration) (Answer, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	k, known := g.all[group][principal]
	return k.Answer, known && !k.outdated && time.Since(k.at) < age
}

// Due reports whether to query again, at a heartbeat of a paused or slowed group. A stored start offset stays stored, so once all are, only new partitions or a later pause make a request due.
func (g *Groups) Due(principal, group string) bool {
	due := true
	g.update(principal, group, func(k *kept) {
		if k.outdated || time.Since(k.needed) > firstInterval {
			return
		}
		k.needed = time.Now()
		due = !k.AllStored() && k.needed.After(k.repeatAt)
	})
	return due
}

// Of returns what is known about a group, for the audit log. The result is nil if no broker was queried.
func (g *Groups) Of(group string) *fetchlimit.Positions {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.of(group)
}

func (g *Groups) of(group string) *fetchlimit.Positions {
	answers := slices.SortedFunc(maps.Values(g.all[group]), func(a, b kept) int { return a.at.Compare(b.at) })
	answers = slices.DeleteFunc(answers, func(k kept) bool { return k.at.IsZero() })
	if len(answers) == 0 {
		return nil
	}
	p := new(fetchlimit.Positions)
	unstored := map[string][]int32{}
	for _, k := range answers {
		p.Unknown = p.Unknown || k.Err != nil
		maps.Copy(unstored, k.Unstored)
	}
	room := maxPartitions
	for _, topic := range slices.Sorted(maps.Keys(unstored)) {
		partitions := slices.Sorted(slices.Values(unstored[topic]))
		if len(p.Unstored) == maxTopics {
			room = 0
		}
		named := min(len(partitions), room)
		room -= named
		p.Omitted += len(partitions) - named
		if named > 0 {
			p.Unstored = append(p.Unstored, fetchlimit.TopicPartitions{Topic: topic, Partitions: partitions[:named]})
		}
	}
	return p
}

// Sweep forgets old answers.
func (g *Groups) Sweep(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for group, answers := range g.all {
		for principal, k := range answers {
			if now.Sub(k.needed) > keptFor && now.Sub(k.asked) > answeredWithin {
				delete(answers, principal)
				g.counts[principal]--
			}
		}
		if len(answers) == 0 {
			delete(g.all, group)
		}
	}
	maps.DeleteFunc(g.counts, func(_ string, n int) bool { return n == 0 })
}
