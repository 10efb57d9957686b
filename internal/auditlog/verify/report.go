package verify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// maxProblems limits the problems that a report lists.
const maxProblems = 100

// The kinds of Problem.
const (
	Changed   = "changed"
	Missing   = "missing"
	Lost      = "lost" // missing, and the log itself says so
	Inserted  = "inserted"
	Moved     = "moved"
	Conflict  = "conflict"
	Signature = "signature"
)

// Report is the result of a verification.
type Report struct {
	Lines        int64     `json:"lines"`
	Verified     int64     `json:"verified"` // lines that match a digest
	Signatures   bool      `json:"signatures_checked"`
	Repeated     int64     `json:"repeated"`
	Foreign      int64     `json:"foreign"`        // texts that are no audit lines
	Newer        int64     `json:"newer"`          // lines and digests of a later release
	Dropped      uint64    `json:"dropped_events"` // events that never got a number, by the log's gap lines
	ProblemCount int64     `json:"problem_count"`
	Problems     []Problem `json:"problems"` // the earliest ones, in the order of the log
	Runs         []Run     `json:"runs"`
}

// Problem is a bad place.
type Problem struct {
	Kind   string `json:"kind"`
	Place  string `json:"place"`
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
	Text   string `json:"text"`

	of *stream
}

// Run is the result for one stream.
type Run struct {
	Stream   string `json:"stream"`
	First    uint64 `json:"first_seq"`
	Last     uint64 `json:"last_seq"`
	Lines    int64  `json:"lines"`
	Verified int64  `json:"verified"`
	Digests  bool   `json:"digests"`
	Stopped  bool   `json:"stopped"`
	KeyID    string `json:"key_id,omitempty"` // as the log claims it
}

func (v *Verifier) problem(kind string, s *stream, seq uint64, at Place, format string, args ...any) {
	r := &v.report
	r.ProblemCount, s.bad = r.ProblemCount+1, true
	text := fmt.Sprintf("line %d of %s %s", seq, s.id, fmt.Sprintf(format, args...))
	if r.Problems = append(r.Problems, Problem{kind, at.String(), s.id, seq, text, s}); len(r.Problems) > 2*maxProblems {
		r.keepEarliest()
	}
}

func (r *Report) keepEarliest() {
	slices.SortStableFunc(r.Problems, func(a, b Problem) int { return cmp.Or(byTime(a.of, b.of), cmp.Compare(a.Seq, b.Seq)) })
	r.Problems = append([]Problem{}, r.Problems[:min(len(r.Problems), maxProblems)]...)
}

func byTime(a, b *stream) int { return cmp.Or(cmp.Compare(a.began, b.began), cmp.Compare(a.id, b.id)) }

func (v *Verifier) summary() Report {
	r := v.report
	r.keepEarliest()
	r.Signatures, r.Runs = v.keys != nil, []Run{}
	for _, s := range slices.SortedFunc(maps.Values(v.byID), byTime) {
		if s.lines > 0 {
			r.Lines, r.Verified = r.Lines+s.lines, r.Verified+s.verified
			r.Runs = append(r.Runs, Run{s.id, s.first, s.last, s.lines, s.verified, s.digested, s.stop.seq > 0, s.keyID})
		}
	}
	return r
}
