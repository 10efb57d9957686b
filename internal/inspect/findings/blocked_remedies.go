package findings

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// This file says what frees a partition whose oldest record is being renewed.

// suggestRemedy chooses between removing the member and rejecting the record. Rejecting the record opens the broker's
// window, but that moves nothing if nobody fetches.
func (s *partitionStall) suggestRemedy(v *ledger.View, f *Finding) {
	m := s.Batch.Member
	takesNothing := s.inFlightWindowHasCapacity() || strings.HasPrefix(m.Software, "apache-kafka-java")
	if s.Until == 0 && takesNothing && s.hasOneReader(v) {
		s.suggestMemberRemoval(v, f)
	} else {
		suggestRejectRule(f, m.Origin)
	}
}

// hasOneReader reports whether no other member is known to read the partition.
func (s *partitionStall) hasOneReader(v *ledger.View) bool {
	m := s.Batch.Member
	p := s.partition
	if listed, known := brokerListedMembers(v, m.Group); known {
		for _, other := range listed {
			if other.ID != m.ID && slices.Contains(other.Assigned[p.Topic.Name], p.Index) {
				return false
			}
		}
		return true
	}

	return !slices.ContainsFunc(v.Series[p.Topic], func(other *ledger.Series) bool {
		isPeer := other.Partition == p && other.Member.ID != m.ID && !v.IsGone(other.Member)
		return isPeer && other.During(ledger.Span{From: s.deliveredAt, Ongoing: true}).Delivered > 0
	})
}

func (s *partitionStall) suggestMemberRemoval(v *ledger.View, f *Finding) {
	t := s.partition.Topic
	removal := fetchRule{name: "take-out", members: []*ledger.Member{s.Batch.Member}}
	f.addEvidence("No other member is known to read the partition, and this member is fetching no new records.")

	if removal.isCoveredByActiveRule(v, f.Group) {
		return
	}
	if unread := topicsWithoutReader(v, f.Group, topicsReadBy(v, removal.members), removal.members); len(unread) > 0 {
		f.appendAdvice(fmt.Sprintf(
			"No rule would help, because no other member is known to read %s. Add a member, or restart this one.",
			topicNames(unread)))
		return
	}

	rules := []fetchRule{removal}
	effect := "removes the member from the group, so that the other members get the partition."
	if pace := t.Total.Sum().Samples[ledger.Slowness]; pace.Batches > 0 {
		rules = append(rules, batchSizeLimitRule(v, t, batchSizeThatFitsLock(v, t, &pace)))
		effect += " Those members inherit a backlog, so the command also limits their batch size. " + SmallBatchCaveat
	}

	suggestFetchRules(v, f, effect+
		" The removed member keeps its records until you restart it. Until then, the partition can still reach the "+
		"broker's limit for records in flight.", rules...)
}

func suggestRejectRule(f *Finding, proxy *ledger.Stream) {
	if !isLiteralPattern(f.Group) || !isLiteralPattern(f.Topic) {
		f.appendAdvice("No rule is suggested, because ackproxy knows no match that selects only this group.")
		return
	}

	deadLetterNote := "These audit events do not show whether the client's proxy writes dead letters (the " +
		"dlq policy). Without that policy, the record would get no dead letter, and rules add needs --allow-loss."
	switch {
	case proxy.DeadLetters:
		deadLetterNote = "The client's proxy would then write the record to a dead-letter topic."
	case proxy.NamesPolicies:
		deadLetterNote = "The client's proxy has no dlq policy for Rejects, so the record would get no dead letter, " +
			"and rules add needs --allow-loss."
	}

	effect := "The command below adds a dry-run rule, which changes nothing. "
	if f.Basis == Inferred {
		effect += "Keep dry_run until the partition's lag grows while nothing else is delivered from it. "
	}
	effect += "Without dry_run, the rule rejects the record at its next lock renewal, which unblocks the partition. " +
		deadLetterNote + " The rule does not stop the consumer's work on the record. " + renewingMemberAdvice

	unique := uint16(crc32.ChecksumIEEE([]byte(f.Group + "/" + f.Topic))) // several groups may be stuck on one record
	rule := fmt.Sprintf("{name: skip-%d-%d-%04x, match: {group: %q, topic: %q, partitions: [%[1]d], offsets: %[2]d, type: renew}, do: {change: reject}, dry_run: true}",
		*f.Partition, *f.Offset, unique, f.Group, f.Topic)
	f.setRemedy(&Remedy{Effect: effect, Rules: []string{rule}})
}
