package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// causeTexts explains each cause but CausePolicy, whose text names the policy.
var causeTexts = map[ledger.Cause]string{
	ledger.CauseLateAck:          "the consumer acknowledged after the lock had expired",
	ledger.CauseLockExpired:      "the lock expired without an acknowledgement",
	ledger.CauseConnectionClosed: "the connection ended before an acknowledgement",
	ledger.CauseSessionClosed:    "the consumer closed its session cleanly, perhaps before processing them",
	ledger.CauseProxyStopped:     "the proxy stopped",
	ledger.CauseBrokerClosed:     "the broker closed the connection",
	ledger.CauseLeaderChanged:    "the partition got a new leader",
	ledger.CauseAckRefused:       "the broker refused the acknowledgement, although the lock had not expired",
	ledger.CauseAckUnanswered:    "the acknowledgement got no response, or its transaction was not committed",

	ledger.CauseReplayed: "delivered again after an Accept or Reject, so either the group's offsets were " +
		"reset or the broker forgot the acknowledgement",
	ledger.CauseEndNotLogged:   "no outcome was logged, because the pod was killed or the log ends too early",
	ledger.CauseRejected:       "rejected by the consumer or a rule",
	ledger.CauseDeliveryLimit:  "archived by the broker at the delivery limit",
	ledger.CauseDeadLetterLost: "the dead letter was lost from the spool",
	ledger.CauseAcceptedLate: "archived at the delivery limit, although a consumer had processed them and sent a " +
		"late Accept",
	ledger.CauseTopicDeleted: "not settled when the topic was deleted",
	ledger.CauseSkipped:      "acknowledged as a gap, although there was a record",
}

func describeCause(t *ledger.Topic, cause ledger.Cause) string {
	if cause != ledger.CausePolicy {
		return causeTexts[cause]
	}

	who := cmp.Or(formatAckBlockingPolicies(t), "a policy")
	return who + " withheld or delayed the acknowledgement, or changed it to Release"
}

// findLostOrRepeatedRecords returns a finding for each topic with records that are Lost, or Repeated.
func findLostOrRepeatedRecords(v *ledger.View, kind Kind) (found []Finding) {
	topics := map[*ledger.Topic]map[ledger.Cause]map[*ledger.Client]*ledger.Total{}
	for key, t := range v.Sums {
		// findDeadLettersWithoutPayload has that cause
		if key.Kind != ledger.Outcome(kind) || key.Cause == CauseNoPayload {
			continue
		}
		if topics[key.Topic] == nil {
			topics[key.Topic] = map[ledger.Cause]map[*ledger.Client]*ledger.Total{}
		}
		if topics[key.Topic][key.Cause] == nil {
			topics[key.Topic][key.Cause] = map[*ledger.Client]*ledger.Total{}
		}
		ledger.AddTotal(topics[key.Topic][key.Cause], key.Client, t)
	}

	for t, causes := range topics {
		if len(causes) > 1 || causes[ledger.CauseSessionClosed] == nil {
			f := newLostOrRepeatedFinding(v, t, kind, causes)
			inTime := f.span.Ongoing || t.Refusal.At <= f.span.To.Add(micros.Minute)
			if inTime && f.Causes[ledger.CauseRejected] != f.Records { // or else the refusal has not caused it
				f.Evidence = append(f.Evidence, describeLatestRefusedAck(t, v.From)...)
			}
			found = append(found, f)
		}
	}

	return found
}

func newLostOrRepeatedFinding(
	v *ledger.View,
	t *ledger.Topic,
	kind Kind,
	causes map[ledger.Cause]map[*ledger.Client]*ledger.Total,
) Finding {
	f := Finding{
		Kind:    kind,
		Group:   t.Group.Name,
		Topic:   t.Title(),
		Basis:   Seen,
		Causes:  map[ledger.Cause]int64{},
		topicID: t.ID,
	}

	var all ledger.Total
	byCause := map[ledger.Cause]*ledger.Total{}
	proxies := map[string]bool{}
	clientIDs := map[string]bool{}
	for cause, clients := range causes {
		for c, one := range clients {
			all.Add(one)
			ledger.AddTotal(byCause, cause, one)
			f.Causes[cause] += one.Records
			proxies[c.Proxy] = true
			clientIDs[c.ID] = true
		}
	}

	largestFirst := slices.SortedFunc(maps.Keys(causes), func(a, b ledger.Cause) int {
		return cmp.Or(cmp.Compare(f.Causes[b], f.Causes[a]), strings.Compare(string(a), string(b)))
	})
	for _, cause := range largestFirst {
		text := describeCause(t, cause)
		f.addEvidence("%s: %s (delivered to %s).",
			english.GroupedCount(f.Causes[cause], "record"), text, formatTopHolders(v, causes[cause]))
		if latest := byCause[cause].Latest; f.Example == nil && cause != ledger.CauseSessionClosed {
			f.Example = latest.Partition.Record(latest.Offset)
		}
	}

	f.Records = all.Records
	// Only the first repeat of each record is counted, so only those tell when the next one is overdue.
	countedFor := all.Latest.At.Sub(all.Since)
	f.span = spanOfEvents(v, t, all.Until.Add(-countedFor), all.Until, all.Ranges)
	f.span.From = all.Since
	f.Proxy = soleElementOrEmpty(proxies)
	f.ClientID = soleElementOrEmpty(clientIDs)

	if all.Partition != nil {
		index := all.Partition.Index
		f.Partition = &index
	}
	if all.Records == 1 {
		f.Offset = &all.Latest.Offset
	}

	records := english.GroupedCount(all.Records, "record") + " in " + topicName(t.Title())
	if kind == Repeated {
		if f.Causes[ledger.CauseEndNotLogged] == all.Records { // the missing event may be a Release
			f.Basis = Inferred
		}
		f.Text = fmt.Sprintf("%s may have been processed twice: %s redelivered without a Release.",
			records, english.OneOrMany(all.Records, "it was", "they were"))
		return f
	}

	hedge := ""
	if all.AssumedLimit > 0 {
		hedge = fmt.Sprintf(" (assuming a delivery limit of %d)", all.AssumedLimit)
	}
	f.Text = fmt.Sprintf("%s will not be redelivered%s, and %s no dead letter from ackproxy.",
		records, hedge, english.OneOrMany(all.Records, "has", "have"))
	f.Details = describeDiscardedOrReplayedLosses(v, t)
	f.Advice = adviseOnLoss(v, t, &f)

	if f.Causes[ledger.CauseDeliveryLimit]+f.Causes[ledger.CauseAcceptedLate]+f.Causes[ledger.CauseEndNotLogged] > 0 {
		f.Basis = Inferred // no broker reports that it archives a record
	}

	if f.Causes[ledger.CauseTopicDeleted] > 0 {
		f.Basis = Inferred
		f.Advice = "The records that the group had not reached are gone, too. " +
			"Only the producers know how many there were, and only the producers can send them again."
	}
	if f.Causes[ledger.CauseEndNotLogged] > 0 {
		f.addEvidence("Where no outcome was logged, the record may have been accepted. " +
			"So Accounting counts those records as unknown, not as lost.")
	}

	if all.AssumedLimit > 0 {
		f.addEvidence("If the group's share.delivery.count.limit is above %d, the records at that limit are still "+
			"waiting. Check it before you replay them, or set audit.delivery_limits in ackproxy's configuration.",
			all.AssumedLimit)
	}
	return f
}

// describeDiscardedOrReplayedLosses keeps the next operator from repeating a recovery that does not end the finding.
func describeDiscardedOrReplayedLosses(v *ledger.View, t *ledger.Topic) (sentences []string) {
	if !v.KnowsReplays() {
		return nil
	}

	discarded, elsewhere := v.HandledLosses(t)
	if discarded > 0 {
		sentences = append(sentences, fmt.Sprintf("%s %s discarded on purpose.",
			english.GroupedCount(discarded, "lost record"), english.OneOrMany(discarded, "was", "were")))
	}
	if elsewhere > 0 {
		sentences = append(sentences, fmt.Sprintf("%s %s already replayed to another topic.",
			english.GroupedCount(elsewhere, "lost record"), english.OneOrMany(elsewhere, "was", "were")))
	}
	return sentences
}

// soleElementOrEmpty returns the one element of a set, or nothing.
func soleElementOrEmpty(set map[string]bool) string {
	if len(set) != 1 {
		return ""
	}
	return slices.Collect(maps.Keys(set))[0]
}

// formatTopHolders names the clients with the most records.
func formatTopHolders(v *ledger.View, clients map[*ledger.Client]*ledger.Total) string {
	const named = 2
	all := slices.SortedFunc(maps.Keys(clients), func(a, b *ledger.Client) int {
		return cmp.Or(cmp.Compare(clients[b].Records, clients[a].Records),
			strings.Compare(clientDisplayName(v, a.ClientKey), clientDisplayName(v, b.ClientKey)))
	})

	var names []string
	for _, c := range all[:min(len(all), named)] {
		names = append(names, clientDisplayName(v, c.ClientKey))
	}

	if len(all) > named {
		names = append(names, english.GroupedCount(int64(len(all)-named), "other client"))
	}
	return english.JoinWithAnd(names)
}
