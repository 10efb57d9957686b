package tryout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
)

// This file decides how far the evidence of a finished run can be trusted.

const (
	patternRemedy = "Select the lines that follow the work with --evidence-pattern"
	storeRemedy   = "Use --evidence-command or --evidence-topic"
	flushRemedy   = "Flush each line, also in a pipe (grep --line-buffered), or use --evidence-command or --evidence-topic"
)

func (t *trial) usesPrintedKeys() bool { return t.EvidenceCommand == "" && t.EvidenceTopic == "" }

// examineEvidence records in t.work what speaks against it.
func (t *trial) examineEvidence(ctx context.Context) {
	w, all := &t.work, t.book.workable()
	if w.source == "" || t.unreadable != nil {
		return
	}
	// A table or a topic holds results. If a few of them are there twice, a write was repeated, and that is a finding.
	if excess := w.outnumbering(all); 2*len(excess) > len(all) {
		w.unusable = w.describeExcess(excess, all)
		return
	}
	if !t.usesPrintedKeys() {
		if t.EvidencePattern == nil && len(w.lines) > 0 { // the command may print a log
			w.applyWording(w.lines, newWording(w.lines))
		}
		return
	}

	lines, _ := t.printed.best()
	differs := func(line keyLine) bool { return !slices.Equal(line.words, lines[0].words) }
	if t.EvidencePattern == nil && t.ended == "" && slices.ContainsFunc(lines, differs) {
		w.compareWording(lines, t.baseline(ctx))
	}
	if excess := w.only(w.familiar).outnumbering(all); len(excess) > 0 {
		w.unusable = w.describeExcess(excess, all)
		return
	}

	w.mayExceed = cmp.Or(w.mayExceed, t.schedule.lateWork, t.streamsDisagree())
	missing := filter(w.missing(all, true), func(e *entry) bool { return e.ID != "" })
	if len(missing) == 0 {
		return
	}
	w.mayLack = cmp.Or(t.schedule.outputCut, t.killedBeforePrinting(missing), t.garbledAtSIGTERM(missing))
	if w.mayLack == "" {
		w.mayLack = t.baseline(ctx).excuse(*w)
	}
	if allRedelivered(missing) && t.schedule.lateKills > 0 {
		w.hint = ". All were skipped when they were redelivered. If the consumer commits long before it prints, use --evidence-command"
	}
}

// outnumbering returns the records that the evidence names more often than they were delivered.
func (w evidence) outnumbering(all []*entry) []*entry {
	deliveries := deliveriesByID(all)
	return filter(all, func(e *entry) bool { return w.counts[e.ID] > deliveries[e.ID] })
}

func deliveriesByID(all []*entry) map[string]int {
	deliveries := map[string]int{}
	for _, e := range all {
		deliveries[e.ID] += e.delivered
	}
	return deliveries
}

func (w evidence) describeExcess(excess, all []*entry) string {
	id := excess[0].ID
	return fmt.Sprintf("%s names %d records more often than they were delivered (%.80s: %d to %d), so it does not show work. Name each record once, after the work, or select those lines with --evidence-pattern",
		w.source, len(excess), id, w.counts[id], deliveriesByID(all)[id])
}

// compareWording sets apart the lines that may report something else than work, such as "skipped" or "failed".
func (w *evidence) compareWording(lines []keyLine, base *baseline) {
	if base.problem != "" {
		w.mayExceed = fmt.Sprintf("the lines differ in their words, and %s. %s", base.problem, patternRemedy)
		return
	}
	w.applyWording(lines, base.wording)
}

func (w *evidence) applyWording(lines []keyLine, usual wording) {
	w.worded = countLines(lines, usual.reportsWork)
	w.familiar = countLines(lines, usual.familiar)
	for _, line := range lines {
		if !usual.reportsWork(line) {
			w.otherLine = line.text
			return
		}
		if !usual.familiar(line) {
			w.otherLine = line.text
		}
	}
}

// streamsDisagree returns a text if a consumer logs records on both streams, and standard error lacks some. Either stream
// may be the one that follows the work.
func (t *trial) streamsDisagree() string {
	_, kind := t.printed.best()
	logged := t.printed.logged
	if kind != logLine || 2*len(logged) < len(t.work.counts) {
		return ""
	}
	for id := range t.work.counts {
		if !logged[id] {
			return "standard error names most records too, but not all, so either stream may be the one that reports work. " + patternRemedy
		}
	}
	return ""
}

// killedBeforePrinting returns a text if the kills alone can explain the missing keys. A careful consumer commits its
// work with the record's id, and then prints the key. If it dies in between, it rightly skips the record when that comes
// again.
func (t *trial) killedBeforePrinting(missing []*entry) string {
	if len(missing) > t.schedule.lateKills || !allRedelivered(missing) {
		return ""
	}
	return "a kill may have come between a commit and the printing, and the consumer skipped the record when it was redelivered. " + storeRemedy
}

func allRedelivered(records []*entry) bool {
	return !slices.ContainsFunc(records, func(e *entry) bool { return e.delivered < 2 })
}

// garbledAtSIGTERM returns a text if a tool in the consumer's own process can have overwritten the missing keys. Maven
// resets the terminal when it gets SIGTERM, without regard to the threads that print.
func (t *trial) garbledAtSIGTERM(missing []*entry) string {
	if !t.direct || !t.printed.shared || len(missing) > t.schedule.terminations {
		return ""
	}
	return "a tool writes terminal codes into the consumer's output, and can garble a line at SIGTERM. Run the consumer in a process of its own, as with mvn exec:exec"
}

// whyKeysLack says why the output of a run without faults cannot prove a loss, or returns "".
func (t *trial) whyKeysLack(missing []*entry) string {
	lines, kind := t.printed.best()
	switch {
	case t.keysWaited(lines):
		return "keys wait in a buffer: without faults, some came only when the consumer stopped. " + flushRemedy
	case t.direct && (t.printed.broken || t.keysComeInBlocks(lines)):
		return "keys wait in a buffer: without faults, they came in blocks, after their acknowledgements. " + flushRemedy
	case len(missing) == 0:
		return ""
	case kind == bareKey && t.skipsRecords(missing): // no logger drops such lines
		return ""
	}
	return fmt.Sprintf("%d are missing without faults too, such as %.80s. Either the consumer loses them, or a logger drops lines, or one line has several keys. "+
		"Print the bare key of each record, or use --evidence-command or --evidence-topic", len(missing), missing[0].ID)
}

// keysWaited reports whether a record was first named after the consumer was told to stop.
func (t *trial) keysWaited(lines []keyLine) bool {
	before := countLines(lines, func(line keyLine) bool { return !line.at.After(t.stopped) })
	return len(before) < len(t.work.counts)
}

// keysComeInBlocks reports whether the keys of several batches have arrived at once, well after they were settled.
func (t *trial) keysComeInBlocks(lines []keyLine) bool {
	const late, together = 20 * time.Millisecond, 2 * time.Millisecond
	settled := map[string]time.Time{}
	for _, e := range t.book.entries {
		settled[e.ID] = times.Later(settled[e.ID], e.settled)
	}
	block := 0
	for i, line := range lines {
		if i > 0 && line.at.Sub(lines[i-1].at) > together {
			block = 0
		}
		if line.notBefore.Sub(settled[line.id]) > late {
			block++
		}
		if block > 3*t.stage.batch {
			return true
		}
	}
	return false
}

// skipsRecords reports whether missing keys can be the consumer's own doing: no other line names the
// records, and the keys of records that were settled later are there, so no buffer was lost.
func (t *trial) skipsRecords(missing []*entry) bool {
	logged := countLines(t.printed.lines[logLine], func(keyLine) bool { return true })
	if slices.ContainsFunc(missing, func(e *entry) bool { return logged[e.ID] > 0 }) {
		return false
	}
	first := slices.MinFunc(missing, func(a, b *entry) int { return a.settled.Compare(b.settled) })
	printedLater := filter(t.book.entries, func(e *entry) bool { return e.settled.After(first.settled) && t.work.counts[e.ID] > 0 })
	return len(printedLater) > 2*t.stage.batch
}
