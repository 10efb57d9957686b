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
	// kindSuppressed is the event that counts the rest of a flood. It is no gap, because no record's history lacks anything.
	kindSuppressed = "suppressed"
	// suppressedEvery is the shortest time between two such events.
	suppressedEvery = 10 * time.Second
	maxConfirmed    = 1 << 14
)

// flood limits the lines that a client without rights can cause: those of requests without any effect. A record is in one of
// three tiers:
//
//	tier      the request                                       pays from the rate   beyond the rate, or with a full queue
//	relevant  may have had an effect, or its connection has     no                   lines, or a gap
//	          received or settled records
//	doubtful  got no answer, and the brokers may serve it       yes                  lines, or a gap
//	harmless  was refused at once, or got no answer and has     yes                  counted as suppressed
//	          no login where the brokers need one
//
// Records of the unknown tier are charged so that harmless records get fewer lines beside them.
type flood struct {
	mu sync.Mutex
	// confirmed has the connections that have received or settled records. Their refused requests reveal expired locks.
	confirmed *simplelru.LRU[string, struct{}]
	// The broker has served an authenticated member, or an unauthenticated member.
	servedLogin, servedAnonymous bool
	events                       tally.Tally // since the last line
	client                       string      // the address of the latest suppressed client, or else its connection

	// Only the sequencer uses the fields below. Unauthenticated clients cannot use up the rate of authenticated clients.
	loggedIn, anonymous *fair.Rate
	note                *journal.Entry // keeps events across a crash
	noted               uint64
	reported            time.Time
}

type tier uint8

const (
	relevant tier = iota
	doubtful
	harmless
)

func newFlood() *flood {
	confirmed, _ := simplelru.NewLRU[string, struct{}](maxConfirmed, nil) // the size is valid
	return &flood{confirmed: confirmed, loggedIn: fair.NewRate(), anonymous: fair.NewRate()}
}

func hasLogin(r *record.Record) bool { return r.Actor.Principal.VerifiedBy == "broker" }

// confirm marks the connection of a record, if that proves its rights. Naming another member's delivery proves nothing.
func (f *flood) confirm(r *record.Record, joined *join.Result) {
	identity := r.Actor.Identity
	if identity == nil || identity.Confirmed || identity.Conn == nil {
		return
	}
	if r.Kind != record.KindLease && !anyAccepted(joined) {
		return
	}
	identity.Confirmed = true
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed.Add(identity.Conn.ID, struct{}{})
	f.servedLogin = f.servedLogin || hasLogin(r)
	f.servedAnonymous = f.servedAnonymous || !hasLogin(r)
}

func anyAccepted(joined *join.Result) bool {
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

// effect is join.EffectOf, with what is known about the connection and the brokers.
func (f *flood) effect(r *record.Record, joined *join.Result) join.Effect {
	if r.Kind == record.KindRequests && r.Requests.Unauthorized() {
		return join.Impossible
	}
	effect := join.EffectOf(r, joined)
	if effect == join.Possible || r.Actor.Conn == nil {
		return join.Possible
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.confirmed.Contains(r.Actor.Conn.ID):
		return join.Possible
	case effect == join.IfServed && (hasLogin(r) || f.servedAnonymous):
		return join.Possible
	case effect == join.IfServed && f.servedLogin:
		return join.Impossible
	}
	return effect
}

func (s *Sequencer) tierOf(r *record.Record, joined *join.Result) tier {
	switch effect := s.flood.effect(r, joined); {
	case effect == join.Possible:
		return relevant
	case effect == join.Impossible, s.cfg.RequiresLogin != nil && s.cfg.RequiresLogin():
		return harmless
	}
	return doubtful
}

// pay takes the size of a record's lines from the rate of its client, and reports whether the rate allowed it.
func (f *flood) pay(r *record.Record, size int, now time.Time) bool {
	switch {
	case !hasLogin(r):
		return f.anonymous.Take(r.Actor.Conn.ID, size, now)
	case r.Kind == record.KindRequests: // a count spans connections
		return f.loggedIn.Take(r.Actor.Principal.Name, size, now)
	}
	return f.loggedIn.Take(r.Actor.Conn.ID, size, now)
}

// exceedsRate reports whether a record gets no lines, and counts its events if so.
func (s *Sequencer) exceedsRate(r *record.Record, joined *join.Result) bool {
	if r.Origin != "" { // it is from the journal of an earlier run
		return false
	}
	s.flood.confirm(r, joined)
	tier := s.tierOf(r, joined)
	if tier == relevant {
		return false
	}
	trial := s.spare.Get().(*converter) // the stream's own formatter would use up ids
	defer s.spare.Put(trial)
	lines := trial.formatter.Format(r, joined, 1)
	if len(lines.Text) == 0 {
		return false
	}
	paid := s.flood.pay(r, len(lines.Text), s.cfg.Line.Now())
	if paid || tier == doubtful {
		return false
	}
	s.countSuppressed(r, &lines.Tally)
	return true
}

// Suppress counts a record that finds the queue full, if it had no effect, and reports whether it did. A gap would cast
// doubt on the groups that a flood names. Any goroutine may call it.
func (s *Sequencer) Suppress(data []byte) bool {
	c := s.spare.Get().(*converter)
	defer s.spare.Put(c)
	r, joined, err := c.read(data)
	if err != nil || s.tierOf(r, joined) != harmless {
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

// noteSuppressed keeps the count in the journal, and writes its event when that is due.
func (s *Sequencer) noteSuppressed(ending bool) {
	f := s.flood
	f.mu.Lock()
	events := f.events
	client := f.client
	due := events.Events() > 0 && (ending || time.Since(f.reported) >= suppressedEvery)
	if due {
		f.events = tally.Tally{}
	}
	f.mu.Unlock()

	if events.Events() > f.noted {
		encoded := record.AppendControl(nil, kindSuppressed, s.cfg.Line.Now(), suppressedMembers(&events, client))
		f.note = s.journal.HoldDropped(encoded, f.note)
		f.noted = events.Events()
	}
	if due {
		s.sequence(f.note, nil)
		f.note = nil
		f.noted = 0
		f.reported = time.Now()
	}
}

func suppressedMembers(events *tally.Tally, client string) []byte {
	const timeFormat = "2006-01-02T15:04:05.000000Z" // as in all other lines
	byType := map[string]uint64{}
	for typ, n := range events.Counts {
		if n > 0 {
			byType[tally.Type(typ).String()] = n
		}
	}
	var members line.Members
	members.Add("lost", byType)
	members.Add("from", events.From.UTC().Format(timeFormat))
	members.Add("to", events.To.UTC().Format(timeFormat))
	members.Add("detail", "the latest came from "+client)
	return members.Bytes()
}
