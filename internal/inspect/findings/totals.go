package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// totalKey says which verdicts are added up.
type totalKey struct {
	topic  *topic
	kind   Kind
	cause  Cause
	client *client
	period int64 // its start, so that old totals can be forgotten
}

// total is the sum of verdicts.
type total struct {
	records, ranges int64
	since           int64
	latest          example
	partition       *partition // nil if there are several
	assumedLimit    int
}

func (t *total) add(o *total) {
	if t.records == 0 {
		*t = *o
		return
	}
	t.records += o.records
	t.ranges += o.ranges
	t.since = min(t.since, o.since)
	t.assumedLimit = max(t.assumedLimit, o.assumedLimit)
	if t.partition != o.partition {
		t.partition = nil
	}
	newer := cmp.Or(cmp.Compare(o.latest.at, t.latest.at), cmp.Compare(t.latest.partition.index, o.latest.partition.index), cmp.Compare(t.latest.offset, o.latest.offset))
	if newer > 0 {
		t.latest = o.latest
	}
}

func addTotal[K comparable](all map[K]*total, key K, t *total) {
	if all[key] == nil {
		all[key] = new(total)
	}
	all[key].add(t)
}

func (a *Analyzer) addVerdicts(totals map[totalKey]*total, verdicts []verdict) {
	for _, v := range verdicts {
		key := totalKey{topic: v.partition.topic, kind: v.kind, cause: v.cause, client: v.member.client}
		if width := a.periodWidth(); width > 0 {
			key.period = v.at - v.at%width
		}
		addTotal(totals, key, &total{v.last - v.first + 1, 1, v.at, example{v.partition, v.first, v.at}, v.partition, v.assumed})
	}
}

// allTotals returns the totals of the deliveries that are kept, and of those that had to make room.
func (v *view) allTotals(verdicts []verdict) map[totalKey]*total {
	all := map[totalKey]*total{}
	for key, t := range v.totals {
		if v.shows(key.topic) {
			addTotal(all, key, t)
		}
	}
	v.addVerdicts(all, verdicts)
	return all
}

// causeTexts explains each cause.
var causeTexts = map[Cause]string{
	CauseLateAck:          "the member finished after the lock had expired",
	CauseLockExpired:      "the lock expired without an acknowledgement",
	CauseConnectionClosed: "the member's connection ended, as in a crash",
	CauseSessionClosed:    "the member closed its session cleanly, perhaps before any work",
	CauseProxyStopped:     "the proxy stopped",
	CauseBrokerClosed:     "the broker closed the connection",
	CauseLeaderChanged:    "the partition got a new leader",
	CauseAckRefused:       "the broker refused an acknowledgement that came in time",
	CauseAckUnanswered:    "the acknowledgement had no answer, or no commit",
	CausePolicy:           "a policy withheld the acknowledgement, or made it a Release",
	CauseReplayed:         "settled before, so the group was reset or the broker had not kept that",
	CauseEndNotLogged:     "no line ends the delivery: the pod was killed, or the log ends first",
	CauseRejected:         "rejected",
	CauseDeliveryLimit:    "given up by the broker at the delivery limit",
	CauseLetterLost:       "the dead letter was lost from the spool",
	CauseAcceptedLate:     "given up at the delivery limit, although a member had finished the work and accepted late",
	CauseTopicDeleted:     "not settled when the topic was deleted",
	CauseSkipped:          "acknowledged as a gap, although there was a record",
}

// recordFindings returns a finding for each topic with records that are Lost, or Repeated.
func (v *view) recordFindings(kind Kind) (found []Finding) {
	topics := map[*topic]map[Cause]map[*client]*total{}
	for key, t := range v.sums {
		if key.kind != kind {
			continue
		}
		if topics[key.topic] == nil {
			topics[key.topic] = map[Cause]map[*client]*total{}
		}
		if topics[key.topic][key.cause] == nil {
			topics[key.topic][key.cause] = map[*client]*total{}
		}
		addTotal(topics[key.topic][key.cause], key.client, t)
	}
	for t, causes := range topics {
		if len(causes) > 1 || causes[CauseSessionClosed] == nil {
			f := v.recordFinding(t, kind, causes)
			inTime := f.span.ongoing || t.refusal.at <= f.span.to+minute
			if inTime && f.soleCause() != CauseRejected { // or else the refusal has not caused it
				f.Evidence = append(f.Evidence, t.refusal.evidence(v.from)...)
			}
			found = append(found, f)
		}
	}
	return found
}

func (v *view) recordFinding(t *topic, kind Kind, causes map[Cause]map[*client]*total) Finding {
	f := Finding{Group: t.group.name, Topic: t.title(), Basis: Seen, Causes: map[Cause]int64{}, topicID: t.id}
	var all total
	byCause := map[Cause]*total{}
	proxies, clientIDs := map[string]bool{}, map[string]bool{}
	for cause, clients := range causes {
		for c, one := range clients {
			all.add(one)
			addTotal(byCause, cause, one)
			f.Causes[cause] += one.records
			proxies[c.proxy] = true
			clientIDs[c.id] = true
		}
	}
	largestFirst := slices.SortedFunc(maps.Keys(causes), func(a, b Cause) int {
		return cmp.Or(cmp.Compare(f.Causes[b], f.Causes[a]), strings.Compare(string(a), string(b)))
	})
	for _, cause := range largestFirst {
		f.Evidence = append(f.Evidence, fmt.Sprintf("%s: %s (%s).", count(f.Causes[cause], "record"), causeTexts[cause], holders(causes[cause])))
		if latest := byCause[cause].latest; f.Example == nil && cause != CauseSessionClosed {
			f.Example = latest.partition.record(latest.offset)
		}
	}
	f.Records = all.records
	f.span = v.spanOfEvents(t, all.since, all.latest.at, all.ranges)
	f.Proxy = only(proxies)
	f.ClientID = only(clientIDs)
	if all.partition != nil {
		index := all.partition.index
		f.Partition = &index
	}
	if all.records == 1 {
		f.Offset = &all.latest.offset
	}
	records := count(all.records, "record") + " of " + name(t.title())
	if kind == Repeated {
		if f.Causes[CauseEndNotLogged] == all.records { // the missing line may be a Release
			f.Basis = Inferred
		}
		f.Text = fmt.Sprintf("%s %s redelivered without a Release, and may have been processed twice.", records, verb(all.records, "was", "were"))
		return f
	}
	f.Text = fmt.Sprintf("%s will not be redelivered, and %s no dead letter of ours.", records, verb(all.records, "has", "have"))
	f.Advice = "The broker's own dead-letter queue may have them, if the group has one. They stay in their topic until its retention ends."
	if f.Causes[CauseDeliveryLimit]+f.Causes[CauseAcceptedLate]+f.Causes[CauseEndNotLogged] > 0 {
		f.Basis = Inferred // no broker says that it gives up
	}
	if f.Causes[CauseRejected] > 0 {
		f.Advice += " With the policy dlq, ackproxy keeps rejected records."
	}
	if f.Causes[CauseAcceptedLate] > 0 {
		f.Advice += " Those that were accepted late have been processed: do not run them again."
	}
	if f.Causes[CauseTopicDeleted] > 0 {
		f.Basis = Inferred
		f.Advice = "The records that the group had not reached are gone, too. Only their producers can tell how many, and send them again."
	}
	if all.assumedLimit > 0 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The delivery limit of %d is an assumption: set audit.delivery_limits if the group has another.", all.assumedLimit))
	}
	return f
}

// only returns the one element of a set, or nothing.
func only(set map[string]bool) string {
	if len(set) != 1 {
		return ""
	}
	return slices.Collect(maps.Keys(set))[0]
}

// holders names the clients with the most records.
func holders(clients map[*client]*total) string {
	const named = 2
	all := slices.SortedFunc(maps.Keys(clients), func(a, b *client) int {
		return cmp.Or(cmp.Compare(clients[b].records, clients[a].records), strings.Compare(a.title(), b.title()))
	})
	var names []string
	for i, c := range all[:min(len(all), named)] {
		if i > 0 && c.id == all[0].id && c.id != "" {
			names = append(names, "on "+name(c.proxy))
			continue
		}
		names = append(names, c.title())
	}
	if len(all) > named {
		names = append(names, count(int64(len(all)-named), "other"))
	}
	return list(names)
}
