package verify

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditdigest"
)

// digest is a digest with its own line.
type digest struct {
	*auditdigest.Digest
	mark
	writer  *stream
	trusted bool   // it has a valid signature, or none was asked for
	next    uint64 // the first covered line that has not been read
}

func (v *Verifier) digest(s *stream, line []byte, at mark) {
	parsed, err := auditdigest.Parse(line)
	s.digested = true
	if errors.Is(err, auditdigest.ErrNewer) {
		s.newer = true
		v.report.Newer++
		return
	} else if err != nil {
		v.problem(Changed, s, at.seq, at.at, "was changed: %v", err)
		return
	}
	d := &digest{Digest: parsed, mark: at, writer: s, next: parsed.First, trusted: v.keys == nil || slices.ContainsFunc(v.keys, parsed.SignedBy)}
	if !d.trusted && d.Signature == nil {
		v.problem(Signature, s, at.seq, at.at, "has a digest without a signature")
	} else if !d.trusted {
		v.problem(Signature, s, at.seq, at.at, "has a digest that none of the given keys has signed (it names the key %s)", d.KeyID)
	}
	of := v.stream(d.Stream)
	of.digested, of.keyID = true, cmp.Or(of.keyID, d.KeyID)
	of.reaches, of.digestedTo = max(of.reaches, d.Last), max(of.digestedTo, d.Last)
	of.waiting = slices.DeleteFunc(append(of.waiting, d), func(d *digest) bool {
		for d.next <= d.Last && of.print(d.next) != 0 {
			d.next++
		}
		if d.next > d.Last {
			v.settle(of, d)
		}
		return d.next > d.Last
	})
}

// settle judges the lines of a digest. If some are missing, the others can only be compared with the short checks, and
// do not count as verified.
func (v *Verifier) settle(s *stream, d *digest) {
	var hashes []byte
	var changed []mark
	n, fresh := uint64(0), int64(0)
	for seq := d.First; seq <= d.Last; seq++ {
		p, ok := s.pending[seq]
		if !ok {
			continue
		}
		delete(s.pending, seq)
		if p.rival != nil {
			wrong := *p.rival
			if !d.Lists(seq, p.hash[:]) {
				p, wrong = wrong, p
			}
			v.problem(Conflict, s, seq, wrong.at, "was inserted: it differs from the line with the same stream and number at %s", p.at)
		}
		if !d.Lists(seq, p.hash[:]) {
			changed = append(changed, mark{seq, p.at})
		}
		if hashes, n = append(hashes, p.hash[:]...), n+1; !p.verified {
			fresh++
		}
	}
	for _, m := range changed {
		v.problem(Changed, s, m.seq, m.at, "was changed: it does not match the digest at %s", d.at)
	}
	switch {
	case changed != nil || n <= d.Last-d.First || !d.trusted:
	case !d.Matches(hashes):
		v.problem(Changed, d.writer, d.seq, d.at, "was changed, or one of the lines %d to %d that its digest covers", d.First, d.Last)
	default:
		s.verified += fresh
		if own, ok := d.writer.pending[d.seq]; ok {
			own.verified = true
			d.writer.pending[d.seq] = own
			d.writer.verified++
		}
	}
	if d.seq == d.writer.stop.seq {
		d.writer.sealed = true
	}
}

// checkCoverage finds lines that should have a digest.
func (v *Verifier) checkCoverage(s *stream) {
	for _, seq := range slices.Sorted(maps.Keys(s.pending)) {
		switch p := s.pending[seq]; {
		case p.rival != nil:
			v.problem(Conflict, s, seq, p.rival.at, "differs from the line with the same stream and number at %s", p.at)
		case seq < s.digestedTo && !s.bad && !s.newer && !v.expired(p.at):
			v.problem(Changed, s, seq, p.at, "has no digest, although later lines have one")
		}
	}
	switch {
	case s.bad:
	case v.keys != nil && (!s.digested || s.newer):
		v.problem(Signature, s, s.first, s.edges[s.first], "begins a run without digests that the given keys could verify")
	case s.digested && s.stop.seq > 0 && !s.sealed && !s.newer:
		v.problem(Changed, s, s.stop.seq, s.stop.at, "was changed: it lacks its digest")
	}
}
