// Package verify checks the numbers, digests and signatures of an audit log. Lines may come in any order.
package verify

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditdigest"
	"github.com/ackproxy/ackproxy/internal/audittopic"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Input is a file, standard input, or a partition.
type Input struct {
	Prefix string // a place is this text followed by a number: "audit.jsonl:" or "ackproxy.audit/3/"
	// Ordered says that the lines are in the order in which proxies wrote them, each once.
	Ordered bool
	// Partition says that the input is a partition of a topic.
	Partition bool

	previous *stream // of the latest audit line
	seq      uint64  // its number
	foreign  Place   // the first other text after it
}

// Place is a line of a file, or an offset of a partition.
type Place struct {
	In     *Input
	Number int64
	Stored int64 // when Kafka stored the record, in milliseconds; 0 in files
}

// String returns the place as people read it.
func (p Place) String() string { return fmt.Sprint(p.In.Prefix, p.Number) }

// Verifier checks one log. It needs about 10 bytes for each line, and 150 for each that waits for its digest.
type Verifier struct {
	keys    []ed25519.PublicKey
	streams map[string]*stream // by the id as it is written
	byID    map[string]*stream
	report  Report
	// complete is the time from which a topic has all its records, in milliseconds; 0: from its start.
	complete int64
}

// New returns a Verifier. With keys, every digest must be signed by one of them.
func New(keys []ed25519.PublicKey) *Verifier {
	return &Verifier{keys: keys, streams: map[string]*stream{}, byID: map[string]*stream{}}
}

func (v *Verifier) stream(id string) *stream {
	if v.byID[id] == nil {
		v.byID[id] = &stream{id: id, prints: map[uint64]*[chunk]uint64{}, pending: map[uint64]pending{}, edges: map[uint64]Place{}}
	}
	return v.byID[id]
}

// Add takes a line without its line end.
func (v *Verifier) Add(line []byte, at Place) {
	h, kind := audittopic.ReadHeader(line)
	if kind != audittopic.Current || !json.Valid(line) { // a crash can cut a line anywhere
		v.skip(line, kind, at)
		return
	}
	s := v.streams[string(h.Stream)]
	if s == nil {
		s = v.stream(h.StreamID())
		v.streams[string(h.Stream)] = s
	}
	hash := sha256.Sum256(line)
	print := binary.LittleEndian.Uint64(hash[:]) | 1
	if have := s.print(h.Seq); have != 0 && have != print {
		v.conflict(s, h.Seq, pending{hash: hash, at: at})
		return
	}
	before := at.In.previous
	if v.checkOrder(s, h.Seq, at); s.print(h.Seq) != 0 {
		v.report.Repeated++
		return
	}
	if s.add(h, print, pending{hash: hash, at: at}); h.Seq == s.first && at.In.Ordered {
		s.follows = before
	}
	if h.Control {
		v.control(s, line, h.Seq, at)
	}
}

func (v *Verifier) skip(line []byte, kind audittopic.LineKind, at Place) {
	if len(bytes.TrimSpace(line)) == 0 && !at.In.Partition {
		return
	}
	if kind == audittopic.Newer {
		v.report.Newer++
	} else {
		v.report.Foreign++
	}
	if at.In.foreign.In == nil {
		at.In.foreign = at
	}
}

// checkOrder finds what a proxy cannot have written into a file.
func (v *Verifier) checkOrder(s *stream, seq uint64, at Place) {
	in := at.In
	switch {
	case !in.Ordered || in.previous != s:
	case seq <= in.seq && s.print(seq) != 0:
		v.problem(Inserted, s, seq, at, "is a copy of an earlier line")
		return
	case seq <= in.seq:
		v.problem(Moved, s, seq, at, "stands after line %d", in.seq)
	case seq == in.seq+1 && in.foreign.In != nil && len(s.interrupted) < maxProblems:
		s.interrupted = append(s.interrupted, mark{seq, in.foreign})
	}
	in.previous, in.seq, in.foreign = s, seq, Place{}
}

// conflict notes a second line with a number. If the digest is still to come, it tells which of the two is wrong.
func (v *Verifier) conflict(s *stream, seq uint64, second pending) {
	if first, ok := s.pending[seq]; ok && first.rival == nil {
		first.rival = &second
		s.pending[seq] = first
		return
	}
	v.problem(Conflict, s, seq, second.at, "differs from another line with the same stream and number")
}

func (v *Verifier) control(s *stream, line []byte, seq uint64, at Place) {
	e, err := event.Parse(line)
	if err != nil || e.Control == nil {
		return // its digest finds the change
	}
	switch c := e.Control; c.Kind {
	case "start":
		var more struct {
			Control struct {
				Sinks []string
				Every *int64 `json:"digest_every_ms"`
			}
		}
		if json.Unmarshal(line, &more) == nil {
			s.started, s.previous, s.ownsFile = true, c.Previous, !slices.Contains(more.Control.Sinks, "stdout")
			s.digested = s.digested || more.Control.Every != nil
		}
	case "stop":
		s.stop = mark{seq, at}
	case "gap":
		if of := v.stream(cmp.Or(e.RecoveredFrom, s.id)); c.Sink != "" {
			of.lost = append(of.lost, [2]uint64{c.FirstSeq, c.LastSeq})
			break
		}
		for _, n := range c.Lost {
			v.report.Dropped += n
		}
	}
	if auditdigest.In(line) {
		v.digest(s, line, mark{seq, at})
	}
}

// Finish returns the result. complete is the time from which a topic has all its records, or zero.
func (v *Verifier) Finish(complete time.Time) Report {
	if !complete.IsZero() {
		v.complete = complete.UnixMilli()
	}
	for _, s := range v.byID {
		for _, d := range s.waiting {
			v.settle(s, d)
		}
		v.checkPrevious(s)
	}
	for _, s := range v.byID {
		if s.lines > 0 {
			v.checkNumbers(s)
			v.checkCoverage(s)
		}
	}
	return v.summary()
}
