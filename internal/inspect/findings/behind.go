package findings

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file checks whether the backlog of a topic drains. A large lag alone says nothing: a nightly batch has one, too.

// rateMargin is the factor by which one rate must exceed another to count as higher.
const rateMargin = 1.1

// checkBacklog returns the result of the KeepsUp check for a topic, or the findings that fail it.
func checkBacklog(v *ledger.View, t *ledger.Topic, row *Topic) (explainedCheck, ruleResult) {
	group := v.BrokerGroup(t)
	if group == nil {
		return checkInconclusive("%s", explainMissingLag(v, t)), ruleResult{}
	}

	work := v.WorkOn(t)
	b := &backlog{topic: t, group: group, held: row.Held, hasSeveralPartitions: len(v.Accounts[t]) > 1}
	b.oldestAge = time.Duration(row.OldestWaitingMs) * time.Millisecond
	b.holdP90 = time.Duration(row.Hold.P90Ms) * time.Millisecond

	b.memberTitles = map[string]string{}
	for _, s := range work.Series {
		b.memberTitles[s.Member.ID] = clientDisplayName(v, s.Member.Client.ClientKey)
	}

	for _, m := range group.Members {
		if slices.Contains(m.Subscribed, t.Name) {
			b.subscribedMembers++
		}
		if len(m.Assigned[t.Name]) > 0 {
			b.assignedMembers++
		}
	}

	if b.subscribedMembers > 0 && b.assignedMembers == 0 && v.Brokers.NoStateTopic != "" {
		f := b.newBehindFinding(CauseNoAssignment, "%s %s subscribed to %s, but the brokers assign no partition.",
			english.GroupedCount(int64(b.subscribedMembers), "member"),
			english.OneOrMany(int64(b.subscribedMembers), "is", "are"), topicName(t.Title()))
		f.Evidence = []string{"The topic " + v.Brokers.NoStateTopic + "."}
		f.Advice = "Add brokers, or set share.coordinator.state.topic.replication.factor and " +
			"share.coordinator.state.topic.min.isr to at most the number of brokers."
		return explainedCheck{}, resultWithFindings(f)
	}

	if v.Deleted[t] {
		return checkInconclusive("The topic was deleted."), ruleResult{}
	}
	if problem := sumPartitionLags(v, b); problem != "" {
		return checkInconclusive("%s", problem), ruleResult{}
	}

	row.PartitionsWithoutLag = b.unstartedPartitions
	b.hasRepeats = row.Repeated > 0
	b.now = v.LogCompleteUntil(t)
	coversAllMembers := !v.OneProxy || (group.Described && describeUnloggedMembers(v, t, group) == nil)
	hasAllDeliveries := row.Delivered+row.Held > 0 && row.Balance.Unseen == 0
	b.isFullyLogged = hasAllDeliveries && coversAllMembers && b.now >= v.QueriedAt
	measureBacklogRates(v, b, work, row)
	row.LagTrend = b.lagTrend()

	verdict, findings := classifyBacklog(v, b)
	verdict, findings = b.dropFindingsExplainedByLimits(v, verdict, findings)

	// In the web UI, the log is newer than the broker snapshot. It shows the old backlog as settled, but not what has
	// arrived since.
	oldBacklogGrew := b.lagRose && b.lag-b.held-b.arrivedWithin[ledger.Age10s] >= minSampleRecords
	if verdict.CheckResult == OK && v.Options.Window > 0 && oldBacklogGrew {
		verdict = checkInconclusive("The lag has grown recently. Look again in a minute.")
	}
	if verdict.CheckResult == OK && v.Brokers.Replication[t.Name].InDoubt {
		verdict = checkInconclusive("A partition has only one replica in sync. " +
			"With DescribeConfigs on the topic, ackproxy could check whether min.insync.replicas holds back new " +
			"records.")
	}
	if verdict.CheckResult == OK && b.unstartedPartitions > 0 {
		verdict = checkInconclusive("The brokers know the lag of %s only after the group's first acknowledgement "+
			"there.",
			english.GroupedCount(int64(b.unstartedPartitions), "partition"))
	}

	if verdict.CheckResult == OK && b.hasLagThoughLogShowsAllSettled(v, row) {
		verdict = checkInconclusive("The brokers' lag includes older records that the audit log shows as settled. " +
			"If the group's offsets were reset, the reset takes effect only when its members restart.")
	}
	return verdict, resultWithFindings(findings...)
}

// hasLagThoughLogShowsAllSettled reports whether the lag has old records although the log has settled all, and has long
// been quiet. Transaction markers can look like that, too.
func (b *backlog) hasLagThoughLogShowsAllSettled(v *ledger.View, row *Topic) bool {
	long := sharelag.Ages[ledger.Age30s]
	settled := b.olderThan[ledger.Age10s] == 0 && b.held == 0 && row.Balance.NoRecord == 0
	lagHasOldRecords := b.lag-b.arrivedWithin[ledger.Age30s] > int64(b.partitionsWithLag)
	return settled && b.isFullyLogged && lagHasOldRecords &&
		b.now.Sub(b.lastDeliveryTime(v)) > micros.FromDuration(long)
}

// classifyBacklog decides whether the backlog drains. It returns either a check result or a finding. Each step relies
// on the steps before it.
func classifyBacklog(v *ledger.View, b *backlog) (explainedCheck, []Finding) {
	if b.txnBlocked != nil && b.countBehindOpenTxn(b.txnBlocked) > b.txnBlocked.Broker.Log.Arrived[ledger.Age1m] {
		return explainedCheck{}, []Finding{b.newOpenTxnFinding()}
	}
	if b.olderThan[ledger.Age10s] == 0 {
		return b.checkYoungBacklog(), nil
	}
	if b.hasNoMembers() && b.olderThan[ledger.Age30s] == 0 {
		return newRecordsWithoutMember, nil
	}
	if !b.hasOldRecord {
		return checkInconclusive(
			"The lag may be only transaction markers. To tell, ackproxy report needs the complete audit logs of all " +
				"proxies."), nil
	}
	if b.mayBeHeldOrMarkers() {
		return checkInconclusive(
			"The lag may be transaction markers, or records that members are still processing. " +
				"To tell, the report needs the newest audit logs of all proxies."), nil
	}

	if b.hasNoMembers() || (b.isIdle(v) && b.olderThan[ledger.Age30s] > 0) {
		return explainedCheck{}, []Finding{b.newUnfetchedTopicFinding(v)}
	}
	if neglected := findNeglectedPartition(v, b); neglected != nil {
		return explainedCheck{}, []Finding{b.newNeglectedPartitionFinding(neglected)}
	}
	return b.classifyByRates(v)
}

var newRecordsWithoutMember = checkInconclusive(
	"The group has no member, but the waiting records have only just arrived. Look again in a minute.")

func (b *backlog) hasNoMembers() bool { return b.group.Described && b.assignedMembers == 0 }

// mayBeHeldOrMarkers reports whether the old records are too few to judge without a complete log. Each member may hold
// a long job, and a marker that ends a partition can stay unsettled for good.
func (b *backlog) mayBeHeldOrMarkers() bool {
	return !b.isFullyLogged && !b.hasNoMembers() &&
		b.olderThan[ledger.Age10s] <= int64(b.partitionsWithLag+b.assignedMembers)
}

// isIdle reports whether the log shows that the members hold nothing, and have long received nothing.
func (b *backlog) isIdle(v *ledger.View) bool {
	return b.isFullyLogged && b.held == 0 &&
		b.now.Sub(b.lastDeliveryTime(v)) > micros.FromDuration(sharelag.Ages[ledger.Age30s])
}

// checkYoungBacklog is for a backlog in which no record has waited for a member for more than 10 s.
func (b *backlog) checkYoungBacklog() explainedCheck {
	holdsOldRecords := b.held > 0 && b.oldestAge > sharelag.Ages[ledger.Age10s]
	_, grows := b.detectSustainedGrowth()

	switch {
	case b.txnBlocked != nil:
		return checkInconclusive(
			"Records are waiting for a producer's transaction, which is still open. Look again in a minute.")
	case b.waitingRecords() == 0 && b.loneOffsets[ledger.LoneMarkerOrEarlier] > 0:
		return checkInconclusive(
			"The lag is probably a transaction marker. Only an audit log with the last deliveries can rule out a " +
				"waiting record.")
	case b.waitingRecords() == 0 && b.lag > 0:
		return checkPassed("The lag is only %s: no record is waiting.",
			english.OneOrMany(b.lag, "a transaction marker", "transaction markers"))
	case b.hasNoMembers() && b.lag > 0:
		return newRecordsWithoutMember
	case !holdsOldRecords:
		return checkPassed("No record has been waiting for more than 10 s.")
	case grows:
		return checkInconclusive(
			"Members are processing the older records, and recently more records have arrived than were settled. " +
				"Look again in a minute.")
	case b.hasRepeats && b.finishRate == 0:
		return checkInconclusive("Members are holding redelivered records, and no record was settled recently.")
	}
	return checkPassed("Members are processing %s. The rest arrived in the last 10 s.",
		english.GroupedCount(b.held, "record"))
}

// classifyByRates is for a backlog with old records, from which members fetch.
func (b *backlog) classifyByRates(v *ledger.View) (explainedCheck, []Finding) {
	// Without the log, the lag includes held records, and a job may take a while.
	overdue := b.olderThan[ledger.Age1m] > 0 || b.isFullyLogged
	rate, grows := b.detectSustainedGrowth()
	finishesFaster := b.finishRate > rateMargin*b.arrivalRate
	isFinishing := b.finishRate > 0 && !b.stalled

	switch {
	case b.measuredFor == 0:
		return checkInconclusive("The trend of the lag is unknown: that needs a second query of the brokers, some " +
			"seconds later."), nil
	case b.finishRate == 0 && b.measuredFor < sharelag.Ages[ledger.Age30s]:
		return checkInconclusive("No record was settled within %s, but the members may just be working on large "+
			"batches. To tell, add the newest audit logs of all proxies, or run ackproxy live.",
			FormatDuration(b.measuredFor)), nil
	case grows && overdue:
		f := b.newTooSlowFinding("The backlog of %s is growing: %s arrive, and %s are settled.", rate)
		return explainedCheck{}, []Finding{f}
	case finishesFaster && b.measuredFor < b.holdP90:
		return checkInconclusive(
				"A batch was settled recently, but the lag was measured for less time than a batch takes. " +
					"Look again in a minute."),
			nil
	case finishesFaster && !b.stalled:
		return b.forecastDrain(v), nil
	case b.olderThan[ledger.Age1m] > 0 && (b.arrivalRate > 0 || isFinishing):
		f := b.newTooSlowFinding("The backlog of %s is not shrinking: %s arrive, and %s are settled.", b.arrivalRate)
		return explainedCheck{}, []Finding{f}
	case !isFinishing:
		return checkInconclusive("No record was settled recently, but the members may just be working on long jobs. " +
				"Look again in a minute."),
			nil
	}

	return checkInconclusive("The backlog is not shrinking yet: %s arrive, and %s are settled. Look again in a minute.",
		formatRate(b.arrivalRate), formatRate(b.finishRate)), nil
}

// forecastDrain is for a backlog in which more is finished than arrives.
func (b *backlog) forecastDrain(v *ledger.View) explainedCheck {
	left := time.Duration(float64(b.lag) / (b.finishRate - b.arrivalRate) * float64(time.Second))

	// A pause of the producers, or an old broker snapshot, is no ground for a long forecast.
	grewLately := float64(b.arrivedWithin[ledger.Age1m]) > b.finishRate*sharelag.Ages[ledger.Age1m].Seconds()
	isSnapshotOld := v.End.Sub(micros.FromTime(v.Brokers.At)) > ledger.MinTroubleDuration
	if micros.FromDuration(left) > 10*micros.Minute && (grewLately || isSnapshotOld) {
		return checkInconclusive("The backlog is shrinking, but too recently to be sure. Look again in a minute.")
	}

	return checkPassed("The backlog will be gone in about %s: %s arrive, and %s are settled.",
		FormatDuration(left.Round(time.Second)), formatRate(b.arrivalRate), formatRate(b.finishRate))
}

// newUnfetchedTopicFinding is for a topic without members, or whose members receive nothing.
func (b *backlog) newUnfetchedTopicFinding(v *ledger.View) Finding {
	cause := CauseNotFetching
	text := "The members are receiving nothing from %s, although %s %s%s."
	if b.hasNoMembers() {
		cause = CauseNoMembers
		text = "No member is fetching from %s, although %s %s%s."
	}
	if v.WorksUnlogged(b.topic) && !v.Offline() {
		cause = CauseProxySilent
	}

	waiting := b.waitingRecords()
	mayBeMarkers := b.loneOffsets[ledger.LoneUnread] == waiting
	hedge := ""
	if mayBeMarkers {
		hedge = english.OneOrMany(waiting, " (it may be only a transaction marker)",
			" (they may be only transaction markers)")
	}
	f := b.newBehindFinding(cause, text, topicName(b.topic.Title()), english.GroupedCount(waiting, "record"),
		english.OneOrMany(waiting, "is waiting", "are waiting"), hedge)
	f = f.withCause(cause, waiting)
	f.span.From = b.lastDeliveryTime(v)

	if mayBeMarkers {
		f.Advice = "Only reading the topic can tell a marker from a record. " +
			"That needs the Read permission on the topic."
	}
	if b.hasMovedOffTopic() {
		f.addEvidence("No member subscribes to the topic, although the group has %s.",
			english.GroupedCount(int64(len(b.group.Members)), "member"))
		f.Advice = joinSentences("Check whether a deploy has dropped the topic by mistake. If the group has left it "+
			"for good, stop the members, and delete the offsets with Kafka's kafka-share-groups.sh --delete-offsets "+
			"--group GROUP --topic TOPIC.", f.Advice)
	}
	return f
}

func (b *backlog) hasMovedOffTopic() bool {
	return len(b.group.Members) > 0 && b.subscribedMembers == 0
}

func (b *backlog) newNeglectedPartitionFinding(neglected *ledger.Account) Finding {
	lag := *neglected.Broker.Lag
	f := b.newBehindFinding(CauseNotFetching,
		"Nothing is being delivered from partition %d of %s, although %s %s there.", neglected.Index,
		topicName(b.topic.Title()), english.GroupedCount(lag, "record"), english.OneOrMany(lag, "is waiting",
			"are waiting"))
	f.addEvidence("The partition is assigned to %s.", joinFirstFew(b.assignedMemberNames(neglected)))
	f.Partition = &neglected.Index
	f.span.From = neglected.LastDelivery
	return f
}

// findNeglectedPartition returns a partition in which old records wait, although none is held or was delivered lately.
// The rates of the whole topic would hide it.
func findNeglectedPartition(v *ledger.View, b *backlog) *ledger.Account {
	pauses := v.PausesOf(b.topic)
	for _, account := range v.Accounts[b.topic] {
		p := account.Broker
		age := ledger.Age1m
		// it usually flows
		if slices.ContainsFunc(pauses, func(p ledger.Pause) bool {
			return p.Partition == account.Partition && p.Ongoing
		}) {
			age = ledger.Age30s
		}

		isServed := account.Balance.InFlight > 0 ||
			b.now.Sub(max(account.LastDelivery, v.Begin)) < micros.FromDuration(sharelag.Ages[age])
		if !b.isFullyLogged || p.Lag == nil || isServed {
			continue
		}

		// one may be a marker
		if account.Waiting()-max(p.Log.Arrived[age], b.countBehindOpenTxn(account)) > 1 &&
			!b.isExplainedByLimits(v, &account.Index) {
			return account
		}
	}

	return nil
}

func (b *backlog) lastDeliveryTime(v *ledger.View) (at micros.Time) {
	for _, account := range v.Accounts[b.topic] {
		at = max(at, account.LastDelivery)
	}
	return at
}

func (b *backlog) newTooSlowFinding(format string, arrivalRate float64) Finding {
	f := b.newBehindFinding(CauseTooSlow, format, topicName(b.topic.Title()), formatRate(arrivalRate),
		formatRate(b.finishRate))
	hot, window := b.hottest, b.group.Config.Number(sharelag.Window)
	_, held := hot.Unsettled()
	switch share := float64(*hot.Broker.Lag) / float64(b.lag); {
	case b.stalled:
		return b.newBehindFinding(CauseNotFetching, "No record in %s is being settled, while %s arrive.",
			topicName(b.topic.Title()), formatRate(arrivalRate))
	case window > 0 && float64(held) >= almostAllShare*float64(window):
		f.addEvidence("Members hold %s of partition %d. The broker's limit for records in flight (%s) is %d.",
			english.GroupedCount(held, "record"), hot.Index, sharelag.Window, window)
		return f.withCause(CauseWindowFull, b.lag)
	case b.hasSeveralPartitions && share >= almostAllShare:
		f.Partition = &hot.Index
		f.addEvidence("Partition %d has %s of the lag, and received %s of the last minute's records. "+
			"The partition is assigned to %s.",
			hot.Index, formatPercent(share),
			formatPercent(float64(hot.Broker.Log.Arrived[ledger.Age1m])/float64(max(b.arrivedWithin[ledger.Age1m], 1))),
			joinFirstFew(b.assignedMemberNames(hot)))
		return f.withCause(CauseHotPartition, b.lag)
	}

	return f
}

// assignedMemberNames names the members to which a partition is assigned.
func (b *backlog) assignedMemberNames(account *ledger.Account) (holders []string) {
	for _, m := range b.group.Members {
		if slices.Contains(m.Assigned[b.topic.Name], account.Index) {
			holders = append(holders, cmp.Or(b.memberTitles[m.ID], english.Named("client", m.ClientID)))
		}
	}
	if holders == nil {
		return []string{"nobody"}
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}

func (b *backlog) newOpenTxnFinding() Finding {
	account := b.txnBlocked
	offset := account.Broker.Log.End - account.Broker.Log.Uncommitted
	f := b.newBehindFinding(CauseOpenTransaction,
		"A producer's open transaction is holding back partition %d of %s at offset %d.",
		account.Index, topicName(b.topic.Title()), offset)
	f.Partition = &account.Index
	f.Offset = &offset
	f.Evidence = append(f.Evidence,
		fmt.Sprintf("The transaction began more than %s ago. Until it ends, a read_committed group gets none of the "+
			"%s from that offset on.",
			FormatDuration(sharelag.Ages[ledger.Age1m]),
			english.GroupedCount(account.Broker.Log.Uncommitted, "offset")))

	f.Advice = "To find the producer, run Kafka's kafka-transactions.sh describe-producers for the partition."
	return f
}

func (b *backlog) newBehindFinding(cause ledger.Cause, format string, args ...any) Finding {
	f := Finding{
		Kind:    Behind,
		Group:   b.topic.Group.Name,
		Topic:   b.topic.Title(),
		Basis:   Seen,
		Records: b.lag,
		Text:    fmt.Sprintf(format, args...),
	}

	f.Causes = map[ledger.Cause]int64{cause: b.lag}
	f.span.Ongoing = true
	for age, older := range slices.Backward(b.olderThan) {
		if older > 0 {
			f.Evidence = append(f.Evidence, fmt.Sprintf("The lag is %s. At least %s older than %s.",
				english.GroupedCount(b.lag, "record"), english.GroupedCount(older, "record")+
					english.OneOrMany(older, " is", " are"), FormatDuration(sharelag.Ages[age])))
			break
		}
	}

	if b.group.Described {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The group's state is %s. It has %s with a partition of the topic.",
			bareName(b.group.State), english.GroupedCount(int64(b.assignedMembers), "member")))
	}
	return f
}

func formatRate(records float64) string {
	if records > 0 && records < 10 {
		return fmt.Sprintf("%.2g records/s", records)
	}
	return english.GroupDigits(int64(records+0.5)) + " records/s"
}
