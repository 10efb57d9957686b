package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// This file answers the three questions. An answer is OK only if its evidence is there and good. It is never what
// remains when no rule has matched.

// answer is an answer with its reason, which has the numbers, or says what it would take.
type answer struct {
	Answer
	reason string
}

func ok(format string, args ...any) answer { return answer{OK, fmt.Sprintf(format, args...)} }

func notChecked(format string, args ...any) answer {
	return answer{NotChecked, fmt.Sprintf(format, args...)}
}

var partlyOffline = notChecked("A part of the audit topic cannot be read: see log_incomplete.")

// check sets the answers of a row.
func (v *view) check(t *topic, row *Topic) {
	kinds := map[Question][]string{}
	for i := range v.found {
		f := &v.found[i]
		for _, q := range f.questions {
			if f.isAbout(row.Group, row.Topic) && cmp.Or(f.topicID, t.id) == t.id && !slices.Contains(kinds[q], string(f.Kind)) {
				kinds[q] = append(kinds[q], string(f.Kind))
			}
		}
	}
	keepsUp := cmp.Or(v.keepsUp[t], notChecked("%s", cmp.Or(v.NotAsked, "This needs the brokers: add --upstream HOST:PORT.")))
	answers := map[Question]answer{Accounted: v.accounted(t, row, kinds[""] != nil), Succeeds: v.succeeds(t, row, t.work()), KeepsUp: keepsUp}
	numbers := map[Question]string{Accounted: row.Balance.String(), Succeeds: outcomes(row)}
	if row.Lag != nil {
		numbers[KeepsUp] = fmt.Sprintf("The lag is %s.", Number(*row.Lag))
	}
	row.Checks = map[Question]Answer{}
	row.Reasons = map[Question]string{}
	for q, a := range answers {
		if a.Answer == OK && v.Unread[q] != "" {
			a = notChecked("%s", v.Unread[q])
		}
		if a.Answer == OK && v.offline() {
			a = partlyOffline
		}
		if kinds[q] != nil {
			a = answer{Found, "See " + list(kinds[q]) + "."}
		}
		row.Checks[q] = a.Answer
		row.Reasons[q] = strings.TrimSpace(numbers[q] + " " + a.reason)
	}
}

// String returns a sentence with the classes that have offsets, or "" if none has.
func (b Balance) String() string {
	var parts []string
	for _, class := range []struct {
		offsets int64
		name    string
	}{
		{b.Accepted, "accepted"}, {b.DeadLetter, "with a dead letter"}, {b.Lost, "lost"}, {b.InFlight - b.unread, "in flight"},
		{b.unread, "newer than the log"}, {b.Waiting, "waiting"}, {b.NoRecord, "without a record"}, {b.Unseen, "unseen"}, {b.Unknown, "unknown"},
	} {
		if class.offsets > 0 {
			parts = append(parts, Number(class.offsets)+" "+class.name)
		}
	}
	if parts == nil {
		return ""
	}
	return count(b.Offsets, "offset") + ": " + strings.Join(parts, ", ") + "."
}

func outcomes(row *Topic) string {
	ended := max(row.Accepted+row.Released+row.Rejected+row.Expired, row.Delivered-row.Held) // the latter has crashes, too
	if ended == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %s accepted, in a median of %s.", percent(float64(row.Accepted)/float64(ended)), count(ended, "delivery"), duration(int64(row.Hold.P50Ms*1000)))
}

// withoutDeliveries returns the answer for a topic of which the log has no delivery.
func (v *view) withoutDeliveries(t *topic) answer {
	switch {
	case v.offline():
		return partlyOffline
	case t.blind, t.acksOnly:
		return notChecked("The log has acknowledgements and no deliveries, as that of the audit plugin. Give the proxy's own audit log.")
	case len(v.streams) == 0:
		return notChecked("This needs the audit log of proxies in front of the members.")
	}
	return notChecked("The log has no delivery in this period. Do the members connect through ackproxy, and can their proxies write the audit log?")
}

func (v *view) accounted(t *topic, row *Topic, logHasGaps bool) answer {
	accounts := v.accounts[t]
	if t.acksOnly || !slices.ContainsFunc(accounts, func(c *account) bool { return c.lowest > 0 }) {
		return v.withoutDeliveries(t)
	}
	var reasons []string
	if v.deleted[t] {
		reasons = append(reasons, "The topic was deleted. Only its producers can tell whether it had more records.")
	}
	if i := slices.IndexFunc(accounts, (*account).beginsAtDeletion); i >= 0 {
		reasons = append(reasons, fmt.Sprintf("The logs begin with %s, and the records before it were deleted. Only older logs can tell whether the group had received them.",
			name(accounts[i].record(accounts[i].lowest-1).String())))
	}
	unexplained := row.Balance.Unknown
	explain := func(offsets int64, why string) {
		if offsets > 0 {
			reasons = append(reasons, fmt.Sprintf("%s %s.", Number(offsets), why))
			unexplained -= offsets
		}
	}
	var byKind [holeOutsideLog + 1]int64
	var passed, deleted, forgotten, maybeGivenUp, spooled, bare, earlier int64
	for _, c := range accounts {
		for _, h := range c.holes {
			byKind[h.kind] += h.last - h.first + 1
		}
		passed += c.passedWaiting
		deleted += c.deletedWaiting
		maybeGivenUp += c.maybeGivenUp
		spooled += c.spooled
		bare += c.bareLetters
		if c.lowest > 0 && c.broker.HasLag() {
			earlier += max(c.lowest-1-c.broker.Log.Start, 0)
		}
		if c.lowest > 0 {
			forgotten += max(min(c.floor(), c.top())-c.lowest+1, 0)
		}
	}
	for kind := holeOtherProxy; kind <= holeOutsideLog; kind++ {
		explain(byKind[kind], holeDoubts[kind])
	}
	explain(passed, "were given back and not redelivered in these logs. Give the logs of all proxies, and --upstream with DescribeConfigs on the group for its delivery limit")
	explain(deleted, "were given back, and the topic no longer has them. Unless a log is missing, they were deleted unprocessed")
	explain(forgotten, "are beyond what the analysis keeps in memory. Choose a group, a topic or a shorter time")
	explain(unexplained, "have no known end, because an answer or a line is missing")
	if maybeGivenUp > 0 {
		reasons = append(reasons, fmt.Sprintf("%s wait only if the group's delivery limit is above %d. To check that, add --upstream, with DescribeConfigs on the group.",
			Number(maybeGivenUp), t.group.highestCount))
	}
	if spooled > 0 {
		reasons = append(reasons, fmt.Sprintf("%s went to a proxy's disk, and no line says that it has passed them on. It loses them with that disk. Its log says why they wait.",
			count(spooled, "dead letter")))
	}
	switch {
	case reasons != nil:
		return notChecked("%s", strings.Join(reasons, " "))
	case logHasGaps:
		return notChecked("The log has gaps: see log_incomplete.")
	case row.Balance.Lost > 0: // before the period, so that it is in no finding
		return notChecked("They were lost before the period. An earlier --since shows why.")
	}
	if bare > 0 {
		reasons = append(reasons, fmt.Sprintf("The payload is missing in %s.", count(bare, "dead letter")))
	}
	if earlier > 0 {
		reasons = append(reasons, fmt.Sprintf("That leaves out the %s before the first delivery in this period.", count(earlier, "offset")))
	}
	return ok("%s", strings.Join(reasons, " "))
}

func (v *view) succeeds(t *topic, row *Topic, w *work) answer {
	// What has failed since the latest Accept may be the beginning of an outage.
	accepted := len(w.cells)
	for accepted > 0 && w.cells[accepted-1].Accepted == 0 {
		accepted--
	}
	before, since := sumCells(w.cells[:accepted]), sumCells(w.cells[accepted:])
	failing := since.Expired+since.unconfirmed > 0
	for _, f := range []fault{releasing, rejecting} {
		failing = failing || since.samples[f].batches >= minFaultyBatches && before.samples[f].rate() < 0.5
	}
	failed := row.failed()
	endBadly := float64(row.Rejected+row.GivenUp) / float64(max(row.Rejected+row.GivenUp+row.Accepted, 1))
	switch {
	case t.acksOnly, row.Delivered+row.Accepted+row.Held+failed == 0:
		return v.withoutDeliveries(t)
	case row.Accepted == 0:
		return notChecked("No record has been accepted yet.")
	case float64(failed) > almostAll*float64(failed+row.Accepted):
		return notChecked("Almost nothing is accepted, but the log has too few records to tell why.")
	case v.doubts[t] != "":
		return notChecked("%s", v.doubts[t])
	case endBadly > 0.5, endBadly >= largeShare && row.Rejected+row.GivenUp >= enoughRecords:
		return notChecked("%s of the records are rejected or given up. Only a log from a better time can tell whether that is normal.", percent(endBadly))
	case row.Expired >= enoughRecords && float64(row.Expired) >= largeShare*float64(failed+row.Accepted):
		return notChecked("The locks of %s have expired. The log does not show yet whether their members hang or are slow.", count(row.Expired, "record"))
	case row.Balance.Unseen > row.Delivered:
		return notChecked("The log lacks most of the work: see unseen.")
	case v.worksUnlogged(t):
		return notChecked("The log lacks the latest work, because a proxy is silent: see log_incomplete.")
	case v.mayHideEpisode(t, row):
		return notChecked("Some time stands out, and intervals of %s are too long to judge it. Choose this group, or a shorter time.", duration(max(t.width, t.totalWidth)))
	case failing && v.presentOf(t)-row.LastDelivery.UnixMicro() > time.Minute.Microseconds():
		return notChecked("The last deliveries failed, and none has followed. They are too few to judge.")
	case failing:
		return notChecked("The latest deliveries have all failed, for too short a time to tell. Look again in a minute.")
	}
	if rise := v.smallRise(t); rise != "" {
		return ok("%s", rise)
	}
	if p := v.notablePause(t); p != nil {
		return ok("%s", v.pauseText(p))
	}
	if v.harmless[t.group.name] != "" {
		return ok("Only hold times differ, at no cost that shows.")
	}
	return ok("No pod, partition or period stands out.")
}

// worksUnlogged reports whether the proxies of all members of a topic are silent, or that of one which the brokers still list.
func (v *view) worksUnlogged(t *topic) bool {
	g := cmp.Or(v.groupOf(t), &sharelag.Group{})
	silent, heard := false, false
	for _, s := range v.series[t] {
		m := s.member
		switch {
		case m.origin.stopped || m.origin.killed:
		case !v.silent(m.origin):
			heard = true
		case slices.ContainsFunc(g.Members, func(listed sharelag.Member) bool { return listed.ID == m.id }):
			return true
		default:
			silent = true
		}
	}
	return silent && !heard
}

// doubtLongHold notes a doubt if a member holds records for far longer than any job has taken. Until the lock ends, a
// hang looks like a long job.
func (v *view) doubtLongHold(t *topic, row *Topic) {
	usual := max(int64(row.Hold.MaxMs*1000)*minSlowdown, lasting)
	now := v.presentOf(t)
	for _, c := range v.accounts[t] {
		for _, h := range v.held[c.partition] {
			if age := now - h.batch.acquired; h.until == 0 && age > usual && v.doubts[t] == "" {
				v.doubts[t] = fmt.Sprintf("%s has been held for %s, far longer than any other record. That is a long job or a hang: look again when it has ended.",
					name(c.record(h.first).String()), duration(age))
			}
		}
	}
}

// Worst returns the worst answer of some topics to each question.
func Worst(topics []Topic) map[Question]Answer {
	worst := map[Question]Answer{}
	for _, q := range Questions {
		has := func(a Answer) bool {
			return slices.ContainsFunc(topics, func(t Topic) bool { return t.Checks[q] == a })
		}
		switch {
		case has(Found):
			worst[q] = Found
		case has(NotChecked) || len(topics) == 0:
			worst[q] = NotChecked
		default:
			worst[q] = OK
		}
	}
	return worst
}
