package verify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
)

const (
	// maxListed limits the problems, the doubts and the gap events that a report lists.
	maxListed = 100
	// Above maxFindings, a problem that is close to an earlier one of its kind is only counted.
	maxFindings = 10_000
)

// The kinds of problems.
const (
	Changed   = "changed"
	Missing   = "missing"
	Lost      = "lost" // missing, and the log itself says so
	Inserted  = "inserted"
	Moved     = "moved"
	Conflict  = "conflict"
	Signature = "signature"
	Damaged   = "damaged" // a compressed file cannot be read to its end
)

// The kinds of doubts.
const (
	Expired    = "expired"
	Unsent     = "unsent"
	Unverified = "unverified"
	Silent     = "silent"
	Torn       = "torn"
	Dropped    = "dropped"
	Ambiguous  = "ambiguous"
	Empty      = "empty"
	Late       = "late"
	Skipped    = "skipped"
	UnknownEnd = "unknown_end"
)

// The kinds of gap events, beside Lost and Dropped.
const (
	Elsewhere = "elsewhere" // it is about another sink
	Arrived   = "arrived"   // its lines were in danger at a crash, but this log has them all
)

// Report is the result of a verification. Its counts are about the period.
type Report struct {
	Since        time.Time `json:"since,omitzero"`
	Until        time.Time `json:"until,omitzero"`
	Lines        int64     `json:"lines"`
	Verified     int64     `json:"verified"` // lines that match a digest
	Signatures   bool      `json:"signatures_checked"`
	Index        bool      `json:"index_checked"`
	Repeated     int64     `json:"repeated"`
	Foreign      int64     `json:"foreign"`               // texts that are no audit events
	Newer        int64     `json:"newer"`                 // lines and digests of a later release
	Dropped      uint64    `json:"dropped_events"`        // events that never got a number, by the log's gap events
	Lost         uint64    `json:"lost_events"`           // events that the sink of this log lost
	Elsewhere    uint64    `json:"lost_events_elsewhere"` // events that other sinks lost
	Arrived      uint64    `json:"arrived_events"`        // events that a gap event of this sink counts, although their lines are there
	WholeFrom    time.Time `json:"whole_from,omitzero"`   // the latest time at which a run begins with a digest instead of its start
	Begins       time.Time `json:"begins,omitzero"`       // the time of the first line, if the period begins before it
	Ends         time.Time `json:"ends,omitzero"`         // the time of the last line, if the period ends after it
	ProblemCount int64     `json:"problem_count"`
	Problems     []Problem `json:"problems"` // the earliest ones, in the order of the log
	DoubtCount   int64     `json:"doubt_count"`
	Doubts       []Problem `json:"doubts"` // the earliest ones, in the order of the log
	Gaps         []Gap     `json:"gaps"`   // the first ones that were read
	Runs         []Run     `json:"runs"`
	Offline      string    `json:"offline,omitempty"` // names the partitions that could not be read

	// HasLines says that the input has audit events, in the period or not.
	HasLines bool `json:"-"`
	// Authentic says that at least one line of these runs is verified, in the period or beside it.
	Authentic bool `json:"-"`
}

// counts is what a Verifier counts before it makes its report.
type counts struct {
	Report
	strays    int64 // texts that have nothing of an audit event
	wholeFrom moment
}

// Problem is a problem or a doubt, with its position in the log.
type Problem struct {
	Kind   string `json:"kind"`
	Place  string `json:"place"`
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
	Text   string `json:"text"`
}

// Gap is what a control event of the kind "gap" or "missed" counts.
type Gap struct {
	Kind   string    `json:"kind"` // Lost, Dropped, Elsewhere or Arrived
	Place  string    `json:"place"`
	Stream string    `json:"stream"`
	Reason string    `json:"reason"`
	Sink   string    `json:"sink,omitempty"`
	Events uint64    `json:"events"`
	From   time.Time `json:"from,omitzero"`
	To     time.Time `json:"to,omitzero"`
}

// Run is the result for one stream.
type Run struct {
	Stream   string    `json:"stream"`
	First    uint64    `json:"first_seq"`
	Last     uint64    `json:"last_seq"`
	LastTime time.Time `json:"last_time"` // when the line Last was written
	Lines    int64     `json:"lines"`
	Verified int64     `json:"verified"`
	Digests  bool      `json:"digests"`
	Stopped  bool      `json:"stopped"`
	Open     bool      `json:"open"`             // nothing shows that it wrote no more lines in the period
	CutOff   bool      `json:"cut_off"`          // it has ended without a stop
	Unlinked bool      `json:"unlinked"`         // it follows a run in its file, and does not name it: a run between them would leave no trace
	KeyID    string    `json:"key_id,omitempty"` // as the log claims it
}

// finding is a problem or a doubt.
type finding struct {
	kind string
	run  *run // may be nil
	mark
	text  string
	doubt bool
	// numbers is set for a problem that counts only if the period needs one of them.
	numbers span
	more    int64 // nearby problems of this kind that are only counted
}

func (v *Verifier) add(f *finding) {
	v.findings = append(v.findings, f)
	if f.run != nil && !f.doubt {
		f.run.problems = append(f.run.problems, f)
	}
}

// problem records what is wrong with a line. Whether it concerns the period is known only at the end.
func (v *Verifier) problem(kind string, r *run, at mark, format string, args ...any) {
	if len(v.findings) >= maxFindings {
		const kinds = 7
		for _, f := range r.problems[max(len(r.problems)-kinds, 0):] {
			isNearby := !f.numbers.empty() && f.seq <= at.seq && at.seq < f.seq+auditdigest.MaxLines
			if f.kind == kind && isNearby {
				f.numbers.last = max(f.numbers.last, at.seq)
				f.more++
				return
			}
		}
	}
	text := fmt.Sprintf("line %d of %s %s", at.seq, r.id, fmt.Sprintf(format, args...))
	v.add(&finding{kind: kind, run: r, mark: at, text: text, numbers: span{at.seq, at.seq}})
}

// doubt records what the evidence leaves open about the period.
func (v *Verifier) doubt(kind string, r *run, at mark, format string, args ...any) {
	v.add(&finding{kind: kind, run: r, mark: at, text: fmt.Sprintf(format, args...), doubt: true})
}

// counts reports whether a finding concerns the period.
func (f *finding) counts() bool { return f.numbers.empty() || f.numbers.overlaps(f.run.scope) }

// hasProblem reports whether a problem of the run concerns the period.
func (r *run) hasProblem() bool { return slices.ContainsFunc(r.problems, (*finding).counts) }

// byTime orders runs by their first lines. nil and runs without lines come first.
func byTime(a, b *run) int {
	a = cmp.Or(a, noRun)
	b = cmp.Or(b, noRun)
	return cmp.Or(cmp.Compare(a.first.written, b.first.written), cmp.Compare(a.id, b.id))
}

var noRun = new(run)

func (v *Verifier) report() Report {
	report := v.counts.Report
	report.Signatures = v.keys != nil
	report.Index = v.topic != nil && v.topic.indexed
	if v.since != earliest {
		report.Since = v.since.time()
	}
	if v.until != latest {
		report.Until = v.until.time()
	}
	if v.counts.wholeFrom != 0 {
		report.WholeFrom = v.counts.wholeFrom.time()
	}
	report.Gaps = append([]Gap{}, report.Gaps...)
	if v.counts.strays > 0 {
		v.doubt(Skipped, nil, mark{}, "skipped texts that are not audit events: %d", v.counts.strays)
	}
	if report.Newer > 0 {
		v.doubt(Skipped, nil, mark{}, "skipped lines and digests that need a newer ackproxy: %d", report.Newer)
	}
	v.listRuns(&report)
	topicHadOlderRecords := v.topic != nil && (!v.topic.readFromStart || v.topic.expired > 0)
	report.HasLines = slices.ContainsFunc(v.runs, func(r *run) bool { return r.lines > 0 }) || topicHadOlderRecords
	if report.HasLines && len(report.Runs) == 0 {
		v.doubt(Empty, nil, mark{}, "the log has no event in the period, and no run with events on both sides of it: no proxy ran, or all were idle, or the events have expired or were removed")
	}
	if v.topic != nil && v.topic.indexDenied {
		v.doubt(Skipped, nil, mark{}, "the index was not read, because a permission is missing")
	}
	if v.topic != nil && v.topic.offline != "" { // then nothing follows from the absence of a line
		report.Offline = v.topic.offline
		v.findings = slices.DeleteFunc(v.findings, func(f *finding) bool { return f.kind == Missing || f.kind == Silent || f.kind == Empty })
	}
	v.listFindings(&report)
	return report
}

func (v *Verifier) listFindings(report *Report) {
	report.Problems = []Problem{}
	report.Doubts = []Problem{}
	slices.SortStableFunc(v.findings, func(a, b *finding) int { return cmp.Or(byTime(a.run, b.run), cmp.Compare(a.seq, b.seq)) })
	for _, f := range v.findings {
		p := Problem{Kind: f.kind, Place: f.at.String(), Stream: cmp.Or(f.run, noRun).id, Seq: f.seq, Text: f.text}
		switch {
		case f.doubt:
			report.addDoubt(p)
		case f.counts():
			report.ProblemCount += 1 + f.more
			if len(report.Problems) < maxListed {
				report.Problems = append(report.Problems, p)
			}
		case f.run.justAfter(f.seq):
			p.Kind = Late
			p.Text += fmt.Sprintf(" (%s): that is just after the period, so its event may be in it", p.Place)
			report.addDoubt(p)
		}
	}
}

func (r *Report) addDoubt(p Problem) {
	r.DoubtCount++
	if len(r.Doubts) < maxListed {
		r.Doubts = append(r.Doubts, p)
	}
}

func (v *Verifier) listRuns(report *Report) {
	report.Runs = []Run{}
	if !slices.ContainsFunc(v.runs, func(r *run) bool { return !r.scope.empty() }) {
		return // runs that may merely have been idle are no evidence about the period
	}
	begins := latest
	ends := earliest
	for _, r := range slices.SortedFunc(slices.Values(v.runs), byTime) {
		if r.lines > 0 {
			begins = min(begins, r.first.written)
			ends = max(ends, r.last.written, r.index.heartbeat)
		}
		if r.lines == 0 || r.scope.empty() && !r.open {
			continue
		}
		run := Run{
			Stream: r.id, First: r.first.seq, Last: r.last.seq, LastTime: r.last.written.time(),
			Digests: r.digested || r.announced, Stopped: r.stop.seq > 0, Open: r.open, CutOff: r.cutOff, KeyID: r.keyID,
		}
		startedInPeriod := r.scope.has(r.start.seq) && r.start.written >= v.since
		run.Unlinked = r.older != nil && r.predecessor == nil && startedInPeriod
		run.Lines, run.Verified = r.count()
		report.Lines += run.Lines
		report.Verified += run.Verified
		report.Runs = append(report.Runs, run)
		for _, c := range r.chunks {
			report.Authentic = report.Authentic || c.verified != 0
		}
	}
	wasReadFromStart := v.topic == nil || v.topic.readFromStart
	if v.since != earliest && begins > v.since && wasReadFromStart {
		report.Begins = begins.time()
	}
	if (v.since != earliest || v.until != latest) && ends < v.until {
		report.Ends = ends.time()
	}
}
