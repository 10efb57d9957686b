package consumertest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Result is the result of a test.
type Result struct {
	OK         bool   `json:"ok"`
	Records    int    `json:"records"`
	Deliveries int    `json:"deliveries"`
	Accepts    int    `json:"accepts"` // this and the next two count records as the consumer sent them
	Releases   int    `json:"releases"`
	Rejects    int    `json:"rejects"`
	Effects    bool   `json:"effects"`            // there is evidence of the consumer's work
	Evidence   string `json:"evidence,omitempty"` // where it comes from
	// one of the printed lines that count, unless they are bare keys
	Sample string `json:"evidence_sample,omitempty"`
	// how often records were processed again; nil without usable evidence
	Duplicates *int          `json:"duplicates,omitempty"`
	Faults     []chaos.Count `json:"faults"`
	Checks     []Check       `json:"checks"`
	Ended      string        `json:"ended,omitempty"` // why the test ended before all records were settled
	Audit      []byte        `json:"-"`               // the audit log
	Output     string        `json:"-"`               // the end of the consumer's output
	// OutputBeforeStop is the end of what the consumer had printed when the test stopped it.
	OutputBeforeStop string `json:"-"`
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
	OK     bool            `json:"ok"` // Status is Passed
	Status Status          `json:"status"`
	What   string          `json:"what"`            // the expectation
	Found  string          `json:"found"`           // what happened
	Place  *RecordPosition `json:"place,omitempty"` // a record for which the check failed

	Cause   string   `json:"cause,omitempty"`   // if Status is Failed: a sentence on what the consumer did wrong
	Details []string `json:"details,omitempty"` // sentences on the circumstances
}

func newCheck(s Status, what, found string) Check {
	return Check{OK: s == Passed, Status: s, What: what, Found: found}
}

func newFailedCheck(what, found string, c cause) Check {
	return Check{Status: Failed, What: what, Found: found, Cause: c.sentence, Details: c.details}
}

// Fails reports whether the check fails the test.
func (c Check) Fails(strict bool) bool { return c.Status == Failed || (strict && !c.OK) }

const (
	notSettled  = "the test ended before all records were settled"
	poisonFault = "poison"
)

// buildResult compares what happened with the expectations of the scenario. Consumers and proxies have stopped.
func (t *trial) buildResult(recovery Check) *Result {
	b, expect := t.tracker, t.expectationsAdjustedForLock(t.timings)
	r := &Result{
		Records:  len(b.entries),
		Accepts:  b.acksByType[policy.Accept],
		Releases: b.acksByType[policy.Release],
		Rejects:  b.acksByType[policy.Reject],
		Faults:   append(t.faults.Counts(), t.schedule.counts...),
		Ended:    t.earlyEndReason,
		Output:   t.output.String(),

		OutputBeforeStop: t.outputBeforeStop,
	}

	for _, m := range t.members {
		r.Audit = append(r.Audit, m.audit.Bytes()...)
	}

	for _, e := range b.entries {
		r.Deliveries += e.deliveries
	}

	if t.cluster.Poison > 0 {
		n := len(filterRecords(b.entries, func(e *recordState) bool { return e.Poison && e.deliveries > 0 }))
		r.Faults = append(r.Faults, chaos.Count{Rule: poisonFault, Matched: n, Struck: n})
	}

	faults := checkFaultsInjected(r.Faults, t.schedule.underInjectedFault(), t.schedule.noEffect)
	if !faults.OK && r.Ended != "" && t.schedule.noEffect == "" {
		faults = newCheck(NotChecked, faults.What, "the test ended first")
	}

	r.Checks = append(r.Checks, faults, recovery)
	r.Checks = append(r.Checks, t.schedule.checks...)
	work := t.work
	if t.evidenceErr != nil {
		r.Checks = append(r.Checks, newFailedCheck("the evidence of work can be read", t.evidenceErr.Error(),
			cause{sentence: "The consumer's work cannot be checked, because its evidence cannot be read."}))
		work = evidence{}
	}

	r.Effects = work.source != ""
	r.Evidence = work.source
	r.Sample = typicalLine(work.lines)

	uncheckedReason := ""
	switch {
	case r.Ended != "":
		uncheckedReason = notSettled
	case !r.Checks[0].OK:
		uncheckedReason = "not all faults were injected"
	}

	r.checkRecords(b.nonPoisonRecords(), t.ids, work, expect, uncheckedReason)
	r.checkMaxStall(t.timings, expect.Stall, t.cluster.addedLockDuration(), t.causeOfStall())
	r.OK = !slices.ContainsFunc(r.Checks, func(c Check) bool { return c.Fails(t.Strict) })
	return r
}

func (r *Result) addCheck(s Status, what, found string) {
	r.Checks = append(r.Checks, newCheck(s, what, found))
}

// checkFaultsInjected checks that faults were injected: without any, the test proves nothing. missed names a process
// fault that was injected too rarely, and noEffect says why one has not reached the consumer. Both may be empty.
func checkFaultsInjected(faults []chaos.Count, missed, noEffect string) Check {
	const what, hint = "faults are injected", "Use more records, or let the consumer take fewer at a time"
	n := 0
	matched := 0
	for _, f := range faults {
		n += f.Struck
		matched = max(matched, f.Matched)
	}

	unmatched := slices.IndexFunc(faults, func(f chaos.Count) bool { return f.Matched == 0 })
	switch {
	case noEffect != "":
		return newCheck(NotChecked, what, noEffect)
	case n == 0 && matched == 0:
		return newFailedCheck(what, "no rule matched any request of the consumer",
			cause{sentence: "The consumer sent no request that this scenario is about, so the test proves nothing."})
	case n == 0:
		return newFailedCheck(what, fmt.Sprintf("too few requests: no rule matched more than %d. %s", matched, hint),
			cause{sentence: "The consumer finished before the first fault was due, so the test proves nothing."})
	case missed != "":
		return newCheck(NotChecked, what, fmt.Sprintf("too few requests for %s. %s", missed, hint))
	case unmatched >= 0:
		return newCheck(NotChecked, what,
			fmt.Sprintf("the rule %s matched no request. Change its match, or remove it", faults[unmatched].Rule))
	case n == 1:
		return newCheck(Passed, what, "1 was")
	}

	return newCheck(Passed, what, fmt.Sprintf("%d were", n))
}

// checkMaxStall checks the longest time without progress. addedLockDuration is the longer wait that the test itself has
// caused.
func (r *Result) checkMaxStall(c timings, limit, addedLock time.Duration, why cause) {
	what := fmt.Sprintf("no stall longer than %s", limit)
	found := "the longest was " + formatRoundedDuration(c.maxStall)
	ok := c.maxStall <= limit+addedLock
	if !ok {
		r.Checks = append(r.Checks, newFailedCheck(what, found, why))
		return
	}
	if r.Ended != "" {
		r.addCheck(NotChecked, what, notSettled)
		return
	}
	if c.maxStall > limit {
		found += fmt.Sprintf(", with a lock that was %s longer for this slow consumer", addedLock)
	}
	r.addCheck(Passed, what, found)
}

// checkRecords checks what has become of the records that the consumer had to work on. uncheckedReason says why the
// test may have missed something; it may be empty.
func (r *Result) checkRecords(
	all []*recordState,
	ids idSet,
	work evidence,
	expect chaos.Expect,
	uncheckedReason string,
) {
	dropped := filterRecords(all, (*recordState).isRejectedOrArchived)
	if expect.Rejected >= 0 {
		what := "no record is rejected or archived"
		rejected := len(filterRecords(dropped, (*recordState).isRejected))
		if expect.Rejected > 0 {
			what = fmt.Sprintf("at most %s %s rejected or archived", english.Count(expect.Rejected, "record"),
				english.OneOrMany(expect.Rejected, "is", "are"))
		}
		r.addCountLimitCheck(expect.Rejected, dropped, causeOfDrops(dropped), what,
			fmt.Sprintf("%d rejected, %d archived", rejected, len(dropped)-rejected),
			fmt.Sprintf("of %d, by the broker's responses", len(all)), uncheckedReason)
	}

	if work.unusableReason != "" {
		uncheckedReason = cmp.Or(uncheckedReason, work.unusableReason)
		work = evidence{}
	}
	if unclear := len(filterRecords(all, func(e *recordState) bool { return ids.records[e.ID] != 1 })); unclear > 0 {
		uncheckedReason = cmp.Or(uncheckedReason,
			fmt.Sprintf(`%s %s: give each an "id"`, english.Count(unclear, "record"),
				english.OneOrMany(unclear, "shares its key or has none", "share their key or have none")))
	}
	if work.source == "" {
		uncheckedReason = cmp.Or(uncheckedReason, "there is no evidence of work")
	}

	r.checkLosses(all, work, expect.Rejected < 0 || len(dropped) <= expect.Rejected, uncheckedReason)
	if work.source != "" {
		r.Duplicates = new(len(work.withCounts(work.knownWordsCounts).reprocessedRecords(all, ids)))
	}
	if expect.Duplicates >= 0 {
		r.checkDuplicates(all, ids, work, expect.Duplicates, uncheckedReason)
	}
}

// checkLosses fails only for a record that no line names, and passes only if each record has a line in the usual words.
func (r *Result) checkLosses(all []*recordState, work evidence, mayDrop bool, uncheckedReason string) {
	lost := work.lostRecords(all, mayDrop)
	if len(lost) > 0 && work.undercountReason != "" {
		uncheckedReason = fmt.Sprintf("%s, but %s", english.OneOrMany(len(lost), "the key of 1 record is missing",
			fmt.Sprintf("the keys of %d records are missing", len(lost))), work.undercountReason)
		lost = filterRecords(lost, (*recordState).isRejectedOrArchived)
	}
	if len(work.withCounts(work.usualMessageCounts).lostRecords(all, mayDrop)) > 0 {
		uncheckedReason = cmp.Or(uncheckedReason, describeUnusualLine(work.unusualLine))
	}

	r.addCountLimitCheck(0, lost, work.causeOfLosses(lost, all), "no record is lost",
		fmt.Sprintf("%d lost", len(lost)), work.describeBasis(all), cmp.Or(uncheckedReason, work.overcountReason))
	if len(lost) > 0 {
		r.Checks[len(r.Checks)-1].Found += work.hint
	}
}

// checkDuplicates fails only for lines in the usual words, and passes only if all lines together are few enough.
func (r *Result) checkDuplicates(all []*recordState, ids idSet, work evidence, limit int, uncheckedReason string) {
	again := work.withCounts(work.knownWordsCounts).reprocessedRecords(all, ids)
	if len(work.reprocessedRecords(all, ids)) > limit {
		uncheckedReason = cmp.Or(uncheckedReason, describeUnusualLine(work.unusualLine))
	}
	r.addCountLimitCheck(limit, again, causeOfDuplicates(again), "at most "+english.Count(limit, "duplicate"),
		fmt.Sprintf("%d processed again", len(again)), work.describeBasis(all),
		cmp.Or(uncheckedReason, work.undercountReason))
}

func describeUnusualLine(line string) string {
	return fmt.Sprintf("lines such as %q are worded unlike the others, and may or may not report work. %s",
		line, patternRemedy)
}

// describeBasis says what a check of the evidence has looked at.
func (w evidence) describeBasis(all []*recordState) string {
	return fmt.Sprintf("of %d, by %s", len(all), w.source)
}

// withCounts returns the evidence with other counts, unless these are nil.
func (w evidence) withCounts(counts map[string]int) evidence {
	if counts != nil {
		w.counts = counts
	}
	return w
}

// lostRecords returns the records that do not come again, and that nobody has worked on. Without evidence, only records
// that were rejected or archived count. mayDrop excuses those.
func (w evidence) lostRecords(all []*recordState, mayDrop bool) []*recordState {
	needed := map[string]int{}
	return filterRecords(all, func(e *recordState) bool {
		dropped := e.isRejectedOrArchived()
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

// reprocessedRecords returns each record as often as it was processed again.
func (w evidence) reprocessedRecords(all []*recordState, ids idSet) (again []*recordState) {
	seen := map[string]bool{}
	for _, e := range all {
		if extra := w.counts[e.ID] - ids.records[e.ID]; extra > 0 && !seen[e.ID] {
			again = append(again, slices.Repeat([]*recordState{e}, extra)...)
			seen[e.ID] = true
		}
	}
	return again
}

// addCountLimitCheck adds a check that limits the number of some records. basis says what was looked at.
// uncheckedReason says why there may be more of them; it may be empty.
func (r *Result) addCountLimitCheck(
	limit int,
	records []*recordState,
	why cause,
	what, found, basis, uncheckedReason string,
) {
	switch {
	case len(records) > limit:
		first := records[0]
		check := newFailedCheck(what,
			fmt.Sprintf("%s, the first is %.80s at %s", found, cmp.Or(first.ID, "the record"), first.position), why)
		check.Place = &first.position
		r.Checks = append(r.Checks, check)
	case uncheckedReason != "":
		r.addCheck(NotChecked, what, uncheckedReason)
	default:
		r.addCheck(Passed, what, found+" "+basis)
	}
}

func filterRecords(all []*recordState, keep func(*recordState) bool) []*recordState {
	return slices.DeleteFunc(slices.Clone(all), func(e *recordState) bool { return !keep(e) })
}

func formatRoundedDuration(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
