package tryout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Result is the result of a test.
type Result struct {
	OK         bool          `json:"ok"`
	Records    int           `json:"records"`
	Deliveries int           `json:"deliveries"`
	Accepts    int           `json:"accepts"` // this and the next two count records as the consumer sent them
	Releases   int           `json:"releases"`
	Rejects    int           `json:"rejects"`
	Effects    bool          `json:"effects"`            // there is evidence of the consumer's work
	Evidence   string        `json:"evidence,omitempty"` // where it comes from
	Faults     []chaos.Count `json:"faults"`
	Checks     []Check       `json:"checks"`
	Ended      string        `json:"ended,omitempty"` // why the test ended before all records were settled
	Audit      []byte        `json:"-"`               // lines of the audit log
	Output     string        `json:"-"`               // the end of the consumer's output
}

// Status is the outcome of a check.
type Status string

// The outcomes.
const (
	Passed     Status = "ok"
	Failed     Status = "failed"
	NotChecked Status = "not checked"
)

// Check is the result for one expectation.
type Check struct {
	OK     bool   `json:"ok"` // Status is Passed
	Status Status `json:"status"`
	What   string `json:"what"`            // the expectation
	Found  string `json:"found"`           // what happened
	Place  *Place `json:"place,omitempty"` // of a record for which the check failed
}

func newCheck(s Status, what, found string) Check {
	return Check{OK: s == Passed, Status: s, What: what, Found: found}
}

// Fails reports whether the check fails the test.
func (c Check) Fails(strict bool) bool { return c.Status == Failed || strict && !c.OK }

func passedIf(ok bool) Status {
	if ok {
		return Passed
	}
	return Failed
}

const notSettled = "the test ended before all records were settled"

// judge compares what happened with the expectations of the scenario. Consumers and proxies have stopped.
func (t *trial) judge(work evidence, unreadable error) *Result {
	b, expect := t.book, t.expect(t.clock)
	r := &Result{Records: len(b.entries), Accepts: b.sent[policy.Accept], Releases: b.sent[policy.Release], Rejects: b.sent[policy.Reject],
		Faults: append(t.faults.Counts(), t.schedule.counts...), Ended: t.ended, Output: t.output.String()}
	for _, m := range t.members {
		r.Audit = append(r.Audit, m.audit.Bytes()...)
	}
	for _, e := range b.entries {
		r.Deliveries += e.delivered
	}
	if t.stage.Poison > 0 {
		n := len(filter(b.entries, func(e *entry) bool { return e.Poison && e.delivered > 0 }))
		r.Faults = append(r.Faults, chaos.Count{Rule: "poison", Matched: n, Struck: n})
	}
	r.struck(t.schedule.counts[t.schedule.next:])
	r.settled(t.clock, expect.Recovered)
	r.Checks = append(r.Checks, t.schedule.checks...)
	if unreadable != nil {
		r.add(Failed, "the evidence of work can be read", unreadable.Error())
		work = evidence{}
	}
	r.Effects, r.Evidence = work.source != "", work.source
	r.checkRecords(filter(b.entries, func(e *entry) bool { return !e.Poison }), t.ids, work, expect)
	r.stalled(t.clock, expect.Stall)
	r.OK = !slices.ContainsFunc(r.Checks, func(c Check) bool { return c.Fails(t.Strict) })
	return r
}

func (r *Result) add(s Status, what, found string) {
	r.Checks = append(r.Checks, newCheck(s, what, found))
}

// struck checks that faults were injected: without any, the test proves nothing.
func (r *Result) struck(missed []chaos.Count) {
	const what, hint = "faults are injected", "Use more records, or let the consumer take fewer at a time"
	n, matched := 0, 0
	for _, f := range r.Faults {
		n += f.Struck
		matched = max(matched, f.Matched)
	}
	switch {
	case n == 0 && matched == 0:
		r.add(Failed, what, "no rule matched any request of the consumer")
	case n == 0:
		r.add(Failed, what, fmt.Sprintf("too few requests: no rule matched more than %d. %s", matched, hint))
	case len(missed) > 0:
		r.add(NotChecked, what, fmt.Sprintf("too few requests for %s. %s", missed[0].Rule, hint))
	case n == 1:
		r.add(Passed, what, "1 was")
	default:
		r.add(Passed, what, fmt.Sprintf("%d were", n))
	}
}

func (r *Result) settled(c clock, within time.Duration) {
	what := fmt.Sprintf("all records are settled within %s after the last fault", within)
	switch took := max(0, c.progress.Sub(c.fault)); {
	case r.Ended != "":
		r.add(Failed, what, r.Ended)
	case c.fault.IsZero():
		r.add(NotChecked, what, "there was no fault")
	default:
		r.add(passedIf(took <= within), what, "it took "+round(took))
	}
}

func (r *Result) stalled(c clock, most time.Duration) {
	what := fmt.Sprintf("no stall longer than %s", most)
	if r.Ended != "" && c.stall <= most {
		r.add(NotChecked, what, notSettled)
		return
	}
	r.add(passedIf(c.stall <= most), what, "the longest was "+round(c.stall))
}

// checkRecords checks what has become of the records that the consumer had to work on.
func (r *Result) checkRecords(all []*entry, ids idSet, work evidence, expect chaos.Expect) {
	doubt := ""
	if r.Ended != "" {
		doubt = notSettled
	}
	dropped := filter(all, func(e *entry) bool { return e.rejected() || e.givenUp() })
	if expect.Rejected >= 0 {
		what, rejected := "no record is rejected or given up", len(filter(dropped, (*entry).rejected))
		if expect.Rejected > 0 {
			what = fmt.Sprintf("at most %d records are rejected or given up", expect.Rejected)
		}
		r.atMost(expect.Rejected, dropped, what, fmt.Sprintf("%d rejected, %d given up", rejected, len(dropped)-rejected), doubt)
	}
	if unclear := len(filter(all, func(e *entry) bool { return ids.records[e.ID] != 1 })); unclear > 0 {
		doubt = cmp.Or(doubt, fmt.Sprintf(`%d records share their key or have none: give each an "id"`, unclear))
	}
	if !r.Effects {
		doubt = cmp.Or(doubt, "there is no evidence of work")
	}
	lost := work.missing(all, expect.Rejected < 0 || len(dropped) <= expect.Rejected)
	r.atMost(0, lost, "no record is lost", fmt.Sprintf("%d lost", len(lost)), doubt)
	if again := work.repeated(all, ids); expect.Duplicates >= 0 {
		r.atMost(expect.Duplicates, again, fmt.Sprintf("at most %d duplicates", expect.Duplicates), fmt.Sprintf("%d processed again", len(again)), doubt)
	}
}

// missing returns the records that do not come again, and that nobody has worked on. Without evidence, only records
// that were rejected or given up count. mayDrop excuses those.
func (w evidence) missing(all []*entry, mayDrop bool) []*entry {
	needed := map[string]int{}
	return filter(all, func(e *entry) bool {
		dropped := e.rejected() || e.givenUp()
		switch {
		case !e.finished && !e.confirmed, dropped && mayDrop:
			return false
		case w.source == "" || e.ID == "":
			return dropped
		}
		needed[e.ID]++
		return w.counts[e.ID] < needed[e.ID]
	})
}

// repeated returns each record as often as it was processed again.
func (w evidence) repeated(all []*entry, ids idSet) (again []*entry) {
	seen := map[string]bool{}
	for _, e := range all {
		if extra := w.counts[e.ID] - ids.records[e.ID]; extra > 0 && !seen[e.ID] {
			again, seen[e.ID] = append(again, slices.Repeat([]*entry{e}, extra)...), true
		}
	}
	return again
}

// atMost adds a check that limits the number of some records. doubt says why there may be more of them; it may be empty.
func (r *Result) atMost(most int, records []*entry, what, found, doubt string) {
	switch {
	case len(records) > most:
		first := records[0]
		r.add(Failed, what, fmt.Sprintf("%s, the first is %.80s at %s", found, cmp.Or(first.ID, "the record"), first.place))
		r.Checks[len(r.Checks)-1].Place = &first.place
	case doubt != "":
		r.add(NotChecked, what, doubt)
	case len(records) == 0:
		r.add(Passed, what, "none is")
	default:
		r.add(Passed, what, found)
	}
}

func filter(all []*entry, keep func(*entry) bool) []*entry {
	return slices.DeleteFunc(slices.Clone(all), func(e *entry) bool { return !keep(e) })
}

func round(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
