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
	topic  *ledger.Topic
	group  *sharelag.Group
	titles map[string]string // display names of the members in the log, by member id

	lag, held int64
	oldest    time.Duration   // age of the oldest unsettled record, whether it is held or not
	longHold  time.Duration   // 90th percentile of the hold times
	older     []int64         // indexed like sharelag.Ages; without records that the log shows as held
	arrived   []int64         // indexed like sharelag.Ages
	heldBack  *ledger.Account // the partition with most records behind an open transaction, if those are not new
	hottest   *ledger.Account // the partition with the largest lag
	unstarted int             // partitions that have records, and have had no acknowledgement

	subscribed, assigned int
	partitions           int
	several              bool
	now                  micros.Time // the log is complete up to this time, if isFullyLogged
	logged               bool        // the log has the work of the whole group, up to now

	arrivalRate, finishRate float64       // records a second, lately
	measuredFor             time.Duration // how far back the rates go at most; 0 if they are unknown
	rose                    bool          // between the two broker snapshots
	repeats                 bool          // records were redelivered without a Release
	stalled                 bool          // the lag does not move, although a batch would usually have ended
}

// checkBacklog returns the result of the KeepsUp check for a topic, or the findings that fail it.
func behind(v *ledger.View, t *ledger.Topic, row *Topic) (answer, result) {
	g := v.BrokerGroup(t)
	if g == nil {
		return notChecked("%s", cmp.Or(v.NotAsked, "This needs the brokers: add --upstream HOST:PORT.")), result{}
	}
	w := v.WorkOn(t)
	b := &backlog{topic: t, group: g, held: row.Held, several: len(v.Accounts[t]) > 1}
	b.oldest = time.Duration(row.OldestWaitingMs) * time.Millisecond
	b.longHold = time.Duration(row.Hold.P90Ms) * time.Millisecond
	b.titles = map[string]string{}
	for _, s := range w.Series {
		b.titles[s.Member.ID] = titleOf(v, s.Member.Client.ClientKey)
	}
	for _, m := range g.Members {
		if slices.Contains(m.Subscribed, t.Name) {
			b.subscribed++
		}
		if len(m.Assigned[t.Name]) > 0 {
			b.assigned++
		}
	}
	if b.subscribed > 0 && b.assigned == 0 && v.Brokers.NoStateTopic != "" {
		f := b.finding(CauseNoAssignment, "%s of %s %s connected, and %s no partition.", english.GroupedCount(int64(b.subscribed), "member"), name(t.Title()), english.OneOrMany(int64(b.subscribed), "is", "are"), english.OneOrMany(int64(b.subscribed), "gets", "get"))
		f.Evidence = []string{"The topic " + v.Brokers.NoStateTopic + "."}
		f.Advice = "Add brokers, or set share.coordinator.state.topic.replication.factor and share.coordinator.state.topic.min.isr to at most their number."
		return answer{}, found(f)
	}
	if v.Deleted[t] {
		return notChecked("The topic was deleted."), result{}
	}
	if problem := addLag(v, b); problem != "" {
		return notChecked("%s", problem), result{}
	}
	row.PartitionsWithoutLag = b.unstarted
	b.repeats = row.Repeated > 0
	b.now = v.LogCompleteUntil(t)
	whole := !v.OneProxy || g.Described && strangers(v, t, g) == nil
	hasAllDeliveries := row.Delivered+row.Held > 0 && row.Balance.Unseen == 0
	b.logged = hasAllDeliveries && whole && b.now >= v.QueriedAt
	addRates(v, b, w, row)
	row.LagTrend = b.trend()
	a, findings := judgeBacklog(v, b)
	a, findings = b.withoutLimited(v, a, findings)
	// In the web UI, the log is newer than the broker snapshot. It shows the old backlog as settled, but not what has arrived since.
	oldBacklogGrew := b.rose && b.lag-b.held-b.arrived[ledger.Age10s] >= enoughRecords
	if a.Answer == OK && v.Options.Window > 0 && oldBacklogGrew {
		a = notChecked("It has grown lately. Look again in a minute.")
	}
	if a.Answer == OK && v.Brokers.Replication[t.Name].InDoubt {
		a = notChecked("A partition has only one replica in sync. Grant DescribeConfigs on the topic, to see whether records get through.")
	}
	if a.Answer == OK && b.unstarted > 0 {
		a = notChecked("The brokers know the lag of %s only after a first acknowledgement there.", english.GroupedCount(int64(b.unstarted), "partition"))
	}
	if a.Answer == OK && b.contradictsLog(v, row) {
		a = notChecked("The brokers count older records that the log shows as settled. If the group's offsets were reset, that takes effect only when its members restart.")
	}
	return a, found(findings...)
}

// contradictsLog reports whether the lag has old records although the log has settled all, and has long been quiet. Transaction
// markers can look like that, too.
func (b *backlog) contradictsLog(v *ledger.View, row *Topic) bool {
	long := sharelag.Ages[ledger.Age30s]
	settled := b.older[ledger.Age10s] == 0 && b.held == 0 && row.Balance.NoRecord == 0
	lagHasOldRecords := b.lag-b.arrived[ledger.Age30s] > int64(b.partitions)
	return settled && b.logged && lagHasOldRecords && b.now.Sub(b.lastDelivery(v)) > micros.FromDuration(long)
}

// addLag adds up the partitions, or says why that is not possible.
func addLag(v *ledger.View, b *backlog) (problem string) {
	b.older = make([]int64, len(sharelag.Ages))
	b.arrived = make([]int64, len(sharelag.Ages))
	for _, c := range v.Accounts[b.topic] {
		p := c.Broker
		switch {
		case (p == nil || p.Start < 0) && b.group.Problem != "":
			return "The brokers did not return the lag: " + visible(b.group.Problem) + "."
		case p == nil:
			return "The brokers do not list the topic in this group. Unless it was deleted, check --upstream, and that the user has Describe on the topic."
		case p.Start >= 0 && p.Lag == nil:
			return "The brokers did not return the lag. That needs Kafka 4.2."
		case p.Log == nil || p.Log.Arrived == nil:
			return fmt.Sprintf("The leader of partition %d did not return its offsets.", c.Index)
		case p.Start < 0:
			records := p.Log.End - p.Log.Start
			recordsWait := records > p.Log.Arrived[ledger.Age10s] || records > 0 && b.assigned == 0
			if c.Lowest > 0 || recordsWait {
				b.unstarted++
			}
			continue
		}
		b.partitions++
		b.lag += *p.Lag
		if b.hottest == nil || *p.Lag > *b.hottest.Broker.Lag {
			b.hottest = c
		}
		waiting := c.Waiting()
		uncommitted := b.uncommitted(c)
		for age, arrived := range p.Log.Arrived {
			b.arrived[age] += arrived
			b.older[age] += max(waiting-max(arrived, uncommitted), 0)
		}
		if uncommitted > p.Log.Arrived[ledger.Age10s] && (b.heldBack == nil || uncommitted > b.uncommitted(b.heldBack)) {
			b.heldBack = c
		}
	}
	switch {
	case b.partitions > 0:
		return ""
	case b.group.Problem != "":
		return "The brokers did not return the lag: " + visible(b.group.Problem) + "."
	case b.subscribed > 0 && b.assigned == 0:
		return "The members have no partition of the topic yet. Does it exist? Look again in a minute."
	}
	return "The brokers know the lag only after the group's first acknowledgement."
}

// uncommitted counts the offsets that the group's members cannot get because a producer's transaction is open.
func (b *backlog) uncommitted(c *ledger.Account) int64 {
	p := c.Broker
	wentOn := max(c.DeliveredEnd(), p.Passed()) > p.Log.End-p.Log.Uncommitted
	if wentOn || b.assigned == 0 || b.group.Config[sharelag.IsolationLevel] == "read_uncommitted" {
		return 0
	}
	return p.Log.Uncommitted
}

// addRates measures how fast records arrive and are finished.
func addRates(v *ledger.View, b *backlog, w *ledger.Work, row *Topic) {
	b.arrivalRate = b.arrivalRateAt(ledger.Age10s)
	survey := v.Brokers.Of(b.topic.Group.Name)
	if earlier := survey.Earlier; earlier != nil {
		var arrived, finished int64
		for _, c := range v.Accounts[b.topic] {
			now, then := c.Broker, earlier.Partition(b.topic.Group.Name, b.topic.ID, c.Index)
			if now.Lag != nil && then != nil && then.Lag != nil && then.Log != nil {
				arrived += now.Log.End - then.Log.End
				finished += now.Log.End - then.Log.End - (*now.Lag + now.Deleted - *then.Lag - then.Deleted)
			}
		}
		if seconds := survey.At.Sub(earlier.At).Seconds(); seconds >= 1 {
			b.arrivalRate = max(b.arrivalRate, float64(arrived)/seconds) // timestamps may be backdated
			b.finishRate = float64(max(finished, 0)) / seconds
			b.measuredFor = survey.At.Sub(earlier.At)
			b.rose = arrived > finished
			b.stalled = finished <= 0 && micros.FromTime(survey.At).Sub(b.lastDelivery(v)) > usualFactor*micros.FromMillis(row.Hold.P90Ms)
		}
	}
	if !b.logged {
		return
	}
	// The brokers report the lag and the end at different instants, so they can show progress where there is none.
	quietFor := b.now.Sub(b.lastDelivery(v))
	latest := w.SumOverlapping(b.now.Add(-micros.FromDuration(sharelag.Ages[ledger.Age10s])), b.now.Add(1))
	if latest.Batches == 0 && quietFor > max(usualFactor*micros.FromMillis(row.Hold.P90Ms), micros.FromDuration(sharelag.Ages[ledger.Age10s])) {
		b.stalled = true
	}
	// The log covers a longer time, which evens out large batches. The shortest time with a few of them is the latest rate.
	b.measuredFor = slices.Max(sharelag.Ages)
	for _, age := range sharelag.Ages {
		from := max(b.now.Add(-micros.FromDuration(age)), v.Begin, min(unlimitedSince(v, b.topic.Group.Name), b.now.Add(-ledger.MinTroubleDuration)))
		from = from.Truncate(w.Width)
		recent := w.SumStartingIn(from, b.now)
		b.finishRate = float64(recent.Accepted+recent.Rejected+recent.LastReleased) * float64(micros.Second) / float64(max(b.now.Sub(from), 1))
		// One acknowledgement can stand for all the work of a long hold.
		if recent.Batches >= 4*int64(max(b.assigned, 1)) && age >= 2*b.longHold {
			break
		}
	}
}

// arrivalRateAt returns the records a second that arrived between an age and the one before it.
func (b *backlog) arrivalRateAt(age int) float64 {
	records := b.arrived[age]
	length := sharelag.Ages[age]
	if age > 0 {
		records -= b.arrived[age-1]
		length -= sharelag.Ages[age-1]
	}
	return float64(records) / length.Seconds()
}

// trend compares the latest rates. A batch that takes longer than they were measured for says nothing.
func (b *backlog) trend() Trend {
	switch {
	case b.lag == 0, b.measuredFor == 0, b.measuredFor < b.longHold:
		return NotKnown
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		return Falls
	case b.arrivalRate > rateMargin*b.finishRate, b.arrivalRate > 0 && b.stalled:
		return Grows
	}
	return Stays
}

// grows reports whether more arrives than is finished, and not only in one burst. If so, it returns that rate.
func (b *backlog) grows() (rate float64, grows bool) {
	exceeds := func(rate float64) bool { return rate > rateMargin*b.finishRate }
	if exceeds(b.arrivalRate) && exceeds(b.arrivalRateAt(ledger.Age30s)) {
		return b.arrivalRate, true
	}
	intervals := 0
	for age := range sharelag.Ages {
		if exceeds(b.arrivalRateAt(age)) {
			intervals++
		}
		rate = float64(b.arrived[age]) / sharelag.Ages[age].Seconds()
		if intervals >= 3 && exceeds(rate) && b.older[ledger.Age30s] > 0 {
			return rate, true
		}
	}
	return 0, false
}

// classifyBacklog decides whether the backlog drains. It returns either a check result or a finding.
func judgeBacklog(v *ledger.View, b *backlog) (answer, []Finding) {
	found := func(f Finding) (answer, []Finding) { return answer{}, []Finding{f} }
	topic := name(b.topic.Title())
	noMembers := b.group.Described && b.assigned == 0
	// Without the log, the lag includes held records, and a job may take a while.
	overdue := b.older[ledger.Age1m] > 0 || b.logged && b.older[ledger.Age10s] > 0
	// Each member may hold a long job, and a marker that ends a partition can stay unsettled for good.
	mayBeHeld := !b.logged && !noMembers && b.older[ledger.Age10s] <= int64(b.partitions+b.assigned)
	idle := b.logged && b.held == 0 && b.now.Sub(b.lastDelivery(v)) > micros.FromDuration(sharelag.Ages[ledger.Age30s])
	rate, grows := b.grows()
	neglected := neglectedPartition(v, b)
	allOldRecordsHeld := b.older[ledger.Age10s] == 0 && b.held > 0 && b.oldest > sharelag.Ages[ledger.Age10s]
	isMoving := b.arrivalRate > 0 || b.finishRate > 0 && !b.stalled

	switch {
	case b.heldBack != nil && b.uncommitted(b.heldBack) > b.heldBack.Broker.Log.Arrived[ledger.Age1m]:
		return found(b.transactionFinding())
	case b.heldBack != nil && b.older[ledger.Age10s] == 0:
		return notChecked("Records wait for a producer's transaction, which is still open. Look again in a minute."), nil
	case b.older[ledger.Age10s] == 0 && noMembers && b.lag > 0, b.older[ledger.Age30s] == 0 && b.older[ledger.Age10s] > 0 && noMembers:
		return notChecked("The group has no member, and the records are new. Look again in a minute."), nil
	case allOldRecordsHeld && grows:
		return notChecked("Members hold the older records, and more has arrived lately than was finished. Look again in a minute."), nil
	case allOldRecordsHeld && b.repeats && b.finishRate == 0:
		return notChecked("Members hold records that have come again, and nothing was finished lately."), nil
	case allOldRecordsHeld:
		return ok("Members hold %s of them. None of the others is older than 10 s.", english.GroupDigits(b.held)), nil
	case b.older[ledger.Age10s] == 0:
		return ok("None of the waiting records is older than 10 s."), nil
	case mayBeHeld:
		return notChecked("That may be transaction markers, or jobs that are held. Give the newest logs of all members."), nil
	case noMembers, idle && b.older[ledger.Age30s] > 0:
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
		f := b.finding(cause, text, topic, english.GroupedCount(b.lag, "record"), english.OneOrMany(b.lag, "waits", "wait"))
		f.span.From = b.lastDelivery(v)
		return found(f)
	case neglected != nil:
		lag := *neglected.Broker.Lag
		f := b.finding(CauseNotFetching, "Partition %d of %s has no deliveries, and %s %s there.", neglected.Index, topic, english.GroupedCount(lag, "record"), english.OneOrMany(lag, "waits", "wait"))
		f.addEvidence("It is assigned to %s.", few(b.holdersOf(neglected)))
		f.Partition = &neglected.Index
		f.span.From = neglected.LastDelivery
		return found(f)
	case b.measuredFor == 0:
		return notChecked("This needs a second look at the brokers, some seconds later."), nil
	case b.finishRate == 0 && b.measuredFor < sharelag.Ages[ledger.Age30s]:
		return notChecked("Nothing was finished within %s. Large batches look like that, too. Give the newest logs of all members, or run ackproxy live.", Duration(b.measuredFor)), nil
	case grows && overdue:
		return found(b.rateFinding("More arrives in %s than is finished: %s against %s.", rate))
	case b.finishRate > rateMargin*b.arrivalRate && b.measuredFor < b.longHold:
		return notChecked("A batch has ended lately, but batches take longer than the brokers were watched. Look again in a minute."), nil
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		left := time.Duration(float64(b.lag) / (b.finishRate - b.arrivalRate) * float64(time.Second))
		// A pause of the producers, or an old broker snapshot, is no ground for a long forecast.
		grewLately := float64(b.arrived[ledger.Age1m]) > b.finishRate*sharelag.Ages[ledger.Age1m].Seconds()
		if micros.FromDuration(left) > 10*micros.Minute && (grewLately || v.End.Sub(micros.FromTime(v.Brokers.At)) > ledger.MinTroubleDuration) {
			return notChecked("It has not drained for long enough to tell. Look again in a minute."), nil
		}
		return ok("It drains in about %s: %s arrive, and %s are finished.", Duration(left.Round(time.Second)), perSecond(b.arrivalRate), perSecond(b.finishRate)), nil
	case b.older[ledger.Age1m] > 0 && isMoving:
		return found(b.rateFinding("The backlog of %s does not drain: %s arrive, and %s are finished.", b.arrivalRate))
	case b.finishRate == 0 || b.stalled:
		return notChecked("Nothing was finished lately. Long jobs look like that, too. Look again in a minute."), nil
	}
	return notChecked("It does not drain yet: %s arrive, and %s are finished. Look again in a minute.", perSecond(b.arrivalRate), perSecond(b.finishRate)), nil
}

// neglectedPartition returns a partition in which old records wait, although none is held or was delivered lately. The
// rates of the whole topic would hide it.
func neglectedPartition(v *ledger.View, b *backlog) *ledger.Account {
	pauses := v.PausesOf(b.topic)
	for _, c := range v.Accounts[b.topic] {
		p := c.Broker
		age := ledger.Age1m
		if slices.ContainsFunc(pauses, func(p ledger.Pause) bool { return p.Partition == c.Partition && p.Ongoing }) { // it usually flows
			age = ledger.Age30s
		}
		isServed := c.Balance.InFlight > 0 || b.now.Sub(max(c.LastDelivery, v.Begin)) < micros.FromDuration(sharelag.Ages[age])
		if !b.logged || p.Lag == nil || isServed {
			continue
		}
		if c.Waiting()-max(p.Log.Arrived[age], b.uncommitted(c)) > 1 && !b.limitsExplain(v, &c.Index) { // one may be a marker
			return c
		}
	}
	return nil
}

func (b *backlog) lastDelivery(v *ledger.View) (at micros.Time) {
	for _, c := range v.Accounts[b.topic] {
		at = max(at, c.LastDelivery)
	}
	return at
}

func (b *backlog) rateFinding(format string, arrivalRate float64) Finding {
	f := b.finding(CauseTooSlow, format, name(b.topic.Title()), perSecond(arrivalRate), perSecond(b.finishRate))
	hot, window := b.hottest, b.group.Config.Number(sharelag.Window)
	_, held := hot.Unsettled()
	switch share := float64(*hot.Broker.Lag) / float64(b.lag); {
	case b.stalled:
		return b.finding(CauseNotFetching, "Nothing is finished in %s at present, and %s arrive.", name(b.topic.Title()), perSecond(arrivalRate))
	case window > 0 && float64(held) >= almostAll*float64(window):
		f.addEvidence("Members hold %s of partition %d, and %s is %d.", english.GroupedCount(held, "record"), hot.Index, sharelag.Window, window)
		return f.withCause(CauseWindowFull, b.lag)
	case b.several && share >= almostAll:
		f.Partition = &hot.Index
		f.addEvidence("Partition %d has %s of the lag, and %s of the last minute's records. It is assigned to %s.",
			hot.Index, percent(share), percent(float64(hot.Broker.Log.Arrived[ledger.Age1m])/float64(max(b.arrived[ledger.Age1m], 1))), few(b.holdersOf(hot)))
		return f.withCause(CauseHotPartition, b.lag)
	}
	return f
}

// holdersOf names the members to which a partition is assigned.
func (b *backlog) holdersOf(c *ledger.Account) (holders []string) {
	for _, m := range b.group.Members {
		if slices.Contains(m.Assigned[b.topic.Name], c.Index) {
			holders = append(holders, cmp.Or(b.titles[m.ID], name(m.ClientID)))
		}
	}
	if holders == nil {
		return []string{"nobody"}
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}

func (b *backlog) transactionFinding() Finding {
	c := b.heldBack
	offset := c.Broker.Log.End - c.Broker.Log.Uncommitted
	f := b.finding(CauseOpenTransaction, "An open transaction holds back partition %d of %s at offset %d.", c.Index, name(b.topic.Title()), offset)
	f.Partition = &c.Index
	f.Offset = &offset
	f.Evidence = append(f.Evidence, fmt.Sprintf("It began more than %s ago. A group that reads committed records gets none of the %s from there on.",
		Duration(sharelag.Ages[ledger.Age1m]), english.GroupedCount(c.Broker.Log.Uncommitted, "offset")))
	f.Advice = "Kafka's kafka-transactions.sh describes the producers of a partition."
	return f
}

func (b *backlog) finding(cause ledger.Cause, format string, args ...any) Finding {
	f := Finding{Kind: Behind, Group: b.topic.Group.Name, Topic: b.topic.Title(), Basis: Seen, Records: b.lag, Text: fmt.Sprintf(format, args...)}
	f.Causes = map[ledger.Cause]int64{cause: b.lag}
	f.span.Ongoing = true
	for age, older := range slices.Backward(b.older) {
		if older > 0 {
			f.Evidence = append(f.Evidence, fmt.Sprintf("The lag is %s. At least %s older than %s.",
				english.GroupDigits(b.lag), english.GroupedCount(older, "record")+english.OneOrMany(older, " is", " are"), Duration(sharelag.Ages[age])))
			break
		}
	}
	if b.group.Described {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The group is %s, and has %s with a partition of the topic.", name(b.group.State), english.GroupedCount(int64(b.assigned), "member")))
	}
	return f
}

func perSecond(records float64) string {
	if records > 0 && records < 10 {
		return fmt.Sprintf("%.2g per second", records)
	}
	return english.GroupDigits(int64(records+0.5)) + " per second"
}
