package findings

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file finds faults of the brokers. Other rules ask it before they blame a member, a proxy or a bypass.

// brokerErrors are the errors for an acknowledgement that no client causes.
var brokerErrors = []*kerr.Error{
	kerr.UnknownServerError, kerr.LeaderNotAvailable, kerr.NotLeaderForPartition, kerr.RequestTimedOut, kerr.CoordinatorLoadInProgress,
	kerr.CoordinatorNotAvailable, kerr.NotCoordinator, kerr.NotEnoughReplicas, kerr.KafkaStorageError, kerr.FencedLeaderEpoch,
}

// brokerFailed reports whether a broker has answered an acknowledgement with an error of its own, or has left it waiting.
func brokerFailed(e *story.Event) bool {
	const patience = 4 * second // franz-go gives up after five
	if e.Verdict.State == event.VerdictRefused && e.Verdict.ErrorCode != nil {
		return slices.ContainsFunc(brokerErrors, func(known *kerr.Error) bool { return known.Code == *e.Verdict.ErrorCode })
	}
	return e.Time.LostAt != nil && e.RecoveredFrom == "" && e.Time.LostAt.Sub(e.At()).Microseconds() > patience
}

const brokerAdvice = "Look at the brokers and the network to them. Restarting or adding members does not help."

func brokerFinding(t *topic, cause Cause, records int64, during span) Finding {
	return Finding{
		Group: t.group.name, Topic: t.title(), Basis: Seen, Records: records, Causes: map[Cause]int64{cause: records}, span: during,
		Advice: brokerAdvice,
	}
}

// findBrokerFaults returns what keeps the members of a topic from fetching or acknowledging.
func (v *view) findBrokerFaults(t *topic) (found []Finding) {
	w := t.work()
	waiting, waitsSince := v.unanswered(t)
	for _, e := range episodes(w.strata(unconfirmed), unconfirmed, above(largeShare)) {
		if e.own.batches >= minFaultyBatches && e.to-e.from >= lasting {
			found = append(found, v.ackFailure(t, e.own.faulty, e.span))
		}
	}
	goesOn := func(f Finding) bool { return f.span.ongoing }
	if waiting > 0 && !slices.ContainsFunc(found, goesOn) {
		f := v.ackFailure(t, waiting, span{waitsSince, v.now, true})
		f.Basis = Inferred
		f.Evidence = append(f.Evidence, "Their locks are over, and their proxies run. A proxy logs no end only while it waits for the broker's answer.")
		found = append(found, f)
	}
	if told := v.outages(t); len(told) > 0 { // they are the cause of what the log shows now
		if i := slices.IndexFunc(found, goesOn); i >= 0 {
			told[0].span = found[i].span
			told[0].Records = found[i].Records
			told[0].Evidence = append(told[0].Evidence, found[i].Evidence...)
			for cause := range told[0].Causes {
				told[0].Causes[cause] = found[i].Records
			}
		}
		found = append(slices.DeleteFunc(found, goesOn), told...)
	}
	found = append(found, v.unreachable(t)...)
	if !slices.ContainsFunc(found, goesOn) {
		found = append(found, v.waitsForDeadBroker(t)...)
	}
	for _, e := range episodes(w.strata(throttled), throttled, above(largeShare)) {
		if delay := w.between(e.from, e.to).throttleTime; delay >= lasting {
			f := brokerFinding(t, CauseThrottled, e.own.faulty, e.span)
			f.questions = []Question{KeepsUp}
			f.Text = fmt.Sprintf("A quota %s the fetches from %s.", e.tense("throttles", "throttled"), name(t.title()))
			f.Evidence = []string{fmt.Sprintf("The brokers told the members to wait for %s in all.", duration(delay))}
			f.Advice = "Raise the consumer_byte_rate or request_percentage of their user or client id. Members that share a quota gain nothing from more pods."
			found = append(found, f)
		}
	}
	return append(found, v.brokerStalls(t, found)...)
}

func (v *view) ackFailure(t *topic, records int64, during span) Finding {
	f := brokerFinding(t, CauseAcksFail, records, during)
	f.Text = fmt.Sprintf("The brokers %s not confirm acknowledgements in %s.", during.tense("do", "did"), name(t.title()))
	f.Evidence = append(t.refusal.evidence(during.from), fmt.Sprintf("Those of %s got an error of the broker, or no answer.", count(records, "record")))
	return f
}

// unanswered counts the records whose acknowledgements still wait for a broker, if that is no exception.
func (v *view) unanswered(t *topic) (records, since int64) {
	var batches, latest int64
	for _, c := range v.accounts[t] {
		for r := range c.pending.All() {
			p := r.Value
			if p.overdue && p.at >= v.from && v.isComplete(p.member.origin, p.at+story.Noticed.Microseconds()) {
				batches++
				records += r.Size()
				since = earliest(since, p.at-t.lock)
				latest = max(latest, p.at)
			}
		}
	}
	if batches < minFaultyBatches || v.now-latest > historicAfter {
		return 0, 0
	}
	return records, since
}

// outages returns the findings for the partitions that the brokers themselves call unusable.
func (v *view) outages(t *topic) (found []Finding) {
	if v.groupOf(t) == nil {
		return nil
	}
	add := func(cause Cause, outages []sharelag.Outage, text string, questions ...Question) {
		if len(outages) == 0 {
			return
		}
		f := brokerFinding(t, cause, 0, span{ongoing: true})
		f.questions = questions
		f.Text = fmt.Sprintf(text, count(int64(len(outages)), "partition")+" of "+name(t.title()))
		f.Evidence = append([]string{visible(outages[0].String()) + "."}, v.brokersDown(t)...)
		if len(outages) == 1 && cause != CauseStateTopic {
			f.Partition = &outages[0].Partition
		}
		found = append(found, f)
	}
	r := v.Brokers.Replication[t.name]
	add(CauseStateTopic, v.Brokers.StateOutages(t.group.name, t.name), "The brokers cannot store acknowledgements for %s.", Succeeds, KeepsUp)
	add(CauseNoLeader, r.Leaderless, "No broker leads %s.", KeepsUp)
	add(CauseBelowMinISR, r.BelowMinISR, "Too few replicas are in sync for %s, so new records are neither delivered nor in the lag.", KeepsUp)
	return found
}

// brokersDown returns a sentence for each broker that has a replica of a topic, and is not in the cluster now.
func (v *view) brokersDown(t *topic) (sentences []string) {
	for _, id := range v.Brokers.Replication[t.name].Down {
		sentences = append(sentences, fmt.Sprintf("Broker %d is down.", id))
	}
	return sentences
}

// brokersExplain reports whether a fault of the brokers covers some trouble in a topic, with a lock to spare at each end.
func (v *view) brokersExplain(t *topic, trouble span) bool {
	margin := max(t.lock, defaultLock) + t.width
	return slices.ContainsFunc(v.brokerFaults[t], func(f Finding) bool {
		if f.span.from == 0 { // the brokers tell only the present, but work has stopped somewhere since it began
			f.span.from = v.now
			for _, c := range v.accounts[t] {
				f.span.from = earliest(f.span.from, c.lastAccept)
			}
		}
		return trouble.from >= f.span.from-margin && (f.span.ongoing || trouble.to <= f.span.to+margin)
	})
}

// spool has the times at which a proxy has last spooled and produced a dead letter of a topic.
type spool struct{ spooledAt, producedAt int64 }

func (t *topic) noteSpool(e *story.Event, state letter) {
	proxy := coverage.ProxyOf(e.Origin())
	s := t.spools[proxy]
	switch at := e.At().UnixMicro(); {
	case state == letterSpooled:
		s.spooledAt = max(s.spooledAt, at)
	case state >= letterProduced:
		s.producedAt = max(s.producedAt, at)
	default:
		return
	}
	t.spools[strings.Clone(proxy)] = s
}

// stuckSince returns the proxies that have spooled dead letters since one time, and have produced none since another. Old
// releases have no line for a letter that leaves the spool, so a later letter has to show that the topic works.
func (t *topic) stuckSince(spooled, since int64) (stuck map[string]bool, othersWork bool) {
	stuck = map[string]bool{}
	for proxy, s := range t.spools {
		works := s.producedAt > since+t.totalWidth+sentWithin
		othersWork = othersWork || works
		if !works && s.spooledAt >= spooled {
			stuck[proxy] = true
		}
	}
	return stuck, othersWork
}

// brokerFindings adds dead letters that wait for their topic, which members do not notice.
func (v *view) brokerFindings(t *topic) []Finding {
	var waiting int64
	for _, c := range v.accounts[t] {
		waiting += c.spooled
	}
	// A spool is sent in order, so the latest letters are those that wait.
	since, left := v.from, waiting
	for i := len(t.total.cells) - 1; i >= 0 && left > 0; i-- {
		since = t.total.cells[i].start
		left -= t.total.cells[i].spooled
	}
	oldest := since
	if left > 0 { // some are from before the period
		oldest = 1
	}
	stuck, othersWork := t.stuckSince(oldest, since)
	if waiting == 0 || len(stuck) == 0 || v.presentOf(t)-since < lasting+t.totalWidth || v.offline() {
		return v.brokerFaults[t]
	}
	f := brokerFinding(t, CauseDeadLetterTopic, waiting, span{since, v.now, true})
	f.questions = []Question{Accounted}
	f.independent = true
	f.Text = fmt.Sprintf("Dead letters of %s wait on %s.", name(t.title()), few(names(stuck)))
	f.Evidence = []string{fmt.Sprintf("%s went to a proxy's disk, and no line says that it has passed them on.", count(waiting, "dead letter"))}
	if othersWork {
		f.Evidence = append(f.Evidence, "Other proxies write theirs, so check the credentials and the network of these.")
	}
	if len(stuck) == 1 {
		f.Proxy = slices.Collect(maps.Keys(stuck))[0]
	}
	f.Advice = "Keep that disk. The proxy's log says why they wait, and ackproxy validate --online checks the topic."
	return append(v.brokerFaults[t], f)
}

// letterFailure sums up the latest run of Rejects that were not forwarded, because their dead letters could not be written.
type letterFailure struct {
	first, last, requests int64
	why                   string
}

func (a *Analyzer) noteLetterFailure(e *story.Event, t *topic) {
	for i := range e.Policy {
		what, why, _ := strings.Cut(e.Policy[i].Reason, ": ")
		at := e.At().UnixMicro()
		if what != "no dead letter" && what != "released, not rejected" || at < a.since || len(e.Ack.Delivery) == 0 {
			continue
		}
		f := &t.letterFailure
		if at > f.last+historicAfter {
			*f = letterFailure{}
		}
		*f = letterFailure{earliest(f.first, at), max(f.last, at), f.requests + 1, strings.Clone(why)}
	}
}

func (v *view) refusedLetters(t *topic) []Finding {
	failure := &t.letterFailure
	if failure.last < v.from || failure.last-failure.first < lasting {
		return nil
	}
	f := brokerFinding(t, CauseDeadLetterTopic, failure.requests, v.spanOfEvents(t, failure.first, failure.last, failure.requests))
	f.Text = fmt.Sprintf("Dead letters of %s %s be written.", name(t.title()), f.span.tense("cannot", "could not"))
	f.Evidence = []string{fmt.Sprintf("At least %s were withheld or made a Release: %s.", count(failure.requests, "Reject"), visible(failure.why))}
	f.Advice = "These records use up their deliveries. ackproxy validate --online checks the topic."
	return []Finding{f}
}
