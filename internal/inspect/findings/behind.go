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

// backlog is what the brokers and the log say about the records that wait in a topic.
type backlog struct {
	topic        *ledger.Topic
	group        *sharelag.Group
	memberTitles map[string]string // display names of the members in the log, by member id

	lag, held     int64
	oldestAge     time.Duration // age of the oldest unsettled record, whether it is held or not
	holdP90       time.Duration // 90th percentile of the hold times
	olderThan     []int64       // indexed like sharelag.Ages; without records that the log shows as held
	arrivedWithin []int64       // indexed like sharelag.Ages
	// the partition with most records behind an open transaction, if those are not new
	txnBlocked          *ledger.Account
	hottest             *ledger.Account // the partition with the largest lag
	unstartedPartitions int             // partitions that have records, and have had no acknowledgement

	subscribedMembers, assignedMembers int
	partitionsWithLag                  int
	hasSeveralPartitions               bool
	now                                micros.Time // the log is complete up to this time, if isFullyLogged
	isFullyLogged                      bool        // the log has the work of the whole group, up to now

	arrivalRate, finishRate float64       // records a second, lately
	measuredFor             time.Duration // how far back the rates go at most; 0 if they are unknown
	lagRose                 bool          // between the two broker snapshots
	hasRepeats              bool          // records were redelivered without a Release
	stalled                 bool          // the lag does not move, although a batch would usually have ended
}

// checkBacklog returns the result of the KeepsUp check for a topic, or the findings that fail it.
func checkBacklog(v *ledger.View, t *ledger.Topic, row *Topic) (explainedCheck, ruleResult) {
	group := v.BrokerGroup(t)
	if group == nil {
		return checkInconclusive("%s", cmp.Or(v.NotAsked, "This needs the brokers: add --upstream HOST:PORT.")),
			ruleResult{}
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
		f := b.newBehindFinding(CauseNoAssignment, "%s of %s %s connected, and %s no partition.",
			english.GroupedCount(int64(b.subscribedMembers), "member"), displayName(t.Title()),
			english.OneOrMany(int64(b.subscribedMembers), "is", "are"),
			english.OneOrMany(int64(b.subscribedMembers), "gets", "get"))
		f.Evidence = []string{"The topic " + v.Brokers.NoStateTopic + "."}
		f.Advice = "Add brokers, or set share.coordinator.state.topic.replication.factor and share.coordinator.state.topic.min.isr to at most their number."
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
		verdict = checkInconclusive("It has grown lately. Look again in a minute.")
	}
	if verdict.CheckResult == OK && v.Brokers.Replication[t.Name].InDoubt {
		verdict = checkInconclusive("A partition has only one replica in sync. Grant DescribeConfigs on the topic, to see whether records get through.")
	}
	if verdict.CheckResult == OK && b.unstartedPartitions > 0 {
		verdict = checkInconclusive("The brokers know the lag of %s only after a first acknowledgement there.",
			english.GroupedCount(int64(b.unstartedPartitions), "partition"))
	}

	if verdict.CheckResult == OK && b.hasLagThoughLogShowsAllSettled(v, row) {
		verdict = checkInconclusive("The brokers count older records that the log shows as settled. If the group's offsets were reset, that takes effect only when its members restart.")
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

// sumPartitionLags adds up the partitions, or says why that is not possible.
func sumPartitionLags(v *ledger.View, b *backlog) (problem string) {
	b.olderThan = make([]int64, len(sharelag.Ages))
	b.arrivedWithin = make([]int64, len(sharelag.Ages))
	for _, account := range v.Accounts[b.topic] {
		p := account.Broker
		switch {
		case (p == nil || p.Start < 0) && b.group.Problem != "":
			return "The brokers did not return the lag: " + quoteIfUnprintable(b.group.Problem) + "."
		case p == nil:
			return "The brokers do not list the topic in this group. Unless it was deleted, check --upstream, and that the user has Describe on the topic."
		case p.Start >= 0 && p.Lag == nil:
			return "The brokers did not return the lag. That needs Kafka 4.2."
		case p.Log == nil || p.Log.Arrived == nil:
			return fmt.Sprintf("The leader of partition %d did not return its offsets.", account.Index)
		case p.Start < 0:
			records := p.Log.End - p.Log.Start
			recordsWait := records > p.Log.Arrived[ledger.Age10s] || (records > 0 && b.assignedMembers == 0)
			if account.Lowest > 0 || recordsWait {
				b.unstartedPartitions++
			}
			continue
		}

		b.partitionsWithLag++
		b.lag += *p.Lag
		if b.hottest == nil || *p.Lag > *b.hottest.Broker.Lag {
			b.hottest = account
		}

		waiting := account.Waiting()
		uncommitted := b.countBehindOpenTxn(account)
		for age, arrived := range p.Log.Arrived {
			b.arrivedWithin[age] += arrived
			b.olderThan[age] += max(waiting-max(arrived, uncommitted), 0)
		}

		if uncommitted > p.Log.Arrived[ledger.Age10s] &&
			(b.txnBlocked == nil || uncommitted > b.countBehindOpenTxn(b.txnBlocked)) {
			b.txnBlocked = account
		}
	}

	switch {
	case b.partitionsWithLag > 0:
		return ""
	case b.group.Problem != "":
		return "The brokers did not return the lag: " + quoteIfUnprintable(b.group.Problem) + "."
	case b.subscribedMembers > 0 && b.assignedMembers == 0:
		return "The members have no partition of the topic yet. Does it exist? Look again in a minute."
	}
	return "The brokers know the lag only after the group's first acknowledgement."
}

// countBehindOpenTxn counts the offsets that the group's members cannot get because a producer's transaction is open.
func (b *backlog) countBehindOpenTxn(account *ledger.Account) int64 {
	p := account.Broker
	wentOn := max(account.DeliveredEnd(), p.Passed()) > p.Log.End-p.Log.Uncommitted
	if wentOn || b.assignedMembers == 0 || b.group.Config[sharelag.IsolationLevel] == "read_uncommitted" {
		return 0
	}
	return p.Log.Uncommitted
}

// measureBacklogRates measures how fast records arrive and are finished.
func measureBacklogRates(v *ledger.View, b *backlog, work *ledger.Work, row *Topic) {
	b.arrivalRate = b.arrivalRateAt(ledger.Age10s)
	survey := v.Brokers.ForGroup(b.topic.Group.Name)
	if earlier := survey.Earlier; earlier != nil {
		var arrived, finished int64
		for _, account := range v.Accounts[b.topic] {
			now, then := account.Broker, earlier.Partition(b.topic.Group.Name, b.topic.ID, account.Index)
			if now.Lag != nil && then != nil && then.Lag != nil && then.Log != nil {
				arrived += now.Log.End - then.Log.End
				finished += now.Log.End - then.Log.End - (*now.Lag + now.Deleted - *then.Lag - then.Deleted)
			}
		}

		if seconds := survey.At.Sub(earlier.At).Seconds(); seconds >= 1 {
			b.arrivalRate = max(b.arrivalRate, float64(arrived)/seconds) // timestamps may be backdated
			b.finishRate = float64(max(finished, 0)) / seconds
			b.measuredFor = survey.At.Sub(earlier.At)
			b.lagRose = arrived > finished
			b.stalled = finished <= 0 &&
				micros.FromTime(survey.At).Sub(b.lastDeliveryTime(v)) > usualFactor*micros.FromMillis(row.Hold.P90Ms)
		}
	}

	if !b.isFullyLogged {
		return
	}

	// The brokers report the lag and the end at different instants, so they can show progress where there is none.
	quietFor := b.now.Sub(b.lastDeliveryTime(v))
	latest := work.SumOverlapping(b.now.Add(-micros.FromDuration(sharelag.Ages[ledger.Age10s])), b.now.Add(1))
	if latest.Batches == 0 && quietFor > max(usualFactor*micros.FromMillis(row.Hold.P90Ms),
		micros.FromDuration(sharelag.Ages[ledger.Age10s])) {
		b.stalled = true
	}

	// The log covers a longer time, which evens out large batches. The shortest time with a few of them is the latest
	// rate.
	b.measuredFor = slices.Max(sharelag.Ages)

	for _, age := range sharelag.Ages {
		from := max(b.now.Add(-micros.FromDuration(age)), v.Begin,
			min(lastThrottleEnd(v, b.topic.Group.Name), b.now.Add(-ledger.MinTroubleDuration)))
		from = from.Truncate(work.Width)
		recent := work.SumStartingIn(from, b.now)
		b.finishRate = float64(recent.Accepted+recent.Rejected+
			recent.LastReleased) * float64(micros.Second) / float64(max(b.now.Sub(from), 1))
		// One acknowledgement can stand for all the work of a long hold.
		if recent.Batches >= 4*int64(max(b.assignedMembers, 1)) && age >= 2*b.holdP90 {
			break
		}
	}
}

// arrivalRateAt returns the records a second that arrived between an age and the one before it.
func (b *backlog) arrivalRateAt(ageIndex int) (recordsPerSecond float64) {
	records := b.arrivedWithin[ageIndex]
	length := sharelag.Ages[ageIndex]
	if ageIndex > 0 {
		records -= b.arrivedWithin[ageIndex-1]
		length -= sharelag.Ages[ageIndex-1]
	}
	return float64(records) / length.Seconds()
}

// lagTrend compares the latest rates. A batch that takes longer than they were measured for says nothing.
func (b *backlog) lagTrend() Trend {
	switch {
	case b.lag == 0, b.measuredFor == 0, b.measuredFor < b.holdP90:
		return NotKnown
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		return Falls
	case b.arrivalRate > rateMargin*b.finishRate, b.arrivalRate > 0 && b.stalled:
		return Grows
	}
	return Stays
}

// detectSustainedGrowth reports whether more arrives than is finished, and not only in one burst. If so, it returns
// that rate.
func (b *backlog) detectSustainedGrowth() (rate float64, grows bool) {
	exceeds := func(rate float64) bool { return rate > rateMargin*b.finishRate }
	if exceeds(b.arrivalRate) && exceeds(b.arrivalRateAt(ledger.Age30s)) {
		return b.arrivalRate, true
	}

	intervals := 0
	for age := range sharelag.Ages {
		if exceeds(b.arrivalRateAt(age)) {
			intervals++
		}
		rate = float64(b.arrivedWithin[age]) / sharelag.Ages[age].Seconds()
		if intervals >= 3 && exceeds(rate) && b.olderThan[ledger.Age30s] > 0 {
			return rate, true
		}
	}

	return 0, false
}

// classifyBacklog decides whether the backlog drains. It returns either a check result or a finding.
func classifyBacklog(v *ledger.View, b *backlog) (explainedCheck, []Finding) {
	found := func(f Finding) (explainedCheck, []Finding) { return explainedCheck{}, []Finding{f} }
	topic := displayName(b.topic.Title())
	noMembers := b.group.Described && b.assignedMembers == 0

	// Without the log, the lag includes held records, and a job may take a while.
	overdue := b.olderThan[ledger.Age1m] > 0 || (b.isFullyLogged && b.olderThan[ledger.Age10s] > 0)

	// Each member may hold a long job, and a marker that ends a partition can stay unsettled for good.
	mayBeHeld := !b.isFullyLogged && !noMembers &&
		b.olderThan[ledger.Age10s] <= int64(b.partitionsWithLag+b.assignedMembers)
	idle := b.isFullyLogged && b.held == 0 &&
		b.now.Sub(b.lastDeliveryTime(v)) > micros.FromDuration(sharelag.Ages[ledger.Age30s])
	rate, grows := b.detectSustainedGrowth()
	neglected := findNeglectedPartition(v, b)
	allOldRecordsHeld := b.olderThan[ledger.Age10s] == 0 && b.held > 0 && b.oldestAge > sharelag.Ages[ledger.Age10s]
	isMoving := b.arrivalRate > 0 || (b.finishRate > 0 && !b.stalled)

	switch {
	case b.txnBlocked != nil && b.countBehindOpenTxn(b.txnBlocked) > b.txnBlocked.Broker.Log.Arrived[ledger.Age1m]:
		return found(b.newOpenTxnFinding())
	case b.txnBlocked != nil && b.olderThan[ledger.Age10s] == 0:
		return checkInconclusive(
			"Records wait for a producer's transaction, which is still open. Look again in a minute."), nil
	case b.olderThan[ledger.Age10s] == 0 && noMembers && b.lag > 0,
		b.olderThan[ledger.Age30s] == 0 && b.olderThan[ledger.Age10s] > 0 && noMembers:
		return checkInconclusive("The group has no member, and the records are new. Look again in a minute."), nil
	case allOldRecordsHeld && grows:
		return checkInconclusive(
				"Members hold the older records, and more has arrived lately than was finished. Look again in a minute."),
			nil
	case allOldRecordsHeld && b.hasRepeats && b.finishRate == 0:
		return checkInconclusive("Members hold records that have come again, and nothing was finished lately."), nil
	case allOldRecordsHeld:
		return checkPassed("Members hold %s of them. None of the others is older than 10 s.",
			english.GroupDigits(b.held)), nil
	case b.olderThan[ledger.Age10s] == 0:
		return checkPassed("None of the waiting records is older than 10 s."), nil
	case mayBeHeld:
		return checkInconclusive(
			"That may be transaction markers, or jobs that are held. Give the newest logs of all members."), nil
	case noMembers, idle && b.olderThan[ledger.Age30s] > 0:
		cause := CauseNotFetching
		if noMembers {
			cause = CauseNoMembers
		}

		text := "The members of %s receive nothing, and %s %s."
		if noMembers {
			text = "Nobody fetches from %s, and %s %s."
		}
		if v.WorksUnlogged(b.topic) && !v.Offline() {
			cause = CauseProxySilent
		}

		f := b.newBehindFinding(cause, text, topic, english.GroupedCount(b.lag, "record"),
			english.OneOrMany(b.lag, "waits", "wait"))
		f.span.From = b.lastDeliveryTime(v)
		return found(f)
	case neglected != nil:
		lag := *neglected.Broker.Lag
		f := b.newBehindFinding(CauseNotFetching, "Partition %d of %s has no deliveries, and %s %s there.",
			neglected.Index, topic, english.GroupedCount(lag, "record"), english.OneOrMany(lag, "waits", "wait"))
		f.addEvidence("It is assigned to %s.", joinFirstFew(b.assignedMemberNames(neglected)))
		f.Partition = &neglected.Index
		f.span.From = neglected.LastDelivery
		return found(f)
	case b.measuredFor == 0:
		return checkInconclusive("This needs a second look at the brokers, some seconds later."), nil
	case b.finishRate == 0 && b.measuredFor < sharelag.Ages[ledger.Age30s]:
		return checkInconclusive("Nothing was finished within %s. Large batches look like that, too. Give the newest logs of all members, or run ackproxy live.",
			FormatDuration(b.measuredFor)), nil
	case grows && overdue:
		return found(b.newTooSlowFinding("More arrives in %s than is finished: %s against %s.", rate))
	case b.finishRate > rateMargin*b.arrivalRate && b.measuredFor < b.holdP90:
		return checkInconclusive(
				"A batch has ended lately, but batches take longer than the brokers were watched. Look again in a minute."),
			nil
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		left := time.Duration(float64(b.lag) / (b.finishRate - b.arrivalRate) * float64(time.Second))
		// A pause of the producers, or an old broker snapshot, is no ground for a long forecast.
		grewLately := float64(b.arrivedWithin[ledger.Age1m]) > b.finishRate*sharelag.Ages[ledger.Age1m].Seconds()
		if micros.FromDuration(left) > 10*micros.Minute &&
			(grewLately || v.End.Sub(micros.FromTime(v.Brokers.At)) > ledger.MinTroubleDuration) {
			return checkInconclusive("It has not drained for long enough to tell. Look again in a minute."), nil
		}
		return checkPassed("It drains in about %s: %s arrive, and %s are finished.",
			FormatDuration(left.Round(time.Second)), formatRate(b.arrivalRate), formatRate(b.finishRate)), nil
	case b.olderThan[ledger.Age1m] > 0 && isMoving:
		return found(b.newTooSlowFinding("The backlog of %s does not drain: %s arrive, and %s are finished.",
			b.arrivalRate))
	case b.finishRate == 0 || b.stalled:
		return checkInconclusive("Nothing was finished lately. Long jobs look like that, too. Look again in a minute."),
			nil
	}

	return checkInconclusive("It does not drain yet: %s arrive, and %s are finished. Look again in a minute.",
		formatRate(b.arrivalRate), formatRate(b.finishRate)), nil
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
	f := b.newBehindFinding(CauseTooSlow, format, displayName(b.topic.Title()), formatRate(arrivalRate),
		formatRate(b.finishRate))
	hot, window := b.hottest, b.group.Config.Number(sharelag.Window)
	_, held := hot.Unsettled()
	switch share := float64(*hot.Broker.Lag) / float64(b.lag); {
	case b.stalled:
		return b.newBehindFinding(CauseNotFetching, "Nothing is finished in %s at present, and %s arrive.",
			displayName(b.topic.Title()), formatRate(arrivalRate))
	case window > 0 && float64(held) >= almostAllShare*float64(window):
		f.addEvidence("Members hold %s of partition %d, and %s is %d.",
			english.GroupedCount(held, "record"), hot.Index, sharelag.Window, window)
		return f.withCause(CauseWindowFull, b.lag)
	case b.hasSeveralPartitions && share >= almostAllShare:
		f.Partition = &hot.Index
		f.addEvidence("Partition %d has %s of the lag, and %s of the last minute's records. It is assigned to %s.",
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
			holders = append(holders, cmp.Or(b.memberTitles[m.ID], displayName(m.ClientID)))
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
	f := b.newBehindFinding(CauseOpenTransaction, "An open transaction holds back partition %d of %s at offset %d.",
		account.Index, displayName(b.topic.Title()), offset)
	f.Partition = &account.Index
	f.Offset = &offset
	f.Evidence = append(f.Evidence,
		fmt.Sprintf("It began more than %s ago. A group that reads committed records gets none of the %s from there on.",
			FormatDuration(sharelag.Ages[ledger.Age1m]),
			english.GroupedCount(account.Broker.Log.Uncommitted, "offset")))

	f.Advice = "Kafka's kafka-transactions.sh describes the producers of a partition."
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
				english.GroupDigits(b.lag), english.GroupedCount(older, "record")+
					english.OneOrMany(older, " is", " are"), FormatDuration(sharelag.Ages[age])))
			break
		}
	}

	if b.group.Described {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The group is %s, and has %s with a partition of the topic.",
			displayName(b.group.State), english.GroupedCount(int64(b.assignedMembers), "member")))
	}
	return f
}

func formatRate(records float64) string {
	if records > 0 && records < 10 {
		return fmt.Sprintf("%.2g per second", records)
	}
	return english.GroupDigits(int64(records+0.5)) + " per second"
}
