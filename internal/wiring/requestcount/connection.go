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

// Connection counts the answers on one connection. It is for one goroutine.
type Connection struct {
	Counter *Counter
	allowed string // the latest group that the broker has let this connection use
	member  *entry
}

// Answered notes the result of a request or of one partition, and counts it if it is an error. It sets r.Confirmed.
func (c *Connection) Answered(s *Source, r Result, message string, sent, answered time.Time) {
	if provesRight(r) {
		c.allow(s)
	}
	if r.Code == 0 {
		return
	}
	r.Confirmed = s.Group != "" && (s.Group == c.allowed || c.Counter.rights.Contains(right{s.Client.Principal.Name, s.Group}))
	e := c.Counter.lockEntry(bounded(*s), r)
	defer e.mu.Unlock()
	if e.count.Answers == 0 {
		e.count.Message = cut(message)
	}
	e.add(sent, answered)
}

// Fetched notes a ShareFetch that has brought records, or else had no error. For the same member as before, it takes no
// shared lock and allocates nothing.
func (c *Connection) Fetched(s *Source, records bool, sent, answered time.Time) {
	e := c.lockMember(s)
	if e == nil {
		return
	}
	var rest *Count
	if records {
		rest = e.delivered(answered)
	} else {
		e.add(sent, answered)
	}
	e.mu.Unlock()
	if rest != nil {
		c.Counter.report(rest)
	}
}

// Unanswered counts a ShareFetch whose connection has ended before its answer. The broker may have given it records until a
// time. It counts only if the brokers have let this connection, or its owner, use the group.
func (c *Connection) Unanswered(s *Source, sent, until time.Time) {
	if s.Group == "" || s.Group != c.allowed && !c.Counter.rights.Contains(right{ownerOf(s), s.Group}) {
		return
	}
	all := Source{Client: policy.Client{Conn: s.Client.Conn, Principal: s.Client.Principal}, Group: s.Group}
	e := c.Counter.lockEntry(all, Result{API: codec.KeyShareFetch, Confirmed: true, Unanswered: true})
	defer e.mu.Unlock()
	e.add(sent, until)
	if sent.Before(e.count.From) {
		e.count.From = sent
	}
}

func (c *Connection) lockMember(s *Source) *entry {
	if e := c.member; e != nil {
		e.mu.Lock()
		if !e.removed && e.count.Group == s.Group && e.count.Member == s.Member {
			return e
		}
		e.mu.Unlock()
	}
	c.allow(s)
	c.member = c.Counter.lockEntry(bounded(*s), Result{API: codec.KeyShareFetch, Confirmed: true})
	return c.member
}

func (c *Connection) allow(s *Source) {
	c.allowed = s.Group
	c.Counter.rights.Add(right{ownerOf(s), s.Group}, struct{}{})
}

// provesRight reports whether brokers give a result only after they have checked Read on the group (KafkaApis, 4.1 to 4.4).
// FindCoordinator needs only Describe. UNSUPPORTED_VERSION and INVALID_REQUEST can come before the check.
func provesRight(r Result) bool {
	switch kerr.TypedErrorForCode(r.Code) {
	case nil, kerr.TopicAuthorizationFailed, kerr.GroupMaxSizeReached, kerr.GroupIDNotFound, kerr.UnknownMemberID, kerr.FencedMemberEpoch,
		kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress,
		kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch, kerr.ShareSessionLimitReached:
		return r.API != codec.KeyFindCoordinator
	}
	return false
}

func bounded(s Source) Source {
	s.Client.ClientID = cut(s.Client.ClientID)
	return s
}

func cut(text string) string {
	if len(text) <= MaxText {
		return text
	}
	return strings.Clone(text[:MaxText])
}
