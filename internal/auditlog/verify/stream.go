package verify

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/audittopic"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	chunk = 64
	// maxUndigested is after how many lines of a file a stream counts as one without digests, whose hashes are useless.
	maxUndigested = 50_000
	// skew is how much later than its successor a line may be stored in another partition, in milliseconds.
	skew = 5000
)

// stream is one run of a proxy.
type stream struct {
	id          string
	began       string // id of its lowest line, which sorts by time
	ended       []byte // id of its highest line
	first, last uint64
	lines       int64
	prints      map[uint64]*[chunk]uint64 // the start of each line's hash, by number; 0: no line
	edges       map[uint64]Place          // lines beside a number that is missing so far
	pending     map[uint64]pending        // lines that no digest has judged
	waiting     []*digest                 // digests that lack lines so far

	started, digested, newer bool
	ownsFile                 bool   // it does not write to standard output, so no other text belongs between its lines
	interrupted              []mark // other text before these lines
	follows                  *stream
	previous                 []event.Previous
	lost                     [][2]uint64 // numbers that gap lines account for
	stop                     mark
	sealed                   bool   // the stop line has a digest
	reaches                  uint64 // other lines prove that it had so many lines
	digestedTo               uint64
	verified                 int64
	keyID                    string
	bad                      bool
}

type mark struct {
	seq uint64
	at  Place
}

type pending struct {
	hash     [sha256.Size]byte
	at       Place
	rival    *pending // another line with the same number
	verified bool     // by its own digest
}

func (s *stream) print(seq uint64) uint64 {
	if c := s.prints[seq/chunk]; c != nil {
		return c[seq%chunk]
	}
	return 0
}

func (s *stream) add(h audittopic.Header, print uint64, p pending) {
	seq := h.Seq
	if s.prints[seq/chunk] == nil {
		s.prints[seq/chunk] = new([chunk]uint64)
	}
	s.prints[seq/chunk][seq%chunk], s.edges[seq] = print, p.at
	for n := seq - 1; n <= seq+1; n++ {
		if s.print(n-1) != 0 && s.print(n+1) != 0 {
			delete(s.edges, n)
		}
	}
	if s.lines++; s.lines == 1 || seq < s.first {
		s.first, s.began = seq, string(h.ID)
	}
	if seq > s.last {
		s.ended = append(s.ended[:0], h.ID...)
	}
	if s.last = max(s.last, seq); s.digested || s.lines < maxUndigested || p.at.In.Partition && !s.started {
		s.pending[seq] = p
	}
}

func (s *stream) instance() string { return s.id[:strings.LastIndexByte(s.id, '/')+1] }

// expired reports whether lines from the time of a record may have left the topic.
func (v *Verifier) expired(at Place) bool { return v.complete > 0 && at.Stored <= v.complete+skew }

// checkPrevious compares what a start line says about the run before it with that run.
func (v *Verifier) checkPrevious(s *stream) {
	if len(s.previous) == 0 {
		return
	}
	id, low, high, files := s.previous[0].Stream, s.previous[0].Seq, uint64(0), false
	for _, p := range s.previous {
		if p.Stream != id { // the sinks differ, and it is not known which one this is
			return
		}
		low, high, files = min(low, p.Seq), max(high, p.Seq), files || strings.HasPrefix(p.Sink, "file:")
	}
	switch before := v.byID[id]; {
	case id == "" || !s.digested:
	case before != nil && before.lines > 0:
		before.reaches = max(before.reaches, low)
		// Another process may still be appending to the same file. Then the earlier run goes on after this start.
		end, start := before.edges[before.last], s.edges[s.first]
		if files && s.ownsFile && start.In.Ordered && before.last > high && end.In == start.In && end.Number < start.Number {
			v.problem(Inserted, before, before.last, end, "was not there when the next run started")
		}
	case s.follows != nil && s.ownsFile || v.hasOlder(s):
		v.problem(Missing, s, s.first, s.edges[s.first], "follows the run %s, whose lines are all missing", id)
	}
}

// hasOlder reports whether an earlier run of the same proxy is there. Later runs cannot have expired then.
func (v *Verifier) hasOlder(s *stream) bool {
	for _, o := range v.byID {
		sameSink := len(o.previous) == 0 || len(s.previous) == 0 || o.previous[0].Sink == s.previous[0].Sink
		if o.lines > 0 && o.instance() == s.instance() && string(o.ended) < s.began && sameSink && !v.expired(o.edges[o.last]) {
			return true
		}
	}
	return false
}

func (v *Verifier) checkNumbers(s *stream) {
	begin := s.edges[s.first]
	if f := s.follows; f != nil && f != s && f.digested && !s.digested && !s.started {
		v.problem(Inserted, s, s.first, begin, "belongs to no run that has started")
	} else if s.first > 1 && (v.hasOlder(s) || begin.In.Partition && v.complete == 0) {
		v.missing(s, 1, s.first-1, begin, "before")
	}
	edges := slices.Sorted(maps.Keys(s.edges))
	for i, seq := range edges[:len(edges)-1] {
		next := edges[i+1]
		inFlight := begin.In.Partition && seq >= s.reaches && s.stop.seq == 0 // partitions get their lines at different moments
		afterStop := s.stop.seq > 0 && seq >= s.stop.seq
		if s.print(seq+1) == 0 && !inFlight && !afterStop && !v.expired(s.edges[seq]) {
			v.missing(s, seq+1, next-1, s.edges[next], "before")
		}
	}
	end := s.edges[s.last]
	if s.reaches > s.last && !v.expired(end) {
		v.missing(s, s.last+1, s.reaches, end, "after")
	}
	if s.stop.seq > 0 && s.last > s.stop.seq && s.digested {
		v.problem(Inserted, s, s.last, end, "comes after the run's stop")
	}
	for _, m := range s.interrupted {
		if s.ownsFile {
			v.problem(Inserted, s, m.seq, m.at, "follows this text, which is no audit line")
		}
	}
}

func (v *Verifier) missing(s *stream, first, last uint64, at Place, side string) {
	kind, why := Missing, ""
	if slices.ContainsFunc(s.lost, func(l [2]uint64) bool { return l[0] <= first && last <= l[1] }) {
		kind, why = Lost, "; a gap line says that the sink failed"
	}
	if first == last {
		v.problem(kind, s, first, at, "is missing %s this place%s", side, why)
	} else {
		v.problem(kind, s, first, at, "and the %d after it are missing %s this place%s", last-first, side, why)
	}
}
