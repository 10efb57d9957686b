package simulation

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// This file has the invariants, which e2e/README.md states as A to H.

const (
	logDelay     = 20 * time.Second // what is newer need not be in the log yet
	harmfulStall = time.Minute
)

// look is one run of report, with the truth at its end.
type look struct {
	Truth    *truth
	Query    query
	Verdicts *verdicts
}

// violation is a broken invariant. Violations of one class probably have one cause.
type violation struct{ class, detail string }

type judge struct {
	*truth
	*verdicts
	query      query
	files      []string
	listed     map[recordID]listedRange
	violations []violation

	loggedDeliveries map[recordID]time.Duration // see lastLoggedDeliveries
}

// judgeLook returns one violation of each class. files are the logs of the proxies.
func judgeLook(l *look, files []string, scratchDir string) []violation {
	j := &judge{truth: l.Truth, verdicts: l.Verdicts, query: l.Query, files: files, listed: l.Verdicts.listedRecords()}
	j.checkCertainLosses()
	j.checkCounts()
	j.checkLossIsNotOK()
	j.checkOutageIsNotOK()
	j.checkCalmRunIsOK()
	j.checkOutageHasEnded()
	j.checkCertainLossIsAFinding()
	j.checkStandstillIsNotOK()

	hasWholePeriod := l.Query.Since == 0
	if hasWholePeriod && j.IsFinal {
		j.checkEndings()
	}
	if hasWholePeriod && j.IsFinal && l.Query.BrokerFlags == nil {
		j.checkExplainAgrees()
		j.checkOrderOfFiles(scratchDir)
	}
	return j.violations
}

func (j *judge) flag(class, format string, args ...any) {
	if !slices.ContainsFunc(j.violations, func(v violation) bool { return v.class == class }) {
		j.violations = append(j.violations, violation{class: class, detail: fmt.Sprintf(format, args...)})
	}
}

func (j *judge) flagRecord(class string, id recordID, r *record) {
	j.flag(class+": "+r.summary(), "%v: %v", id, r.History)
}

// isOld reports whether the commands must know the state of a record.
func (j *judge) isOld(r *record) bool { return r.ChangedAt < j.query.At-logDelay }

// checkCertainLosses: a record that is called lost for certain is lost.
func (j *judge) checkCertainLosses() {
	for id, r := range j.allRecords() {
		listed := j.listed[id]
		isWrong := listed.isCertainLoss() && j.isOld(r) && !r.isLost()
		if isWrong && !j.isArchivingDelayed(r) && !j.mayKeepOldEnding(id, r, r.WasArchived) {
			j.flagRecord("A: false loss by "+listed.Cause, id, r)
		}
	}
}

// checkCounts: no more records count as accepted or dead-lettered than there are. The report does not list them.
func (j *judge) checkCounts() {
	var mayBeAccepted, mayHaveLetter int64
	for id, r := range j.allRecords() {
		listed, isListed := j.listed[id]
		if isListed && j.isOld(r) && listed.Kind != "spooled" && listed.Cause != "end_not_logged" {
			continue
		}
		wasJustAccepted := r.WasAccepted && !j.isOld(r)
		if r.State == stateAccepted || wasJustAccepted || j.mayKeepOldEnding(id, r, r.WasAccepted) {
			mayBeAccepted++
		}
		if r.HasFullLetter || listed.Kind == "spooled" || !j.isOld(r) {
			mayHaveLetter++
		}
	}

	b := j.row().Balance
	if b.Accepted > mayBeAccepted {
		j.flag("A: too many accepted", "%+v, but at most %d are accepted", b, mayBeAccepted)
	}
	if b.DeadLetter > mayHaveLetter {
		j.flag("A: too many dead letters", "%+v, but at most %d have a dead letter", b, mayHaveLetter)
	}
}

// checkEndings: at the end, a lost record is in some list unless the log has a gap, and without a fault on the path no
// record is in doubt.
func (j *judge) checkEndings() {
	isUndisturbed := !j.hasStepDuring(0, j.At, pathFaults...)
	var accepted int64
	for id, r := range j.allRecords() {
		listed, isListed := j.listed[id]
		if r.isLost() && !isListed && !j.mayBeInGap(r) {
			j.flagRecord("A: unlisted loss", id, r)
		}
		if isUndisturbed && isListed && listed.Kind != "lost" && !j.mayLateAckHaveCounted(id) {
			j.flagRecord("A: "+listed.Kind+" with a whole log", id, r)
		}
		if r.State == stateAccepted {
			accepted++
		}
	}

	if b := j.row().Balance; isUndisturbed && b.Accepted != accepted {
		j.flag("A: accepted differs with a whole log", "%+v, but %d are accepted", b, accepted)
	}
}

// checkExplainAgrees compares explain with report and with the truth, for one record of each kind of history.
func (j *judge) checkExplainAgrees() {
	isExplained := map[string]bool{}
	for id, r := range j.allRecords() {
		listed := j.listed[id]
		kind := fmt.Sprint(r.summary(), listed)
		if isExplained[kind] {
			continue
		}
		isExplained[kind] = true

		e := runExplain(j.files, id)
		// A spool still looks for the payload.
		hasBareLetter := e.State == "dead_lettered" && e.DeadLetter == deadLetter{State: "produced", Payload: "unavailable"}
		saysLost := e.State == "rejected" || e.State == "archived" || hasBareLetter
		saysKept := e.State == "accepted" || (e.State == "dead_lettered" && !hasBareLetter)
		isInDoubt := listed.Kind == "unknown" || listed.Kind == "unseen"

		switch {
		case saysLost && listed.Kind != "lost", saysKept && (listed.Kind == "lost" || isInDoubt),
			!saysLost && listed.isCertainLoss():
			j.flagRecord(fmt.Sprintf("B: explain says %s, report %s %s", e.State, listed.Kind, listed.Cause), id, r)
		case saysLost && e.AssumedLimit == 0 && !r.isLost() && !j.mayKeepOldEnding(id, r, r.WasArchived),
			e.State == "accepted" && r.State != stateAccepted && !j.mayKeepOldEnding(id, r, r.WasAccepted):
			j.flagRecord("A: explain says "+e.State, id, r)
		}
	}
}

// checkOrderOfFiles cuts each log in three, as a rotation does, and gives report the files in reverse.
func (j *judge) checkOrderOfFiles(scratchDir string) {
	var parts []string
	for _, file := range j.files {
		lines := slices.Collect(bytes.Lines(readFile(file)))
		for part := range slices.Chunk(lines, len(lines)/3+1) {
			name := filepath.Join(scratchDir, fmt.Sprintf("part%d.jsonl", len(parts)))
			check(os.WriteFile(name, bytes.Join(part, nil), 0o600))
			parts = append(parts, name)
		}
	}
	slices.Reverse(parts)

	other := must(runReport(parts, j.query, j.Start))
	switch {
	case other.row().Balance != j.row().Balance:
		j.flag("C: balance", "%+v, or reversed %+v", j.row().Balance, other.row().Balance)
	case !maps.Equal(other.listedRecords(), j.listed):
		j.flag("C: lists", "%v, or reversed %v", j.Lists, other.Lists)
	case !maps.Equal(other.Checks, j.Checks):
		j.flag("C: checks", "%v, or reversed %v", j.Checks, other.Checks)
	case !slices.Equal(kindsOf(other.Findings), kindsOf(j.Findings)):
		j.flag("C: findings", "%v, or reversed %v", j.Findings, other.Findings)
	}
}

func kindsOf(findings []finding) (kinds []string) {
	for _, f := range findings {
		kinds = append(kinds, fmt.Sprint(f.Kind, f.Ongoing))
	}
	slices.Sort(kinds)
	return kinds
}

// checkLossIsNotOK: if a record was lost in the period, accounted is not ok.
func (j *judge) checkLossIsNotOK() {
	if j.Checks["accounted"] != "ok" {
		return
	}
	for id, r := range j.allRecords() {
		if r.isLost() && j.isOld(r) && j.isInPeriod(r.SettledAt) {
			j.flagRecord("D: accounted is ok", id, r)
		}
	}
}

// checkOutageIsNotOK: if records stood behind an unreachable broker for a minute of the period, succeeds is not ok.
func (j *judge) checkOutageIsNotOK() {
	for _, s := range j.Stalls {
		seconds := slices.DeleteFunc(slices.Clone(s.CutOffAt), func(at time.Duration) bool { return !j.isInPeriod(at) })
		if time.Duration(len(seconds))*time.Second >= harmfulStall && j.Checks["succeeds"] == "ok" {
			j.flag("D: succeeds is ok", "records stood in partition %d from %v to %v", s.Partition,
				seconds[0].Round(time.Second), seconds[len(seconds)-1].Round(time.Second))
		}
	}
}

// checkCalmRunIsOK: idle periods and bursts are no trouble.
func (j *judge) checkCalmRunIsOK() {
	if !j.isCalm() {
		return
	}
	for _, f := range j.Findings {
		j.flag("E: finding "+f.Kind, "%s %v", f.Text, f.Causes)
	}
	for _, name := range []string{"accounted", "succeeds"} {
		if j.Checks[name] != "ok" && j.hasWorkInPeriod() {
			j.flag("E: "+name+" is not ok", "%s", j.row().Reasons[name])
		}
	}
}

// checkOutageHasEnded: a minute after the last outage, no finding about an unreachable broker goes on.
func (j *judge) checkOutageHasEnded() {
	if j.hasStepDuring(j.query.At-time.Minute, j.At, brokerOutages...) || j.hasPodVanishedInOutage() {
		return
	}
	for _, f := range j.Findings {
		if _, isUnreachable := f.Causes["unreachable"]; isUnreachable && f.Ongoing {
			j.flag("F: outage goes on", "%s", f.Text)
		}
	}
}

// checkCertainLossIsAFinding: a loss in the period that is listed for certain makes accounted a finding.
func (j *judge) checkCertainLossIsAFinding() {
	if j.Checks["accounted"] == "finding" {
		return
	}
	for id, r := range j.allRecords() {
		if j.listed[id].isCertainLoss() && r.isLost() && j.isOld(r) && j.isInPeriod(r.SettledAt) {
			j.flagRecord("G: accounted is "+j.Checks["accounted"], id, r)
		}
	}
}

// checkStandstillIsNotOK: if old records wait, and nothing was delivered for a minute, keeps_up is not ok.
func (j *judge) checkStandstillIsNotOK() {
	from := j.query.At - harmfulStall
	isRecentDelivery := func(c change) bool { return c.What == stateHeld.String() && c.At >= from }
	wasDelivered := func(r *record) bool { return slices.ContainsFunc(r.History, isRecentDelivery) }
	hasWaited := func(r *record) bool { return r.State == stateWaiting && r.ChangedAt < from }

	if waiting := j.countRecords(hasWaited); j.Checks["keeps_up"] == "ok" && waiting > 0 && j.countRecords(wasDelivered) == 0 {
		j.flag("H: keeps_up is ok", "%d records have waited since %v", waiting, from.Round(time.Second))
	}
}
