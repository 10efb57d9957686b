package consumertest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// This file decides how far the evidence of a finished run can be trusted.

const (
	patternRemedy = "Select the lines that follow the work with --evidence-pattern"
	storeRemedy   = "Use --evidence-command or --evidence-topic"
	flushRemedy   = "Flush each line, also in a pipe (grep --line-buffered), or use --evidence-command or --evidence-topic"
)

func (t *trial) usesPrintedKeys() bool { return t.EvidenceCommand == "" && t.EvidenceTopic == "" }

// assessEvidenceReliability records in t.work what speaks against it.
func (t *trial) assessEvidenceReliability(ctx context.Context) {
	w, all := &t.work, t.tracker.nonPoisonRecords()
	if w.source == "" || t.evidenceErr != nil {
		return
	}

	// A table or a topic holds results. If a few of them are there twice, a write was repeated, and that is a finding.
	if excess := w.recordsNamedMoreThanDelivered(all); 2*len(excess) > len(all) {
		w.unusableReason = w.describeExcess(excess, all)
		return
	}

	if !t.usesPrintedKeys() {
		if t.EvidencePattern == nil && len(w.lines) > 0 { // the command may print a log
			w.countLinesByWording(w.lines, newWording(w.lines))
		}
		return
	}

	lines, _ := t.printed.evidenceLines()
	differs := func(line keyLine) bool { return !slices.Equal(line.words, lines[0].words) }
	if t.EvidencePattern == nil && t.earlyEndReason == "" && slices.ContainsFunc(lines, differs) {
		w.applyBaselineWording(lines, t.measureBaselineOnce(ctx))
	}
	if excess := w.withCounts(w.knownWordsCounts).recordsNamedMoreThanDelivered(all); len(excess) > 0 {
		w.unusableReason = w.describeExcess(excess, all)
		return
	}

	w.overcountReason = cmp.Or(w.overcountReason, t.schedule.lateWork, t.describeStdoutStderrMismatch())
	missing := filterRecords(w.lostRecords(all, true), func(e *recordState) bool { return e.ID != "" })
	if len(missing) == 0 {
		return
	}

	w.undercountReason = cmp.Or(t.schedule.outputCut, t.explainKeysLostToKills(missing),
		t.explainKeysGarbledAtSIGTERM(missing))
	if w.undercountReason == "" {
		w.undercountReason = t.measureBaselineOnce(ctx).explainMissingKeys(*w)
	}
	if allRedelivered(missing) && t.schedule.lateKills > 0 {
		w.hint = ". All were skipped when they were redelivered. If the consumer commits long before it prints, use --evidence-command"
	}
}

// recordsNamedMoreThanDelivered returns the records that the evidence names more often than they were delivered.
func (w evidence) recordsNamedMoreThanDelivered(all []*recordState) []*recordState {
	deliveries := deliveriesByID(all)
	return filterRecords(all, func(e *recordState) bool { return w.counts[e.ID] > deliveries[e.ID] })
}

func deliveriesByID(all []*recordState) map[string]int {
	deliveries := map[string]int{}
	for _, e := range all {
		deliveries[e.ID] += e.deliveries
	}
	return deliveries
}

func (w evidence) describeExcess(excess, all []*recordState) string {
	id := excess[0].ID
	return fmt.Sprintf("%s names %s more often than %s delivered (%.80s: %d to %d), so it does not show work. Name each record once, after the work, or select those lines with --evidence-pattern",
		w.source, english.Count(len(excess), "record"), english.OneOrMany(len(excess), "it was", "they were"),
		id, w.counts[id], deliveriesByID(all)[id])
}

// applyBaselineWording sets apart the lines that may report something else than work, such as "skipped" or "failed".
func (w *evidence) applyBaselineWording(lines []keyLine, base *baseline) {
	if base.problem != "" {
		w.overcountReason = fmt.Sprintf("the lines differ in their words, and %s. %s", base.problem, patternRemedy)
		return
	}
	w.countLinesByWording(lines, base.wording)
}

func (w *evidence) countLinesByWording(lines []keyLine, usual wording) {
	w.usualMessageCounts = countLinesByID(lines, usual.reportsWork)
	w.knownWordsCounts = countLinesByID(lines, usual.reportsWorkInKnownWords)
	for _, line := range lines {
		if !usual.reportsWork(line) {
			w.unusualLine = line.text
			return
		}
		if !usual.reportsWorkInKnownWords(line) {
			w.unusualLine = line.text
		}
	}
}

// describeStdoutStderrMismatch returns a text if a consumer logs records on both streams, and standard error lacks
// some. Either stream may be the one that follows the work.
func (t *trial) describeStdoutStderrMismatch() string {
	_, kind := t.printed.evidenceLines()
	logged := t.printed.stderrLogIDs
	if kind != logLine || 2*len(logged) < len(t.work.counts) {
		return ""
	}

	for id := range t.work.counts {
		if !logged[id] {
			return "standard error names most records too, but not all, so either stream may be the one that reports work. " +
				patternRemedy
		}
	}
	return ""
}

// explainKeysLostToKills returns a text if the kills alone can explain the missing keys. A careful consumer commits its
// work with the record's id, and then prints the key. If it dies in between, it rightly skips the record when that
// comes again.
func (t *trial) explainKeysLostToKills(missing []*recordState) string {
	if len(missing) > t.schedule.lateKills || !allRedelivered(missing) {
		return ""
	}
	return "a kill may have come between a commit and the printing, and the consumer skipped the record when it was redelivered. " +
		storeRemedy
}

func allRedelivered(records []*recordState) bool {
	return !slices.ContainsFunc(records, func(e *recordState) bool { return e.deliveries < 2 })
}

// explainKeysGarbledAtSIGTERM returns a text if a tool in the consumer's own process can have overwritten the missing
// keys. Maven resets the terminal when it gets SIGTERM, without regard to the threads that print.
func (t *trial) explainKeysGarbledAtSIGTERM(missing []*recordState) string {
	if !t.printsDirectly || !t.printed.sawTerminalReset || len(missing) > t.schedule.terminations {
		return ""
	}
	return "a tool writes terminal codes into the consumer's output, and can garble a line at SIGTERM. Run the consumer in a process of its own, as with mvn exec:exec"
}

// explainBaselineMissingKeys says why the output of a run without faults cannot prove a loss, or returns "".
func (t *trial) explainBaselineMissingKeys(missing []*recordState) string {
	lines, kind := t.printed.evidenceLines()
	switch {
	case t.wereKeysBufferedUntilStop(lines):
		return "keys wait in a buffer: without faults, some came only when the consumer stopped. " + flushRemedy
	case t.printsDirectly && (t.printed.endedMidLine || t.keysComeInBlocks(lines)):
		return "keys wait in a buffer: without faults, they came in blocks, after their acknowledgements. " +
			flushRemedy
	case len(missing) == 0:
		return ""
	case kind == bareKey && t.mayConsumerHaveSkipped(missing): // no logger drops such lines
		return ""
	}

	return fmt.Sprintf("%d %s missing without faults too, such as %.80s. Either the consumer loses them, or a logger drops lines, or one line has several keys. "+
		"Print the bare key of each record, or use --evidence-command or --evidence-topic",
		len(missing), english.OneOrMany(len(missing), "is", "are"), missing[0].ID)
}

// wereKeysBufferedUntilStop reports whether a record was first named after the consumer was told to stop.
func (t *trial) wereKeysBufferedUntilStop(lines []keyLine) bool {
	before := countLinesByID(lines, func(line keyLine) bool { return !line.at.After(t.stoppedAt) })
	return len(before) < len(t.work.counts)
}

// keysComeInBlocks reports whether the keys of several batches have arrived at once, well after they were settled.
func (t *trial) keysComeInBlocks(lines []keyLine) bool {
	const late, together = 20 * time.Millisecond, 2 * time.Millisecond
	settled := map[string]time.Time{}
	for _, e := range t.tracker.entries {
		settled[e.ID] = times.Later(settled[e.ID], e.settledAt)
	}

	block := 0
	for i, line := range lines {
		if i > 0 && line.at.Sub(lines[i-1].at) > together {
			block = 0
		}
		if line.notBefore.Sub(settled[line.id]) > late {
			block++
		}
		if block > 3*t.cluster.batchSize {
			return true
		}
	}

	return false
}

// mayConsumerHaveSkipped reports whether missing keys can be the consumer's own doing: no other line names the
// records, and the keys of records that were settled later are there, so no buffer was lost.
func (t *trial) mayConsumerHaveSkipped(missing []*recordState) bool {
	logged := countLinesByID(t.printed.lines[logLine], func(keyLine) bool { return true })
	if slices.ContainsFunc(missing, func(e *recordState) bool { return logged[e.ID] > 0 }) {
		return false
	}
	first := slices.MinFunc(missing, func(a, b *recordState) int { return a.settledAt.Compare(b.settledAt) })
	printedLater := filterRecords(t.tracker.entries, func(e *recordState) bool {
		return e.settledAt.After(first.settledAt) && t.work.counts[e.ID] > 0
	})
	return len(printedLater) > 2*t.cluster.batchSize
}
