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
	Since      time.Time `json:"since,omitzero"`
	Until      time.Time `json:"until,omitzero"`
	Lines      int64     `json:"lines"`
	Verified   int64     `json:"verified"` // lines that match a digest
	Signatures bool      `json:"signatures_checked"`
	Index      bool      `json:"index_checked"`
	Repeated   int64     `json:"repeated"`
	Foreign    int64     `json:"foreign"`               // texts that are no audit events
	Newer      int64     `json:"newer"`                 // lines and digests of a later release
	Dropped    uint64    `json:"dropped_events"`        // events that never got a number, by the log's gap events
	Lost       uint64    `json:"lost_events"`           // events that the sink of this log lost
	Elsewhere  uint64    `json:"lost_events_elsewhere"` // events that other sinks lost
	// events that a gap event of this sink counts, although their lines are there
	Arrived uint64 `json:"arrived_events"`
	// the latest time at which a run begins with a digest instead of its start
	WholeFrom    time.Time `json:"whole_from,omitzero"`
	Begins       time.Time `json:"begins,omitzero"` // the time of the first line, if the period begins before it
	Ends         time.Time `json:"ends,omitzero"`   // the time of the last line, if the period ends after it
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
	nonEventLines int64 // texts that have nothing of an audit event
	completeFrom  unixMicros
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
	Open     bool      `json:"open"`    // nothing shows that it wrote no more lines in the period
	CutOff   bool      `json:"cut_off"` // it has ended without a stop
	// it follows a run in its file, and does not name it: a run between them would leave no trace
	Unlinked bool   `json:"unlinked"`
	KeyID    string `json:"key_id,omitempty"` // as the log claims it
}

// finding is a problem or a doubt.
type finding struct {
	kind string
	run  *proxyRun // may be nil
	lineRef
	text    string
	isDoubt bool
	// seqs is set for a problem that counts only if the period needs one of them.
	seqs       seqRange
	extraCount int64 // nearby problems of this kind that are only counted
}

func (v *Verifier) addFinding(f *finding) {
	v.findings = append(v.findings, f)
	if f.run != nil && !f.isDoubt {
		f.run.problems = append(f.run.problems, f)
	}
}

// reportProblem records what is wrong with a line. Whether it concerns the period is known only at the end.
func (v *Verifier) reportProblem(kind string, r *proxyRun, at lineRef, format string, args ...any) {
	if len(v.findings) >= maxFindings {
		const kinds = 7
		for _, f := range r.problems[max(len(r.problems)-kinds, 0):] {
			isNearby := !f.seqs.isEmpty() && f.seq <= at.seq && at.seq < f.seq+auditdigest.MaxLines
			if f.kind == kind && isNearby {
				f.seqs.last = max(f.seqs.last, at.seq)
				f.extraCount++
				return
			}
		}
	}

	text := fmt.Sprintf("line %d of %s %s", at.seq, r.id, fmt.Sprintf(format, args...))
	v.addFinding(&finding{kind: kind, run: r, lineRef: at, text: text, seqs: seqRange{first: at.seq, last: at.seq}})
}

// reportDoubt records what the evidence leaves open about the period.
func (v *Verifier) reportDoubt(kind string, r *proxyRun, at lineRef, format string, args ...any) {
	v.addFinding(&finding{kind: kind, run: r, lineRef: at, text: fmt.Sprintf(format, args...), isDoubt: true})
}

// concernsPeriod reports whether a finding concerns the period.
func (f *finding) concernsPeriod() bool { return f.seqs.isEmpty() || f.seqs.overlaps(f.run.scope) }

// hasProblem reports whether a problem of the run concerns the period.
func (r *proxyRun) hasProblem() bool {
	return slices.ContainsFunc(r.problems, (*finding).concernsPeriod)
}

// compareRunsByStart orders runs by their first lines. nil and runs without lines come first.
func compareRunsByStart(a, b *proxyRun) int {
	a = cmp.Or(a, noRun)
	b = cmp.Or(b, noRun)
	return cmp.Or(cmp.Compare(a.first.writtenAt, b.first.writtenAt), cmp.Compare(a.id, b.id))
}

var noRun = new(proxyRun)

func (v *Verifier) buildReport() Report {
	report := v.counts.Report
	report.Signatures = v.keys != nil
	report.Index = v.topic != nil && v.topic.indexed

	if v.since != earliest {
		report.Since = v.since.toTime()
	}
	if v.until != latest {
		report.Until = v.until.toTime()
	}
	if v.counts.completeFrom != 0 {
		report.WholeFrom = v.counts.completeFrom.toTime()
	}

	report.Gaps = append([]Gap{}, report.Gaps...)
	if v.counts.nonEventLines > 0 {
		v.reportDoubt(Skipped, nil, lineRef{}, "skipped texts that are not audit events: %d", v.counts.nonEventLines)
	}
	if report.Newer > 0 {
		v.reportDoubt(Skipped, nil, lineRef{}, "skipped lines and digests that need a newer ackproxy: %d", report.Newer)
	}

	v.addRunsToReport(&report)
	topicHadOlderRecords := v.topic != nil && (!v.topic.readFromStart || v.topic.expired > 0)
	report.HasLines = slices.ContainsFunc(v.runs, func(r *proxyRun) bool {
		return r.lineCount > 0
	}) || topicHadOlderRecords
	if report.HasLines && len(report.Runs) == 0 {
		v.reportDoubt(Empty, nil, lineRef{},
			"the log has no event in the period, and no run with events on both sides of it: no proxy ran, or all were idle, or the events have expired or were removed")
	}
	if v.topic != nil && v.topic.indexDenied {
		v.reportDoubt(Skipped, nil, lineRef{}, "the index was not read, because a permission is missing")
	}

	if v.topic != nil && v.topic.offline != "" { // then nothing follows from the absence of a line
		report.Offline = v.topic.offline
		v.findings = slices.DeleteFunc(v.findings, func(f *finding) bool {
			return f.kind == Missing || f.kind == Silent || f.kind == Empty
		})
	}

	v.addFindingsToReport(&report)
	return report
}

func (v *Verifier) addFindingsToReport(report *Report) {
	report.Problems = []Problem{}
	report.Doubts = []Problem{}
	slices.SortStableFunc(v.findings, func(a, b *finding) int {
		return cmp.Or(compareRunsByStart(a.run, b.run), cmp.Compare(a.seq, b.seq))
	})

	for _, f := range v.findings {
		p := Problem{Kind: f.kind, Place: f.at.String(), Stream: cmp.Or(f.run, noRun).id, Seq: f.seq, Text: f.text}
		switch {
		case f.isDoubt:
			report.addDoubt(p)
		case f.concernsPeriod():
			report.ProblemCount += 1 + f.extraCount
			if len(report.Problems) < maxListed {
				report.Problems = append(report.Problems, p)
			}
		case f.run.isSeqJustAfterPeriod(f.seq):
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

func (v *Verifier) addRunsToReport(report *Report) {
	report.Runs = []Run{}
	if !slices.ContainsFunc(v.runs, func(r *proxyRun) bool { return !r.scope.isEmpty() }) {
		return // runs that may merely have been idle are no evidence about the period
	}

	begins := latest
	ends := earliest
	for _, r := range slices.SortedFunc(slices.Values(v.runs), compareRunsByStart) {
		if r.lineCount > 0 {
			begins = min(begins, r.first.writtenAt)
			ends = max(ends, r.last.writtenAt, r.index.lastHeartbeatAt)
		}
		if r.lineCount == 0 || (r.scope.isEmpty() && !r.open) {
			continue
		}

		run := Run{
			Stream:   r.id,
			First:    r.first.seq,
			Last:     r.last.seq,
			LastTime: r.last.writtenAt.toTime(),
			Digests:  r.hasDigests || r.announcesDigests,
			Stopped:  r.stop.seq > 0,
			Open:     r.open,
			CutOff:   r.cutOff,
			KeyID:    r.keyID,
		}

		startedInPeriod := r.scope.contains(r.start.seq) && r.start.writtenAt >= v.since
		run.Unlinked = r.older != nil && r.predecessor == nil && startedInPeriod
		run.Lines, run.Verified = r.countLinesInPeriod()
		report.Lines += run.Lines
		report.Verified += run.Verified
		report.Runs = append(report.Runs, run)

		for _, c := range r.chunks {
			report.Authentic = report.Authentic || c.verified != 0
		}
	}

	wasReadFromStart := v.topic == nil || v.topic.readFromStart
	if v.since != earliest && begins > v.since && wasReadFromStart {
		report.Begins = begins.toTime()
	}
	if (v.since != earliest || v.until != latest) && ends < v.until {
		report.Ends = ends.toTime()
	}
}
