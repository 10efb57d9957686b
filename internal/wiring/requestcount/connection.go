package requestcount

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// MaxText limits the client ids and messages that are kept. The audit log cuts them shorter, and marks the cut.
const MaxText = 400

// Connection counts the responses on one connection. It is for one goroutine.
type Connection struct {
	Counter        *Counter
	allowedGroup   string // the latest group that the broker has let this connection use
	lastFetchEntry *runningCount
}

// RecordResult records the result of a request or of one partition, and counts it if it is an error. It sets
// r.Confirmed.
func (c *Connection) RecordResult(s *Source, r Result, message string, sentAt, respondedAt time.Time) {
	if provesGroupAccess(r) {
		c.recordGroupAccess(s)
	}
	if r.Code == 0 {
		return
	}

	r.Confirmed = s.Group != "" && (s.Group == c.allowedGroup ||
		c.Counter.accesses.Contains(groupAccess{owner: s.Client.Principal.Name, group: s.Group}))
	e := c.Counter.lockEntry(withTruncatedClientID(*s), r)
	defer e.mu.Unlock()

	if e.count.Responses == 0 {
		e.count.Message = truncateText(message)
	}
	e.countResponse(sentAt, respondedAt)
}

// RecordFetch records a ShareFetch that has brought records, or else had no error. For the same member as before, it
// takes no shared lock and allocates nothing.
func (c *Connection) RecordFetch(s *Source, hasRecords bool, sentAt, respondedAt time.Time) {
	e := c.lockMemberEntry(s)
	if e == nil {
		return
	}

	var rest *Count
	if hasRecords {
		rest = e.endEmptyFetchStreak(respondedAt)
	} else {
		e.countResponse(sentAt, respondedAt)
	}
	e.mu.Unlock()

	if rest != nil {
		c.Counter.notifyObservers(rest)
	}
}

// RecordUnansweredFetch counts a ShareFetch whose connection has ended before its response. The broker may have given
// it records until a time. It counts only if the brokers have let this connection, or its owner, use the group.
func (c *Connection) RecordUnansweredFetch(s *Source, sentAt, until time.Time) {
	if s.Group == "" || (s.Group != c.allowedGroup &&
		!c.Counter.accesses.Contains(groupAccess{owner: principalOrHost(s), group: s.Group})) {
		return
	}
	all := Source{Client: policy.Client{Conn: s.Client.Conn, Principal: s.Client.Principal}, Group: s.Group}
	e := c.Counter.lockEntry(all, Result{API: codec.KeyShareFetch, Confirmed: true, Unanswered: true})
	defer e.mu.Unlock()
	e.countResponse(sentAt, until)
	if sentAt.Before(e.count.From) {
		e.count.From = sentAt
	}
}

func (c *Connection) lockMemberEntry(s *Source) *runningCount {
	if e := c.lastFetchEntry; e != nil {
		e.mu.Lock()
		if !e.removed && e.count.Group == s.Group && e.count.Member == s.Member {
			return e
		}
		e.mu.Unlock()
	}
	c.recordGroupAccess(s)
	c.lastFetchEntry = c.Counter.lockEntry(withTruncatedClientID(*s), Result{API: codec.KeyShareFetch, Confirmed: true})
	return c.lastFetchEntry
}

func (c *Connection) recordGroupAccess(s *Source) {
	c.allowedGroup = s.Group
	c.Counter.accesses.Add(groupAccess{owner: principalOrHost(s), group: s.Group}, struct{}{})
}

// provesGroupAccess reports whether brokers give a result only after they have checked Read on the group (KafkaApis,
// 4.1 to 4.4). FindCoordinator needs only Describe. UNSUPPORTED_VERSION and INVALID_REQUEST can come before the check.
func provesGroupAccess(r Result) bool {
	switch kerr.TypedErrorForCode(r.Code) {
	case nil, kerr.TopicAuthorizationFailed, kerr.GroupMaxSizeReached, kerr.GroupIDNotFound, kerr.UnknownMemberID,
		kerr.FencedMemberEpoch,
		kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress,
		kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch, kerr.ShareSessionLimitReached:
		return r.API != codec.KeyFindCoordinator
	}
	return false
}

func withTruncatedClientID(s Source) Source {
	s.Client.ClientID = truncateText(s.Client.ClientID)
	return s
}

func truncateText(text string) string {
	if len(text) <= MaxText {
		return text
	}
	return strings.Clone(text[:MaxText])
}
