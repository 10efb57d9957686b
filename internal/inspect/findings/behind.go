package findings

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// This file answers whether the backlog of a topic drains. A large lag alone says nothing: a nightly batch has one, too.

// Indexes of sharelag.Ages.
const (
	age10s = iota
	age30s
	age1m
)

// rateMargin is the factor by which one rate must exceed another to count as higher.
const rateMargin = 1.1

// evenMargin is the factor by which a partition may exceed its even share of the records, without being hot.
const evenMargin = 1.25

// backlog is what the brokers and the log say about the records that wait in a topic.
type backlog struct {
	topic  *topic
	group  *sharelag.Group
	titles map[string]string // of the members in the log, by id

	lag, held int64
	older     []int64  // by age: records that have waited for longer, without those that the log shows as held
	arrived   []int64  // by age
	heldBack  *account // the partition with most records behind an open transaction, if those are not new
	hottest   *account // the partition with the largest lag
	unstarted int      // partitions that have records, and have had no acknowledgement

	subscribed, assigned int   // members
	gone                 int64 // of those assigned, by the log
	partitions           int   // with a lag
	several              bool  // the topic has more than one
	now                  int64 // up to which the log goes, if logged
	logged               bool  // the log has the work of the whole group, up to now

	arrivalRate, finishRate float64       // records a second, lately
	measuredFor             time.Duration // how far back the rates go at most; 0 if they are unknown
	rose                    bool          // the lag, between the two surveys
	stalled                 bool          // the lag does not move, although a batch would usually have ended
}

// behind is the rule for a topic whose group the brokers were asked about. It leaves its answer in v.keepsUp.
func (v *view) behind(t *topic) []Finding {
	w := t.work()
	w.series = v.series[t]
	a, found := v.judgeTopic(t, v.rows[t], w)
	if a.Answer == OK && v.Brokers.Replication[t.name].InDoubt {
		a = notChecked("A partition has only one replica in sync. Grant DescribeConfigs on the topic, to see whether records get through.")
	}
	v.keepsUp[t] = a
	if down := v.brokersDown(t); down != nil && found != nil && !found[0].independent {
		found[0].Evidence = append(found[0].Evidence, down...)
		found[0].Advice = "If the broker has only just failed, wait: clients can need two minutes to leave it. If it lasts: " + found[0].Advice
	}
	return found
}

func (v *view) judgeTopic(t *topic, row *Topic, w *work) (answer, []Finding) {
	g := v.groupOf(t)
	b := &backlog{topic: t, group: g, held: row.Held, several: len(v.accounts[t]) > 1}
	b.titles = map[string]string{}
	gone := map[string]bool{}
	for _, s := range w.series {
		gone[s.member.id] = v.isGone(s.member)
		b.titles[s.member.id] = s.member.client.title()
	}
	for _, m := range g.Members {
		if slices.Contains(m.Subscribed, t.name) {
			b.subscribed++
		}
		if len(m.Assigned[t.name]) > 0 {
			b.assigned++
			if gone[m.ID] {
				b.gone++
			}
		}
	}
	if b.subscribed > 0 && b.assigned == 0 && v.Brokers.NoStateTopic != "" {
		f := b.finding(CauseNoAssignment, "%s of %s %s connected, and %s no partition.", count(int64(b.subscribed), "member"), name(t.title()), verb(int64(b.subscribed), "is", "are"), verb(int64(b.subscribed), "gets", "get"))
		f.Evidence = []string{"The topic " + v.Brokers.NoStateTopic + "."}
		f.Advice = "Add brokers, or set share.coordinator.state.topic.replication.factor and share.coordinator.state.topic.min.isr to at most their number."
		return answer{}, []Finding{f}
	}
	if v.deleted[t] {
		return notChecked("The topic was deleted."), nil
	}
	if problem := v.addLag(b); problem != "" {
		return notChecked("%s", problem), nil
	}
	b.now = v.presentOf(t)
	whole := !v.OneProxy || g.Described && v.strangers(t, g) == nil
	b.logged = row.Delivered+row.Held > 0 && whole && row.Balance.Unseen == 0 && b.now >= v.asked
	v.addRates(b, w, row)
	a, found := v.judgeBacklog(b, w)
	// A page's log runs ahead of its survey. It shows the old backlog as settled, and not what has arrived since.
	if a.Answer == OK && v.options.Window > 0 && b.rose && b.lag-b.held-b.arrived[age10s] >= enoughRecords {
		a = notChecked("It has grown lately. Look again in a minute.")
	}
	if p := v.pauseWithArrivals(t); a.Answer == OK && p != nil && row.Balance.Unseen == 0 {
		a = notChecked("Partition %d has got records, and the log has had no delivery from it for %s. Look again, with the newest logs of all members.", p.partition.index, duration(p.length()))
	}
	if a.Answer == OK && b.unstarted > 0 {
		a = notChecked("The brokers know the lag of %s only after a first acknowledgement there.", count(int64(b.unstarted), "partition"))
	}
	return a, found
}

// pauseWithArrivals returns a pause at the end of the log in which records have arrived, or nil. The lag does not show a
// stall that has ended since the log was read.
func (v *view) pauseWithArrivals(t *topic) *pause {
	for _, c := range v.accounts[t] {
		p := v.presentPauseOf(c.partition)
		if p == nil || v.OneProxy || v.asked-v.now > lasting {
			continue
		}
		if log := c.broker.Log; log.End-log.Arrived[age10s]-c.highest > enoughRecords {
			return p
		}
	}
	return nil
}

// addLag adds up the partitions, or says why that is not possible.
func (v *view) addLag(b *backlog) (problem string) {
	b.older = make([]int64, len(sharelag.Ages))
	b.arrived = make([]int64, len(sharelag.Ages))
	for _, c := range v.accounts[b.topic] {
		p := c.broker
		switch {
		case (p == nil || p.Start < 0) && b.group.Problem != "":
			return "The brokers did not tell the lag: " + visible(b.group.Problem) + "."
		case p == nil:
			return "The brokers do not list the topic in this group. Unless it was deleted, check --upstream, and that the user has Describe on the topic."
		case p.Start >= 0 && p.Lag == nil:
			return "The brokers did not tell the lag. That needs Kafka 4.2."
		case p.Log == nil || p.Log.Arrived == nil:
			return fmt.Sprintf("The leader of partition %d did not tell its offsets.", c.index)
		case p.Start < 0:
			if records := p.Log.End - p.Log.Start; c.lowest > 0 || records > p.Log.Arrived[age10s] || records > 0 && b.assigned == 0 {
				b.unstarted++
			}
			continue
		}
		b.partitions++
		b.lag += *p.Lag
		if b.hottest == nil || *p.Lag > *b.hottest.broker.Lag {
			b.hottest = c
		}
		waiting, uncommitted := c.waiting(), b.uncommitted(c)
		for age, arrived := range p.Log.Arrived {
			b.arrived[age] += arrived
			b.older[age] += max(waiting-max(arrived, uncommitted), 0)
		}
		if uncommitted > p.Log.Arrived[age10s] && (b.heldBack == nil || uncommitted > b.uncommitted(b.heldBack)) {
			b.heldBack = c
		}
	}
	switch {
	case b.partitions > 0:
		return ""
	case b.group.Problem != "":
		return "The brokers did not tell the lag: " + visible(b.group.Problem) + "."
	case b.subscribed > 0 && b.assigned == 0:
		return "The members have no partition of the topic yet. Does it exist? Look again in a minute."
	}
	return "The brokers know the lag only after the group's first acknowledgement."
}

// waiting counts the offsets of the lag that the log shows neither as settled nor as held. The broker's
// lag can still have some of those, such as markers that a client never acknowledges.
func (c *account) waiting() int64 {
	waiting, _ := c.unsettled()
	return min(waiting, *c.broker.Lag)
}

// uncommitted counts the offsets that the group's members cannot get because a producer's transaction is open.
func (b *backlog) uncommitted(c *account) int64 {
	p := c.broker
	wentOn := max(c.top(), p.Passed()) > p.Log.End-p.Log.Uncommitted
	if wentOn || b.assigned == 0 || b.group.Config[sharelag.IsolationLevel] == "read_uncommitted" {
		return 0
	}
	return p.Log.Uncommitted
}

// addRates measures how fast records arrive and are finished.
func (v *view) addRates(b *backlog, w *work, row *Topic) {
	b.arrivalRate = b.arrivalRateAt(age10s)
	if earlier := v.Brokers.Earlier; earlier != nil {
		var arrived, finished int64
		for _, c := range v.accounts[b.topic] {
			now, then := c.broker, earlier.Partition(b.topic.group.name, b.topic.id, c.index)
			if now.Lag != nil && then != nil && then.Lag != nil && then.Log != nil {
				arrived += now.Log.End - then.Log.End
				finished += now.Log.End - then.Log.End - (*now.Lag + now.Deleted - *then.Lag - then.Deleted)
			}
		}
		if seconds := v.Brokers.At.Sub(earlier.At).Seconds(); seconds >= 1 {
			b.arrivalRate = max(b.arrivalRate, float64(arrived)/seconds) // timestamps may be backdated
			b.finishRate = float64(max(finished, 0)) / seconds
			b.measuredFor = v.Brokers.At.Sub(earlier.At)
			b.rose = arrived > finished
			b.stalled = finished <= 0 && v.Brokers.At.UnixMicro()-b.lastDelivery(v) > usualFactor*int64(row.Hold.P90Ms*1000)
		}
	}
	if !b.logged {
		return
	}
	// The brokers tell the lag and the end at different instants, so they can show progress where there is none.
	quietFor := b.now - b.lastDelivery(v)
	latest := w.between(b.now-sharelag.Ages[age10s].Microseconds(), b.now+1)
	if latest.batches == 0 && quietFor > max(usualFactor*int64(row.Hold.P90Ms*1000), sharelag.Ages[age10s].Microseconds()) {
		b.stalled = true
	}
	// The log covers a longer time, which evens out large batches. The shortest time with a few of them is the latest rate.
	b.measuredFor = slices.Max(sharelag.Ages)
	for _, age := range sharelag.Ages {
		from := max(b.now-age.Microseconds(), v.begin)
		from -= from % w.width
		recent := w.since(from, b.now)
		b.finishRate = float64(recent.Accepted+recent.Rejected+recent.lastReleased) * 1e6 / float64(max(b.now-from, 1))
		if recent.batches >= 4*int64(max(b.assigned, 1)) {
			break
		}
	}
}

// arrivalRateAt returns the records a second that arrived between an age and the one before it.
func (b *backlog) arrivalRateAt(age int) float64 {
	records, length := b.arrived[age], sharelag.Ages[age]
	if age > 0 {
		records -= b.arrived[age-1]
		length -= sharelag.Ages[age-1]
	}
	return float64(records) / length.Seconds()
}

// grows reports whether more arrives than is finished, and not only in one burst. If so, it returns that rate.
func (b *backlog) grows() (rate float64, grows bool) {
	exceeds := func(rate float64) bool { return rate > rateMargin*b.finishRate }
	if exceeds(b.arrivalRate) && exceeds(b.arrivalRateAt(age30s)) {
		return b.arrivalRate, true
	}
	intervals := 0
	for age := range sharelag.Ages {
		if exceeds(b.arrivalRateAt(age)) {
			intervals++
		}
		rate = float64(b.arrived[age]) / sharelag.Ages[age].Seconds()
		if intervals >= 3 && exceeds(rate) && b.older[age30s] > 0 {
			return rate, true
		}
	}
	return 0, false
}

// judgeBacklog is the rule.
func (v *view) judgeBacklog(b *backlog, w *work) (answer, []Finding) {
	found := func(f Finding) (answer, []Finding) { return answer{}, []Finding{f} }
	topic := name(b.topic.title())
	noMembers := b.group.Described && b.assigned == 0
	// Without the log, the lag includes held records, and a job may take a while.
	overdue := b.older[age1m] > 0 || b.logged && b.older[age10s] > 0
	// Each member may hold a long job, and a marker that ends a partition can stay unsettled for good.
	mayBeHeld := !b.logged && !noMembers && b.older[age10s] <= int64(b.partitions+b.assigned)
	idle := b.logged && b.held == 0 && b.now-b.lastDelivery(v) > sharelag.Ages[age30s].Microseconds()
	rate, grows := b.grows()
	crowded := v.crowdedWindow(b, w)
	neglected := v.neglectedPartition(b)

	switch {
	case b.heldBack != nil && b.uncommitted(b.heldBack) > b.heldBack.broker.Log.Arrived[age1m]:
		return found(b.transactionFinding())
	case b.heldBack != nil && b.older[age10s] == 0:
		return notChecked("Records wait for a producer's transaction, which is still open. Look again in a minute."), nil
	case b.older[age10s] == 0 && noMembers && b.lag > 0, b.older[age30s] == 0 && b.older[age10s] > 0 && noMembers:
		return notChecked("The group has no member, and the records are new. Look again in a minute."), nil
	case b.older[age10s] == 0:
		return ok("None of the waiting records is older than 10 s."), nil
	case mayBeHeld:
		return notChecked("That may be transaction markers, or jobs that are held. Give the newest logs of all members."), nil
	case noMembers, idle && b.older[age30s] > 0:
		cause := CauseNotFetching
		if noMembers {
			cause = CauseNoMembers
		}
		f := b.finding(cause, "Nobody fetches from %s, and %s %s.", topic, count(b.lag, "record"), verb(b.lag, "waits", "wait"))
		f.span.from = b.lastDelivery(v)
		f.Advice = "Start the consumers, unless they run on a schedule. If they run, check that their proxies do, and read their logs: they may fail to authenticate or to connect."
		if len(b.group.Members) > 0 && b.subscribed == 0 {
			f.Advice = "The group has members, and none subscribes to this topic. Check their settings."
		}
		if !noMembers {
			f.Evidence = append(f.Evidence, fmt.Sprintf("No member has received a record for %s.", duration(b.now-b.lastDelivery(v))))
			f.Advice = "The members are still in the group. They do not poll, or wait on a dead connection, which can take two minutes. If it lasts, take a thread dump, and restart them."
			if b.topic.total.sum().undecided > 0 {
				f.Advice = "A policy has failed for this group, and with respond or close ackproxy then pauses its deliveries. Read the proxy's log before you restart a member."
			}
		}
		if v.worksUnlogged(b.topic) && !v.offline() {
			f.Causes = map[Cause]int64{CauseProxySilent: b.lag}
			f.Advice = "The proxies of its members are silent: see log_incomplete. Look at them before you restart a member."
		}
		return found(f)
	case neglected != nil:
		lag := *neglected.broker.Lag
		f := b.finding(CauseNotFetching, "Nobody fetches from partition %d of %s, and %s %s there.", neglected.index, topic, count(lag, "record"), verb(lag, "waits", "wait"))
		if n := len(neglected.bursts); n > 0 {
			last := &neglected.bursts[n-1]
			f.Evidence = append(f.Evidence, fmt.Sprintf("Its last delivery went to %s, %s ago.", last.lastMember.client.title(), duration(b.now-last.to)))
		}
		f.Partition = &neglected.index
		f.span.from = neglected.lastDelivery
		f.Advice = "Look at the members to which the partition is assigned, at their proxies, and at its leader."
		return found(f)
	case b.measuredFor == 0:
		return notChecked("This needs a second look at the brokers, some seconds later."), nil
	case b.finishRate == 0 && b.measuredFor < sharelag.Ages[age30s]:
		return notChecked("Nothing was finished within %s. Large batches look like that, too. Give the newest logs of all members, or run ackproxy live.", Duration(b.measuredFor)), nil
	case crowded != nil && b.older[age30s] > 0:
		return found(*crowded)
	case grows && overdue:
		return found(b.rateFinding("More arrives in %s than is finished: %s against %s.", rate))
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		left := time.Duration(float64(b.lag) / (b.finishRate - b.arrivalRate) * float64(time.Second))
		// A pause of the producers, or an old answer of the brokers, is no ground for a long forecast.
		grewLately := float64(b.arrived[age1m]) > b.finishRate*sharelag.Ages[age1m].Seconds()
		if left.Microseconds() > 10*minute && (grewLately || v.now-v.Brokers.At.UnixMicro() > lasting) {
			return notChecked("It has not drained for long enough to tell. Look again in a minute."), nil
		}
		return ok("It drains in about %s: %s arrive, and %s are finished.", Duration(left.Round(time.Second)), perSecond(b.arrivalRate), perSecond(b.finishRate)), nil
	case b.older[age1m] > 0 && (b.arrivalRate > 0 || b.finishRate > 0 && !b.stalled):
		return found(b.rateFinding("The backlog of %s does not drain: %s arrive, and %s are finished.", b.arrivalRate))
	case b.finishRate == 0 || b.stalled:
		return notChecked("Nothing was finished lately. Long jobs look like that, too. Look again in a minute."), nil
	}
	return notChecked("It does not drain yet: %s arrive, and %s are finished. Look again in a minute.", perSecond(b.arrivalRate), perSecond(b.finishRate)), nil
}

// neglectedPartition returns a partition in which old records wait, although none is held or was delivered lately. The
// rates of the whole topic would hide it.
func (v *view) neglectedPartition(b *backlog) *account {
	for _, c := range v.accounts[b.topic] {
		p := c.broker
		age := age1m
		if v.presentPauseOf(c.partition) != nil { // it usually flows
			age = age30s
		}
		if !b.logged || p.Lag == nil || c.balance.InFlight > 0 || b.now-max(c.lastDelivery, v.begin) < sharelag.Ages[age].Microseconds() {
			continue
		}
		if c.waiting()-max(p.Log.Arrived[age], b.uncommitted(c)) > 1 { // one may be a marker
			return c
		}
	}
	return nil
}

func (b *backlog) lastDelivery(v *view) (at int64) {
	for _, c := range v.accounts[b.topic] {
		at = max(at, c.lastDelivery)
	}
	return at
}

// crowdedWindow returns a finding if the batches of a few members fill the broker's window, so that the others get none.
func (v *view) crowdedWindow(b *backlog, w *work) *Finding {
	window := b.group.Config.Number(sharelag.Window)
	recent := w.since(v.now-sharelag.Ages[age1m].Microseconds(), v.now)
	deliveries := recent.samples[rejecting] // counts every delivery that has ended
	if window == 0 || deliveries.allBatches == 0 || len(w.series) == 0 {
		return nil
	}
	size := deliveries.records / deliveries.allBatches
	room := window * int64(b.partitions)
	working := (room + size - 1) / max(size, 1)
	if 3*working > 2*int64(b.assigned) {
		return nil
	}
	f := b.finding(CauseWindowFull, "More pods will not help %s: %s of %s fill the broker's window, and the group has %s.",
		name(b.topic.title()), count(working, "batch"), count(size, "record"), count(int64(b.assigned), "member"))
	f.Evidence = append(f.Evidence, fmt.Sprintf("A broker has at most %s of a partition in flight, and the topic has %s. %s arrive, and %s are finished.",
		count(window, "offset"), count(int64(b.partitions), "partition"), perSecond(b.arrivalRate), perSecond(b.finishRate)))
	f.Advice = fmt.Sprintf("Set %s, or raise the group's %s (before Kafka 4.3, the brokers' group.%[2]s), or add partitions.",
		w.series[0].member.library.batchSetting(max(room/int64(2*b.assigned), 1)), sharelag.Window)
	return &f
}

func (b *backlog) rateFinding(format string, arrivalRate float64) Finding {
	f := b.finding(CauseTooSlow, format, name(b.topic.title()), perSecond(arrivalRate), perSecond(b.finishRate))
	if b.stalled {
		f.Text = fmt.Sprintf("Nothing is finished in %s at present, and %s arrive.", name(b.topic.title()), perSecond(arrivalRate))
		f.Causes = map[Cause]int64{CauseNotFetching: b.lag}
		f.Advice = "Find out whether the members hang, crash or wait on a dead connection before you add more."
		return f
	}
	f.Advice = "Add members, or make the work faster."
	if lag := *b.hottest.broker.Lag; b.several && float64(lag) >= almostAll*float64(b.lag) {
		f.Partition = &b.hottest.index
		f.Causes = map[Cause]int64{CauseHotPartition: b.lag}
		f.Evidence = append(f.Evidence, fmt.Sprintf("Partition %d has %s of the lag.", b.hottest.index, percent(float64(lag)/float64(b.lag))))
		f.Advice = "Spread the producers' keys, or make the work faster. A new member helps only if it gets this partition."
		if share := float64(b.hottest.broker.Log.Arrived[age1m]) / float64(b.arrived[age1m]); share <= evenMargin/float64(b.partitions) {
			f.Evidence = append(f.Evidence, fmt.Sprintf("It gets only %s of the new records, so the keys are not the cause.", percent(share)))
			f.Advice = "Look at the members that have it: " + few(b.holdersOf(b.hottest)) + ". If they are healthy, look at its records and its leader."
		}
	}
	if b.group.Config == nil {
		f.Advice += " More members do not help if the broker's window is full. To check that, grant DescribeConfigs on the group."
	}
	return f
}

// holdersOf names the members to which a partition is assigned.
func (b *backlog) holdersOf(c *account) (holders []string) {
	for _, m := range b.group.Members {
		if slices.Contains(m.Assigned[b.topic.name], c.index) {
			holders = append(holders, cmp.Or(b.titles[m.ID], name(m.ClientID)))
		}
	}
	if holders == nil {
		return []string{"the brokers name none"}
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}

func (b *backlog) transactionFinding() Finding {
	c := b.heldBack
	offset := c.broker.Log.End - c.broker.Log.Uncommitted
	f := b.finding(CauseOpenTransaction, "An open transaction holds back partition %d of %s at offset %d.", c.index, name(b.topic.title()), offset)
	f.Partition = &c.index
	f.Offset = &offset
	f.Evidence = append(f.Evidence, fmt.Sprintf("It began more than %s ago. A group that reads committed records gets none of the %s from there on.",
		Duration(sharelag.Ages[age1m]), count(c.broker.Log.Uncommitted, "offset")))
	f.Advice = "Find the producer, and let it commit or abort. Kafka's kafka-transactions.sh describes the producers of a partition. More members do not help."
	return f
}

func (b *backlog) finding(cause Cause, format string, args ...any) Finding {
	f := Finding{Group: b.topic.group.name, Topic: b.topic.title(), Basis: Seen, Records: b.lag, Text: fmt.Sprintf(format, args...)}
	f.Causes = map[Cause]int64{cause: b.lag}
	f.span.ongoing = true
	f.independent = !slices.Contains([]Cause{CauseTooSlow, CauseNotFetching}, cause)
	for age, older := range slices.Backward(b.older) {
		if older > 0 {
			f.Evidence = append(f.Evidence, fmt.Sprintf("The lag is %s. At least %s older than %s.",
				Number(b.lag), count(older, "record")+verb(older, " is", " are"), Duration(sharelag.Ages[age])))
			break
		}
	}
	if b.group.Described {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The group is %s, and has %s with a partition of the topic.", name(b.group.State), count(int64(b.assigned), "member")))
	}
	if b.gone > 0 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The log shows that %s of them left. Brokers list a member until its session times out.", Number(b.gone)))
	}
	return f
}

func perSecond(records float64) string {
	if records > 0 && records < 10 {
		return fmt.Sprintf("%.2g a second", records)
	}
	return Number(int64(records+0.5)) + " a second"
}
