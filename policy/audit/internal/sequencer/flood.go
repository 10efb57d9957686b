package sequencer

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const (
	// kindSuppressed is the event that counts the rest of a flood. It is no gap, because no record's history lacks
	// anything.
	kindSuppressed = "suppressed"
	// minSuppressedInterval is the shortest time between two such events.
	minSuppressedInterval = 10 * time.Second
	maxConfirmed          = 1 << 14
)

// floodLimiter limits the lines that a client without rights can cause: lines about requests without any effect. A
// record is in one of three tiers:
//
//	tier      the request                                       pays from the rate   beyond the rate, or with a full queue
//	relevant  may have had an effect, or its connection has     no                   lines, or a gap
//	          received or settled records
//	unknown   got no response, and the brokers may serve it     yes                  lines, or a gap
//	harmless  was refused at once, or got no response and is    yes                  counted as suppressed
//	          unauthenticated where brokers forbid that
//
// Records of the unknown tier are charged so that harmless records get fewer lines beside them.
type floodLimiter struct {
	mu sync.Mutex
	// confirmed has the connections that have received or settled records. Their refused requests reveal expired locks.
	confirmed *simplelru.LRU[string, struct{}]
	// The broker has served an authenticated member, or an unauthenticated member.
	servedAuthenticated, servedAnonymous bool
	events                               tally.Tally // since the last line
	// the address of the latest suppressed client, or else its connection
	client string

	// Only the sequencer uses the fields below. Unauthenticated clients cannot use up the rate of authenticated
	// clients.
	authenticated, anonymous *fair.Rate
	countEntry               *journal.Entry // keeps events across a crash
	savedCount               uint64
	reportedAt               time.Time
}

type floodTier uint8

const (
	tierRelevant floodTier = iota
	tierUnknown
	tierHarmless
)

func newFloodLimiter() *floodLimiter {
	confirmed, _ := simplelru.NewLRU[string, struct{}](maxConfirmed, nil) // the size is valid
	return &floodLimiter{confirmed: confirmed, authenticated: fair.NewRate(), anonymous: fair.NewRate()}
}

func isSASLAuthenticated(r *record.Record) bool { return r.Actor.Principal.VerifiedBy == "broker" }

// trustConnectionIfBrokerServedIt marks the connection of a record, if that proves its rights. Naming another member's
// delivery proves nothing.
func (f *floodLimiter) trustConnectionIfBrokerServedIt(r *record.Record, joined *join.Result) {
	identity := r.Actor.Identity
	if identity == nil || identity.Confirmed || identity.Conn == nil {
		return
	}
	if r.Kind != record.KindLease && !hasAcceptedPartition(joined) {
		return
	}

	identity.Confirmed = true
	f.mu.Lock()
	defer f.mu.Unlock()

	f.confirmed.Add(identity.Conn.ID, struct{}{})
	f.servedAuthenticated = f.servedAuthenticated || isSASLAuthenticated(r)
	f.servedAnonymous = f.servedAnonymous || !isSASLAuthenticated(r)
}

func hasAcceptedPartition(joined *join.Result) bool {
	if joined == nil {
		return false
	}
	for i := range joined.Partitions {
		if acks := joined.Partitions[i].Acks; len(acks) > 0 && acks[0].Verdict.State == join.Accepted {
			return true
		}
	}
	return false
}

// classifyEffect is join.ClassifyEffect, with what is known about the connection and the brokers.
func (f *floodLimiter) classifyEffect(r *record.Record, joined *join.Result) join.Effect {
	if r.Kind == record.KindRequests && r.Requests.Unauthorized() {
		return join.EffectImpossible
	}

	effect := join.ClassifyEffect(r, joined)
	if effect == join.EffectPossible || r.Actor.Conn == nil {
		return join.EffectPossible
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	switch {
	case f.confirmed.Contains(r.Actor.Conn.ID):
		return join.EffectPossible
	case effect == join.EffectIfServed && (isSASLAuthenticated(r) || f.servedAnonymous):
		return join.EffectPossible
	case effect == join.EffectIfServed && f.servedAuthenticated:
		return join.EffectImpossible
	}
	return effect
}

func (s *Sequencer) classifyFloodTier(r *record.Record, joined *join.Result) floodTier {
	switch effect := s.flood.classifyEffect(r, joined); {
	case effect == join.EffectPossible:
		return tierRelevant
	case effect == join.EffectImpossible, s.cfg.RequiresAuth != nil && s.cfg.RequiresAuth():
		return tierHarmless
	}
	return tierUnknown
}

// tryChargeRate takes the size of a record's lines from the rate of its client, and reports whether the rate allowed
// it.
func (f *floodLimiter) tryChargeRate(r *record.Record, size int, now time.Time) (isWithinRate bool) {
	switch {
	case !isSASLAuthenticated(r):
		return f.anonymous.TryTake(r.Actor.Conn.ID, size, now)
	case r.Kind == record.KindRequests: // a count spans connections
		return f.authenticated.TryTake(r.Actor.Principal.Name, size, now)
	}
	return f.authenticated.TryTake(r.Actor.Conn.ID, size, now)
}

// suppressIfOverRate reports whether a record gets no lines, and counts its events if so.
func (s *Sequencer) suppressIfOverRate(r *record.Record, joined *join.Result) (wasSuppressed bool) {
	if r.Origin != "" { // it is from the journal of an earlier run
		return false
	}

	s.flood.trustConnectionIfBrokerServedIt(r, joined)
	tier := s.classifyFloodTier(r, joined)
	if tier == tierRelevant {
		return false
	}

	trial := s.converterPool.Get().(*converter) // the stream's own formatter would use up ids
	defer s.converterPool.Put(trial)

	lines := trial.formatter.Format(r, joined, 1)
	if len(lines.Text) == 0 {
		return false
	}

	paid := s.flood.tryChargeRate(r, len(lines.Text), s.cfg.Line.Now())
	if paid || tier == tierUnknown {
		return false
	}

	s.countSuppressed(r, &lines.Tally)
	return true
}

// SuppressIfHarmless counts a record that finds the queue full, if it had no effect, and reports whether it did. A gap
// would cast doubt on the groups that a flood names. Any goroutine may call it.
func (s *Sequencer) SuppressIfHarmless(data []byte) bool {
	c := s.converterPool.Get().(*converter)
	defer s.converterPool.Put(c)
	r, joined, err := c.decodeAndJoin(data)
	if err != nil || s.classifyFloodTier(r, joined) != tierHarmless {
		return false
	}
	s.cfg.Meter.Count(r, joined)
	s.countSuppressed(r, &c.formatter.Format(r, joined, 1).Tally)
	return true
}

func (s *Sequencer) countSuppressed(r *record.Record, events *tally.Tally) {
	s.cfg.Suppressed.Add(float64(events.Events()))
	s.flood.mu.Lock()
	defer s.flood.mu.Unlock()
	s.flood.events.Merge(events)
	s.flood.client = cmp.Or(r.Actor.Conn.Client, r.Actor.Conn.ID)
}

// saveAndReportSuppressed keeps the count in the journal, and writes its event when that is due.
func (s *Sequencer) saveAndReportSuppressed(shuttingDown bool) {
	f := s.flood
	f.mu.Lock()
	events := f.events
	client := f.client

	due := events.Events() > 0 && (shuttingDown || time.Since(f.reportedAt) >= minSuppressedInterval)
	if due {
		f.events = tally.Tally{}
	}
	f.mu.Unlock()

	if events.Events() > f.savedCount {
		encoded := record.AppendControl(nil, kindSuppressed, s.cfg.Line.Now(), encodeSuppressedFields(&events, client))
		f.countEntry = s.journal.SaveDroppedCount(encoded, f.countEntry)
		f.savedCount = events.Events()
	}

	if due {
		s.convertEntryToLines(f.countEntry, nil)
		f.countEntry = nil
		f.savedCount = 0
		f.reportedAt = time.Now()
	}
}

func encodeSuppressedFields(events *tally.Tally, client string) []byte {
	const timeFormat = "2006-01-02T15:04:05.000000Z" // as in all other lines
	byType := map[string]uint64{}
	for typ, n := range events.Counts {
		if n > 0 {
			byType[tally.Type(typ).String()] = n
		}
	}

	var fields line.ControlFields
	fields.Add("lost", byType)
	fields.Add("from", events.From.UTC().Format(timeFormat))
	fields.Add("to", events.To.UTC().Format(timeFormat))
	fields.Add("detail", "the latest came from "+client)
	return fields.Bytes()
}
