package audit

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/verify"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// maxListed limits the problems, the doubts and the records in the text output.
const maxListed = 20

// result is the output of -o json.
type result struct {
	OK      bool   `json:"ok"`
	Verdict string `json:"verdict"` // the last line of the text output
	verify.Report

	indexErr error // why the index of a topic was not read
}

// setVerdict sets OK and Verdict.
func (r *result) setVerdict(strict bool) {
	counts := fmt.Sprintf("%d of %s%s %s verified by digests", r.Verified, english.Count(r.Lines, "line"),
		r.periodText(), english.OneOrMany(r.Verified, "is", "are"))
	if r.Signatures {
		counts += " and signatures"
	}

	doubts := english.Count(r.DoubtCount, "doubt")
	var verdict string
	switch {
	case r.ProblemCount > 0:
		verdict = fmt.Sprintf("failed: the first bad place is %s (%d in all)", r.Problems[0].Place, r.ProblemCount)
	case r.Offline != "":
		verdict = "failed: the log cannot be checked in full now; " + counts
	case !r.HasLines:
		verdict = "failed: the input has no audit events that this release reads"
	case r.Signatures && r.Lines > 0 && !r.Authentic:
		verdict = "failed: " + counts +
			"; --key needs at least one: if the proxy has only just started, try again after its first digest (audit.digest.every)"
	case r.DoubtCount > 0 && strict:
		verdict = fmt.Sprintf("failed because of --strict: %s; %s", doubts, counts)
	case r.Verified < r.Lines:
		r.OK = true
		verdict = fmt.Sprintf("no problem found, but only %s; %s", counts, doubts)
	case r.DoubtCount > 0:
		r.OK = true
		verdict = fmt.Sprintf("no problem found, but %s; %s", doubts, counts)
	default:
		r.OK = true
		verdict = "ok: " + counts
	}

	r.Verdict = term.Visible(strings.Join(append([]string{verdict}, r.verdictCaveats()...), "; "))
}

func (r *result) periodText() (text string) {
	if !r.Since.IsZero() {
		text += " from " + formatUTC(r.Since)
	}
	if !r.Until.IsZero() {
		text += " until " + formatUTC(r.Until)
	}
	return text
}

// verdictCaveats returns what belongs in the last line, whatever the verdict is.
func (r *result) verdictCaveats() (all []string) {
	if r.Offline != "" {
		all = append(all, r.Offline)
	}
	if r.Lost > 0 {
		all = append(all, "the sink lost "+english.Count(r.Lost, "event"))
	}
	if r.Dropped > 0 {
		all = append(all, "the proxies dropped "+english.Count(r.Dropped, "event"))
	}
	if r.Elsewhere > 0 {
		all = append(all, "another sink lost "+english.Count(r.Elsewhere, "event"))
	}
	if r.Arrived > 0 {
		all = append(all, "gap events count "+english.Count(r.Arrived, "event")+" whose lines are there")
	}

	if !r.OK {
		return all
	}
	if !r.WholeFrom.IsZero() {
		all = append(all, "the log is whole only from "+formatUTC(r.WholeFrom)+" on")
	}
	if !r.Begins.IsZero() {
		all = append(all, "the log begins at "+formatUTC(r.Begins))
	}
	if !r.Ends.IsZero() {
		all = append(all, "the log ends at "+formatUTC(r.Ends))
	}

	var open []time.Time
	cutOff := 0
	unlinked := 0
	for _, run := range r.Runs {
		// The index would show if a run that ended before the period had gone on.
		if run.Open && !(r.Index && run.LastTime.Before(r.Since)) {
			open = append(open, run.LastTime)
		}
		if run.Unlinked {
			unlinked++
		}
		if run.CutOff {
			cutOff++
		}
	}

	if cutOff > 0 {
		all = append(all,
			english.Count(cutOff, "run")+" ended without a stop, known only as far as the journal could be written")
	}
	if unlinked > 0 {
		all = append(all, english.Count(unlinked, "run")+" without a link to the run before")
	}
	if len(open) > 0 {
		all = append(all, fmt.Sprintf("%s without a stop, known up to %s",
			english.Count(len(open), "run"), formatUTC(slices.MinFunc(open, time.Time.Compare))))
	}
	if r.indexErr != nil {
		all = append(all, "the index was not read")
	}

	return all
}

func (r *result) print(w io.Writer) {
	r.printFindings(w)
	printList(w, "note: ", r.noteTexts(), 0)
	fmt.Fprintln(w, r.Verdict)
}

func (r *result) printFindings(w io.Writer) {
	var problems, doubts []string
	for _, p := range r.Problems {
		problems = append(problems, p.Place+": "+p.Text)
	}

	for _, d := range r.Doubts {
		doubts = append(doubts, d.Text)
	}

	printList(w, "", problems, r.ProblemCount)
	printList(w, "doubt: ", doubts, r.DoubtCount)
	if r.indexErr != nil {
		fmt.Fprintln(w,
			term.Visible("note: without the index, a proxy whose events are all gone is not noticed: "+
				r.indexErr.Error()))
	}
}

// printList prints the first lines of a list. total counts the lines that the report has left out too.
func printList(w io.Writer, prefix string, lines []string, total int64) {
	shown := lines[:min(len(lines), maxListed)]
	for _, line := range shown {
		fmt.Fprintln(w, prefix+term.Visible(line))
	}
	if more := max(total, int64(len(lines))) - int64(len(shown)); more > 0 {
		fmt.Fprintf(w, "%s%d more like these; audit verify -o json lists more\n", prefix, more)
	}
}

func (r *result) noteTexts() (all []string) {
	if r.Repeated > 0 {
		all = append(all, fmt.Sprintf("repeated lines: %d", r.Repeated))
	}
	if !r.Signatures && slices.ContainsFunc(r.Runs, func(r verify.Run) bool { return r.KeyID != "" }) {
		all = append(all, "the log has signatures, which were not checked: use --key")
	}
	if !r.WholeFrom.IsZero() {
		all = append(all,
			"runs begin at a digest, as in an export: earlier lines were left out, or removed; to check that a period is whole, use --since")
	}

	for _, run := range r.Runs {
		if run.Open {
			all = append(all,
				fmt.Sprintf("%s has no stop after line %d at %s: it still runs, it crashed, or its end was left out or removed",
					run.Stream, run.Last, formatUTC(run.LastTime)))
		}
	}
	return all
}

// formatUTC returns a time as --since and --until read it.
func formatUTC(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }
