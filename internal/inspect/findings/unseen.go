package findings

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// unknownHoleExplanations says, for the kinds that are unknown, why they are, and what it would take. Each text has a
// place for the number of offsets.
var unknownHoleExplanations = map[ledger.HoleKind]string{
	ledger.HoleOtherProxy: "This proxy's log has no delivery of %s, which another proxy may have delivered. " +
		"Read the logs of all proxies, or the audit topic",
	ledger.HoleOffline: "The deliveries of %s may be in audit events that cannot be read now. See LOG INCOMPLETE",
	ledger.HoleBroker: "The group moved past %s during a broker failure, with no delivery in the log. " +
		"A broker's response may have been lost, so it is unknown whether those records were processed",
	ledger.HoleLate: "The group moved past %s seconds ago, and no audit event shows the delivery yet. " +
		"Look again in a minute",
	ledger.HoleMaybeEmpty: "These logs show no delivery for %s. Such offsets may be aborted or compacted records, " +
		"or a " +
		"member may have bypassed the proxies: only reading the topic can tell",
	ledger.HoleUnannounced: "No acknowledgement covers %s, and this log does not record deliveries (share.acquire " +
		"events)",
	ledger.HoleOutsideLog: "The group moved past %s at a time that these logs may not cover. " +
		"Check that the newest logs of all proxies are included, and that every member uses a proxy",
}

// findRecordsPassedWithoutDelivery returns the finding for the records of a topic that the group has passed without a
// delivery in the logs.
func findRecordsPassedWithoutDelivery(v *ledger.View, t *ledger.Topic) ruleResult {
	f := Finding{Kind: Unseen, Group: t.Group.Name, Topic: t.Title(), Basis: Inferred, Causes: map[ledger.Cause]int64{}}
	var since, last micros.Time
	var places int64
	for _, account := range v.Accounts[t] {
		for _, h := range account.Holes {
			cause := ledger.HoleCauses[h.Kind]
			if cause == "" {
				continue
			}
			if f.Example == nil {
				f.Example = account.Record(h.First)
				f.Partition = &account.Index
			}
			if f.Example.Partition != account.Index {
				f.Partition = nil
			}

			f.Records += h.Last - h.First + 1
			f.Causes[cause] += h.Last - h.First + 1
			if h.First < account.DeliveredEnd() {
				since = ledger.Earliest(since, h.At)
			} else {
				// nobody knows when, but it was after the last delivery
				since = ledger.Earliest(since, account.AdvancedAt)
			}

			last = max(last, h.At)
			places++
		}
	}

	if f.Records == 0 {
		return ruleResult{}
	}

	f.span = spanOfEvents(v, t, since, last, places)
	f.Text = fmt.Sprintf("The group has moved past %s in %s, but these logs show no delivery of them.",
		english.GroupedCount(f.Records, "record"), topicName(t.Title()))
	f.Evidence = []string{fmt.Sprintf("The records are in %s of offsets. The first record is %s.",
		english.GroupedCount(places, "range"), bareName(f.Example.String()))}
	f.Advice = "Check that the logs of all proxies are included. Other possible causes: a member that bypasses the " +
		"proxies, a reset of the group's offsets, retention, or fetch responses that never reached a proxy."

	if n := f.Causes[ledger.CauseDeleted]; n > 0 {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("The topic no longer has %s of these records: retention or an administrator has deleted them.",
				english.GroupDigits(n)))
	}

	if slices.ContainsFunc(v.Accounts[t], func(account *ledger.Account) bool { return account.UnseenMayBeEmpty }) {
		f.addEvidence("The count may include transaction markers, and aborted or compacted records.")
	}

	switch g := v.BrokerGroup(t); {
	case g == nil && v.TopicConfigs != nil:
		f.addEvidence("To check whether the topic still has these records, leave out --until.")
	case g == nil:
		if advice := adviseBrokerQuery(v, t, "To check whether the topic still has these records", ""); advice != "" {
			f.Evidence = append(f.Evidence, advice)
		}
	case f.Causes[ledger.CauseNotLogged] == 0:
		f.Text = fmt.Sprintf("%s in %s %s deleted, and these logs show no delivery before that.",
			english.GroupedCount(f.Records, "record"), topicName(t.Title()),
			english.OneOrMany(f.Records, "was", "were"))
		f.Advice = "Unless a log is missing, the group has never received these records."
	default:
		f.Evidence = append(f.Evidence, describeUnloggedMembers(v, t, g)...)
		if slices.ContainsFunc(v.Accounts[t], func(account *ledger.Account) bool {
			return account.Broker != nil && account.Broker.Log != nil
		}) {
			f.Evidence = append(f.Evidence,
				fmt.Sprintf("The topic still has %s of these records, so retention is not the cause.",
					english.GroupDigits(f.Causes[ledger.CauseNotLogged])))
		}
	}

	return resultWithFindings(f)
}

// describeUnloggedMembers names the members of a topic that the brokers know, and the logs do not.
func describeUnloggedMembers(v *ledger.View, t *ledger.Topic, g *sharelag.Group) []string {
	logged := map[string]bool{}
	for _, m := range v.ByGroup[t.Group.Name] {
		logged[m.ID] = true
	}

	var names []string
	for _, m := range g.Members {
		if !logged[m.ID] && len(m.Assigned[t.Name]) > 0 {
			names = append(names, english.Named("client", m.ClientID)+describeHost(m.Host))
		}
	}

	if len(names) == 0 {
		return nil
	}

	slices.Sort(names)
	return []string{fmt.Sprintf("The brokers list %s without a delivery in these logs: %s.",
		english.GroupedCount(int64(len(names)), "member"), joinFirstFew(names))}
}

func describeHost(host string) string {
	if host == "" {
		return " (address omitted)"
	}
	return " at " + bareName(host)
}
