package tryout

import (
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Result is the result of a test.
type Result struct {
	OK         bool          `json:"ok"`
	Records    int           `json:"records"`
	Deliveries int           `json:"deliveries"`
	Effects    bool          `json:"effects"` // the consumer prints the keys of processed records
	Faults     []chaos.Count `json:"faults"`
	Checks     []Check       `json:"checks"`
	Ended      string        `json:"ended,omitempty"` // why the test ended before all records were settled
	Audit      []byte        `json:"-"`               // lines of the audit log
}

// Check is the result for one expectation.
type Check struct {
	OK    bool   `json:"ok"`
	What  string `json:"what"`            // the expectation
	Found string `json:"found"`           // what happened
	Place *Place `json:"place,omitempty"` // of a record for which the check failed
}

// judge compares what happened with the expectations of the scenario.
func (t *trial) judge(audit []byte) *Result {
	b, expect := t.book, &t.Scenario.Expect
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &Result{Records: len(b.entries), Effects: b.effects > 0, Faults: t.stage.faults.Counts(), Ended: t.ended, Audit: audit}
	all := make([]*entry, 0, len(b.byKey))
	for _, e := range b.byKey {
		all = append(all, e)
		r.Deliveries += e.delivered
	}
	slices.SortFunc(all, func(a, b *entry) int {
		return int(a.place.Offset-b.place.Offset)*1000 + int(a.place.Partition-b.place.Partition)
	})
	r.struck()
	r.settled(t)
	if !t.settled.IsZero() { // otherwise the records could still be processed
		r.lost(all)
	}
	if expect.Duplicates >= 0 {
		r.repeated(all, expect.Duplicates)
	}
	r.add(b.stall <= expect.Stall, fmt.Sprintf("no stall longer than %s", expect.Stall), "the longest was "+round(b.stall), nil)
	r.OK = !slices.ContainsFunc(r.Checks, func(c Check) bool { return !c.OK })
	return r
}

func (r *Result) add(ok bool, what, found string, e *entry) {
	c := Check{OK: ok, What: what, Found: found}
	if e != nil && !ok {
		c.Place = &e.place
	}
	r.Checks = append(r.Checks, c)
}

// struck checks that faults were injected: without any, the test proves nothing.
func (r *Result) struck() {
	n, matched := 0, 0
	for _, f := range r.Faults {
		n += f.Struck
		matched = max(matched, f.Matched)
	}
	found := fmt.Sprintf("%d were", n)
	switch {
	case n == 0 && matched == 0:
		found = "no rule matched any request of the consumer"
	case n == 0:
		found = fmt.Sprintf("too few requests: no rule matched more than %d. Let the consumer take fewer records at a time", matched)
	}
	r.add(n > 0, "faults are injected", found, nil)
}

func (r *Result) settled(t *trial) {
	what := fmt.Sprintf("all records are settled within %s after the last fault", t.Scenario.Expect.Recovered)
	if t.settled.IsZero() {
		r.add(false, what, t.ended, nil)
		return
	}
	if t.book.struck.IsZero() {
		return // struck has reported that there was no fault
	}
	took := max(0, t.settled.Sub(t.book.struck))
	r.add(took <= t.Scenario.Expect.Recovered, what, "it took "+round(took), nil)
}

// lost finds records that were not processed. If the consumer prints no keys, these are the records that the broker
// gave up.
func (r *Result) lost(all []*entry) {
	r.count(all, 0, "no record is lost", "lost", func(e *entry) int {
		if r.Effects && e.printed == 0 || !r.Effects && e.archived {
			return 1
		}
		return 0
	})
}

// repeated finds records that were processed more than once. If the consumer prints no keys, these are the records that
// were delivered again after it accepted them.
func (r *Result) repeated(all []*entry, most int) {
	r.count(all, most, fmt.Sprintf("at most %d duplicates", most), "processed again", func(e *entry) int {
		if r.Effects {
			return max(0, e.printed-1)
		}
		return e.again
	})
}

// count sums up the result of of for all records, and adds the check.
func (r *Result) count(all []*entry, most int, what, name string, of func(*entry) int) {
	n, first := 0, (*entry)(nil)
	for _, e := range all {
		if found := of(e); found > 0 {
			if n += found; first == nil {
				first = e
			}
		}
	}
	found := "none is"
	if n > 0 {
		found = fmt.Sprintf("%d %s, the first is %s at %s", n, name, first.key, first.place)
	}
	r.add(n <= most, what, found, first)
}

func round(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
