package audit

import (
	"fmt"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditlog/verify"
)

// maxListed limits the problems and the runs in the text output.
const maxListed = 20

// result is the output of -o json.
type result struct {
	OK bool `json:"ok"`
	verify.Report
}

func (o *options) print(w io.Writer, r verify.Report) error {
	verdict, ok := o.judge(r)
	if o.format == cli.FormatJSON {
		if err := cli.WriteJSON(w, result{ok, r}); err != nil {
			return err
		}
	} else {
		for _, p := range r.Problems[:min(len(r.Problems), maxListed)] {
			fmt.Fprintln(w, term.Visible(p.Place+": "+p.Text))
		}
		for _, note := range slices.Concat(runNotes(r.Runs), notes(r)) {
			fmt.Fprintln(w, "note: "+term.Visible(note))
		}
		fmt.Fprintln(w, term.Visible(verdict))
	}
	if !ok {
		return &cli.Exit{Status: cli.StatusNo}
	}
	return nil
}

func (o *options) judge(r verify.Report) (verdict string, ok bool) {
	counts := fmt.Sprintf("%d of %d lines are verified by digests", r.Verified, r.Lines)
	if r.Signatures {
		counts += " and signatures"
	}
	late := slices.ContainsFunc(r.Runs, func(r verify.Run) bool { return r.First > 1 })
	switch {
	case r.ProblemCount > 0:
		return fmt.Sprintf("failed: the first bad place is %s (%d in all)", r.Problems[0].Place, r.ProblemCount), false
	case r.Lines == 0:
		return "failed: the input has no audit lines that this release reads", false
	case r.Signatures && r.Verified == 0:
		return "failed: " + counts, false
	case o.strict && (r.Verified < r.Lines || late || r.Foreign+r.Newer > 0 || r.Dropped > 0):
		return "failed because of --strict: " + counts, false
	case r.Verified < r.Lines:
		return "no problem found, but only " + counts, true
	}
	return "ok: " + counts, true
}

func runNotes(runs []verify.Run) (all []string) {
	for _, r := range runs {
		if !r.Digests {
			all = append(all, fmt.Sprintf("%s is without digests: only the sequence of its %d lines was checked", r.Stream, r.Lines))
		}
		if r.First > 1 {
			all = append(all, fmt.Sprintf("%s begins with line %d: earlier lines have expired, or were removed", r.Stream, r.First))
		}
		if !r.Stopped {
			all = append(all, fmt.Sprintf("%s has no stop after line %d: it still runs, it crashed, or its end was removed", r.Stream, r.Last))
		}
	}
	if len(all) > maxListed {
		all = append(all[:maxListed], fmt.Sprintf("%d more like these; -o json lists all runs", len(all)-maxListed))
	}
	return all
}

func notes(r verify.Report) (all []string) {
	count := func(what string, n int64) {
		if n > 0 {
			all = append(all, fmt.Sprintf("%s: %d", what, n))
		}
	}
	count("repeated lines", r.Repeated)
	count("skipped texts that are no audit lines", r.Foreign)
	count("skipped lines and digests that need a newer ackproxy", r.Newer)
	count("events that the proxies dropped, by their gap lines", int64(r.Dropped))
	if !r.Signatures && slices.ContainsFunc(r.Runs, func(r verify.Run) bool { return r.KeyID != "" }) {
		all = append(all, "the log has signatures, which were not checked: use --key")
	}
	return all
}
