package findings

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// findDeliveryStalls returns a finding for the pauses in which no fetch got a response, and a remark on the longest of
// the others in which records may have waited.
func findDeliveryStalls(v *ledger.View, t *ledger.Topic) (r ruleResult) {
	pauses := v.PausesOf(t)
	slices.SortStableFunc(pauses, func(a, b ledger.Pause) int { return cmp.Compare(b.Length(), a.Length()) })
	for _, p := range pauses {
		text := fmt.Sprintf("Partition %d of %s had no delivery for %s, starting at %s%s.", p.Partition.Index,
			topicName(t.Title()), formatMicros(p.Length()), formatTimeOfDay(p.From),
			presentOrPast(p.Span, " and lasting to the end of the log", ""))
		member := clientDisplayName(v, p.Member.Client.ClientKey)
		switch {
		case p.Length() < ledger.MinTroubleDuration && (p.Fetched || p.Closed || p.Ongoing):
			continue
		case p.NothingWaited && !p.Ongoing:
			continue
		case p.Fetched:
			text += " The broker kept responding to fetches, so the partition may just have been idle."
		case p.Closed:
			text += " Its last reader, " + member + ", closed its session."
		case p.KnowsFetches && p.Ongoing: // a member that has had no record yet may have taken over
			r.inconclusiveReasons = append(r.inconclusiveReasons,
				text+" The audit log shows no completed fetch by "+member+" in the middle of that time.")
		case p.Waited:
			r.inconclusiveReasons = append(r.inconclusiveReasons,
				text+" Records were waiting there, and the audit log does not show yet who has settled them. "+
					"Look again in a minute.")
		case p.KnowsFetches && p.Length() >= ledger.MinTroubleDuration:
			i := slices.IndexFunc(r.findings, func(f Finding) bool { return f.span.Overlaps(p.Span) })
			if i >= 0 {
				r.findings[i].Partition = nil
				r.findings[i].Evidence = append(r.findings[i].Evidence[:1],
					"Deliveries from other partitions stopped, too.")
				continue
			}
			f := newTopicFinding(Slow, t, p.Span, "%s", text).withCause(CauseStalled, 0)
			f.Partition = new(p.Partition.Index)
			f.addEvidence("The partition's last records went from broker %d to %s. "+
				"The audit log shows no completed fetch by that client from that broker in the middle of that time.",
				p.Broker, member)
			r.merge(resultWithFindings(f))
			continue
		}

		if r.remarks == nil && !p.NothingWaited {
			r.remarks = []string{text}
		}
	}

	return r
}

// findPartitionsBlockedByMarkers finds partitions that stand still behind a transaction marker. The broker's window
// stays at a marker that nobody acknowledges, until that has used up its deliveries.
func findPartitionsBlockedByMarkers(v *ledger.View, t *ledger.Topic) (r ruleResult) {
	window := cmp.Or(v.GroupConfig(t).Number(sharelag.Window), defaultWindow)
	for _, p := range v.PausesOf(t) {
		m := p.Partition.RedeliveredMarker
		if m == nil || m.Ahead < window {
			continue
		}

		pausedDuringMarker := m.From <= p.From && p.From < m.Until && p.To <= m.Until.Add(ledger.MinTroubleDuration)
		if !pausedDuringMarker {
			continue
		}

		record := p.Partition.Record(m.Offset)
		f := newTopicFinding(Blocked, t, p.Span,
			"The transaction marker at %s %s its partition: %s %s not acknowledge the marker.",
			bareName(record.String()), presentOrPast(p.Span, "is blocking", "blocked"), clientDisplayName(v, m.Client),
			presentOrPast(p.Span, "does", "did"))

		f.Example = record
		f.Partition = &record.Partition
		f.Offset = &record.Offset
		f.Proxy = m.Client.Proxy
		f.ClientID = m.Client.ID
		f.AgeMs = p.To.Sub(m.From).Milliseconds()
		f.addEvidence("The partition reached the broker's limit for records in flight, and no record was delivered "+
			"for %s. The block ends when the marker reaches the delivery limit.",
			formatMicros(p.Length()))
		r.merge(resultWithFindings(f))
	}

	return r
}
