package findings

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// incident makes the first pods of a group reject a share of their records, or take a time for a batch.
type incident struct {
	from, to      float64
	pods          int
	rejects, hold float64
}

const podsOfGroup = 4

// writeGroup writes a batch of five records every so many seconds. One record in a hundred is rejected anyway.
func writeGroup(l *Log, group string, seed uint64, length, every float64, incidents ...incident) {
	w := newTraffic(seed)
	for i := 0; float64(i)*every < length; i++ {
		at, pod := float64(i)*every, i%podsOfGroup
		m := l.Member(fmt.Sprint(group, "-", pod))
		m.Group = group

		rejects, hold := 0.01, 0.05
		for _, one := range incidents {
			if one.from <= at && at < one.to && pod < one.pods {
				rejects = max(rejects, one.rejects)
				hold = max(hold, one.hold)
			}
		}

		d := w.deliver(m, at, 5)
		d.AckEach(at+hold, func(int64) string {
			return map[bool]string{true: "reject", false: "accept"}[w.rng.Float64() < rejects]
		})
	}
}

func ofKind(r *Report, kind Kind) []Finding {
	found := slices.DeleteFunc(slices.Clone(r.Findings), func(f Finding) bool { return f.Kind != kind })
	slices.SortFunc(found, func(a, b Finding) int { return a.Since.Compare(b.Since) })
	return found
}

var incidentKinds = []struct {
	incident
	kind Kind
}{
	{incident{pods: podsOfGroup, rejects: 1}, Failing}, {incident{pods: podsOfGroup, rejects: 0.35}, Failing},
	{incident{pods: podsOfGroup, hold: 3}, Slow}, {incident{pods: 1, rejects: 1}, Outlier},
	{incident{pods: 1, hold: 6}, Outlier},
}

func (i incident) during(from, to float64) incident {
	i.from = from
	i.to = to
	return i
}

// Healthy hours and other groups hide no incident, and with too little memory the answer is open.
func TestNothingHidesAnIncident(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*seeds / 2) {
		for i, c := range incidentKinds {
			from := 300 + 6000*rand.New(rand.NewPCG(seed, uint64(i))).Float64()
			var l Log
			writeGroup(&l, "billing", seed, 7200, 4, c.during(from, from+170))

			for other := range uint64(10) {
				writeGroup(&l, fmt.Sprint("other-", other), 100*seed+other, 7200, 120)
			}

			lines := l.Lines()
			for _, cells := range []int{2000, 400} {
				a := New(ledger.Options{})
				a.Limits.Cells = cells
				a.Limits.TotalCells = cells / 2
				r := read(t, a, lines).Snapshot(ledger.ExternalFacts{})
				if r.Topics[0].Checks[Succeeds] == OK || cells == 2000 && len(ofKind(r, c.kind)) != 1 ||
					WorstCheckResults(r.Topics[1:])[Succeeds] != OK {
					t.Errorf("seed %d, %+v, %d cells: got %d findings (%v), want only the first topic not ok, and one finding with 2000 cells",
						seed, c, cells, len(ofKind(r, c.kind)), r.Topics[0].Reasons[Succeeds])
				}
			}
		}
	}
}

func TestEachEpisodeHasItsTime(t *testing.T) {
	t.Parallel()
	near := func(got time.Time, want float64) bool { return got.Sub(Time(want)).Abs() < 45*time.Second }
	for seed := range uint64(*seeds / 2) {
		for _, c := range incidentKinds {
			var l Log
			writeGroup(&l, "billing", seed, 2000, 3, c.during(300, 1560), c.during(1800, 2000))
			found := ofKind(read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{}), c.kind)
			if len(found) != 2 || !near(found[0].Since, 300) || !near(found[0].Until, 1560) ||
				!near(found[1].Since, 1800) || !found[1].Ongoing {
				t.Errorf("seed %d, %+v: got %+v, want one finding from 300 to 1560 s and one ongoing since 1800 s",
					seed, c, found)
			} else if !slices.ContainsFunc([]string{" failed", " were held", " held records", " rejected records far"},
				func(past string) bool { return strings.Contains(found[0].Text, past) }) {
				t.Errorf("text of an ended finding: got %q, want the past tense", found[0].Text)
			}
		}
	}
}

// The page keeps ten minutes, and an incident lasts longer.
func TestIncidentOutlastsTheWindow(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*seeds / 2) {
		for _, c := range incidentKinds {
			var l Log
			writeGroup(&l, "billing", seed, 2100, 3, c.during(300, 1800))
			a := New(ledger.Options{Window: 10 * time.Minute})
			for lines := range slices.Chunk(l.Lines(), 40) {
				r := read(t, a, lines).Snapshot(ledger.ExternalFacts{})
				ongoing := slices.ContainsFunc(ofKind(r, c.kind), func(f Finding) bool { return f.Ongoing })
				if now := r.To.Sub(Time(0)).Seconds(); 450 < now && now < 1800 && !ongoing || now > 1950 && ongoing {
					t.Errorf("seed %d, %+v at %.0f s: got %+v, want an ongoing finding from 450 to 1800 s and none after 1950 s",
						seed, c, now, r.Findings)
					break
				}
			}
		}
	}
}

func TestPoisonExplainsOnlyItsOwnTime(t *testing.T) {
	t.Parallel()
	var l Log
	w, pods := newTraffic(1), threePods(&l)
	for i := range Limit {
		pods[i%3].Deliver(float64(11*i), 0, 0, i+1).Expire()
	}

	w.next = 1
	for i := range 620 {
		if d := w.deliver(pods[i%3], float64(5*i+1), 3); i < 600 {
			d.Ack(float64(5*i)+1.1, "accept")
		} else {
			d.Expire()
		}
	}

	r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
	if poison, failing := ofKind(r, Poison),
		ofKind(r, Failing); len(poison) != 1 || poison[0].Ongoing || len(failing) != 1 || !failing[0].Ongoing {
		t.Errorf("findings: got %+v, want one ended poison and one ongoing failing", r.Findings)
	}
}

func TestSlownessNeedsHarm(t *testing.T) {
	t.Parallel()
	for name, incidents := range map[string][]incident{
		"one acknowledges a fetch wait late": {{0, 600, 1, 0, 1.05}},
		"its peers become faster":            {{0, 300, podsOfGroup, 0, 3}, {300, 600, 1, 0, 3}},
	} {
		var l Log
		writeGroup(&l, "billing", 1, 600, 2, incidents...)
		if r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{}); r.Checks[Succeeds] != OK ||
			!strings.Contains(fmt.Sprint(r.Notes), "but this is not counted as a problem. Hold time") {
			t.Errorf("%s: got %s with the notes %v, want succeeds ok and a note that hold times differ",
				name, brief(r), r.Notes)
		}
	}
}

// Long jobs at their usual rate leave no doubt, even in long intervals.
func TestLongJobsAreUsual(t *testing.T) {
	t.Parallel()
	var l Log
	w := newTraffic(1)
	for i := range 1800 {
		m := l.Member(fmt.Sprint("pod-", w.rng.IntN(3)))
		m.Partition = w.rng.IntN(6)
		hold := 0.05
		if w.rng.IntN(20) == 0 {
			hold = 8
		}
		w.deliver(m, float64(2*i), 1).Ack(float64(2*i)+hold, "accept")
	}

	a := New(ledger.Options{})
	a.Limits.Cells = 400
	if r := read(t, a, l.Lines()).Snapshot(ledger.ExternalFacts{OneProxy: true}); r.Checks[Succeeds] != OK {
		t.Errorf("succeeds check: got %q, want ok", r.Topics[0].Reasons[Succeeds])
	}
}

func TestPodsThatHangTogetherAreNoOutliers(t *testing.T) {
	t.Parallel()
	var l Log
	w := newTraffic(1)
	for _, m := range threePods(&l)[:2] {
		w.work(m, 0, 60, 2, 1, 0)
		w.deliver(m, 61, 1).Expire()
		m.Control(200, `"kind":"digest"`)
	}
	checkAnswers(t, reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok not_checked not_checked",
		"The last deliveries failed")
}

func TestBurstEndsOnAQuietTopic(t *testing.T) {
	t.Parallel()
	var l Log
	w, m := newTraffic(1), l.Member("pod")
	w.work(m, 0, 300, 1, 1, 0)

	for i := range 30 {
		at := 301 + float64(i)/15
		w.deliver(m, at, 1).Ack(at+0.01, "reject")
	}

	for now, goesOn := range map[float64]bool{310: true, 380: false} {
		found := ofKind(read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{Now: Time(now)}),
			Failing)
		if len(found) != 1 || found[0].Ongoing != goesOn {
			t.Errorf("failing findings at %.0f s: got %+v, want one with Ongoing %v", now, found, goesOn)
		}
	}
}

func TestGapConcernsOnlyTheGroupsOfItsProxy(t *testing.T) {
	t.Parallel()
	var l Log
	for group, proxy := range map[string]string{"a": "gateway", "b": "gateway", "c": "sidecar"} {
		m := l.Member(proxy)
		m.Group = group
		newTraffic(1).work(m, 0, 100, 2, 1, 0)
	}

	l.Control("gateway", 50, `"kind":"missed"`)
	r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
	for i, want := range []CheckResult{NotChecked, NotChecked, OK} {
		if got := r.Topics[i]; got.Checks[Accounted] != want {
			t.Errorf("accounted for group %s: got %s (%s), want %s",
				got.Group, got.Checks[Accounted], got.Reasons[Accounted], want)
		}
	}
}

// The partitions of an audit topic begin and end at different lines. Only a number that is missing between those is a
// gap.
func TestHolesInAnAuditTopic(t *testing.T) {
	t.Parallel()
	var l Log
	m := l.Member("pod")
	newTraffic(1).work(m, 0, 600, 2, 1, 0)

	for _, at := range []float64{50, 300, 580} {
		m.Control(at, fmt.Sprintf(`"kind":"digest","detail":"at %.0f"`, at))
	}

	for missing, want := range map[string]CheckResult{"at 50": OK, "at 300": NotChecked, "at 580": OK} {
		lines := slices.DeleteFunc(l.Lines(), func(line string) bool { return strings.Contains(line, missing) })
		r := read(t, New(ledger.Options{Sink: "kafka:", Since: Time(100), SentBefore: Time(540)}), lines).
			Snapshot(ledger.ExternalFacts{})
		if r.Checks[Accounted] != want {
			t.Errorf("accounted without the line %s: got %s (%s), want %s",
				missing, r.Checks[Accounted], r.Topics[0].Reasons[Accounted], want)
		}
	}
}

// Nothing crashes once all members are dead, but the record waits for the next one.
func TestPoisonOutlivesItsVictims(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		brokers standing
		ongoing bool
	}{
		"it waits":                {standing{at: 3700, start: 1000, lag: 1, end: 1001}, true},
		"the group has passed it": {standing{at: 3700, start: 1001, end: 1001}, false},
	} {
		l := thousandAccepted()
		for i, m := range threePods(l) {
			m.Deliver(float64(100+11*i), 1000, 1000, i+1).Expire()
		}
		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(c.brokers.brokers(l.Member("pod-a")))
		if poison := ofKind(r, Poison); len(poison) != 1 || poison[0].Ongoing != c.ongoing {
			t.Errorf("%s: got %+v, want one poison finding with Ongoing %v", name, r.Findings, c.ongoing)
		}
	}
}

// The bad records of a backfill are released among many good ones, and rejected when they come back alone.
func TestRetriesAfterABurstAreNoOutage(t *testing.T) {
	t.Parallel()
	var l Log
	m := l.Member("pod-a")
	for i := range int64(50) {
		m.Deliver(0.5+float64(i)/100, 20*i, 20*i+19, 1).AckEach(1.5, func(offset int64) string {
			return map[bool]string{true: "release", false: "accept"}[offset%80 == 0]
		})
	}

	for offset := int64(0); offset < 1000; offset += 80 {
		m.Deliver(3+float64(offset)/1000, offset, offset, 2).Ack(4.1, "reject")
	}

	for i := range int64(60) {
		m.Deliver(3+float64(i)/3, 1000+i, 1000+i, 1).Ack(3.1+float64(i)/3, "accept")
	}

	if failing := ofKind(read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{}),
		Failing); len(failing) > 0 {
		t.Errorf("failing findings: got %+v, want none", failing)
	}
}

func TestSmallRiseOfRejectsIsNamed(t *testing.T) {
	t.Parallel()
	for rejects, named := range map[float64]bool{0.01: false, 0.05: true} {
		var l Log
		writeGroup(&l, "billing", 1, 600, 0.1, incident{from: 400, to: 600, pods: podsOfGroup, rejects: rejects})
		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		const text = "rose from"
		if strings.Contains(fmt.Sprint(r.Notes), text) != named ||
			strings.Contains(r.Topics[0].Reasons[Succeeds], text) != named {
			t.Errorf("rejects %v: got the notes %q and the reason %q, want the rise named: %v",
				rejects, r.Notes, r.Topics[0].Reasons[Succeeds], named)
		}
	}
}

// franz-go releases what it has fetched ahead, in the request that closes its session.
func TestReleasesOfAClosingMemberAreNoFault(t *testing.T) {
	t.Parallel()
	var l Log
	old, next := l.Member("pod-a"), l.Member("pod-b")
	for i := range int64(200) {
		next.Deliver(float64(i)/4, 100+i, 100+i, 1).Ack(float64(i)/4+0.1, "accept")
	}

	for i := range int64(6) {
		old.Deliver(1+float64(i)/10, i, i, 1).Ack(2, "release")
	}

	for closes, outliers := range map[bool]int{false: 1, true: 0} {
		var log strings.Builder
		for line := range strings.Lines(l.String()) {
			if closes && strings.Contains(line, `"release"`) {
				line = strings.Replace(line, `"closes_session":false`, `"closes_session":true`, 1)
			}
			log.WriteString(line)
		}
		if r := reportOn(log.String(), ledger.Options{}, ledger.ExternalFacts{}); len(ofKind(r, Outlier)) != outliers {
			t.Errorf("closes: %v, want %d outliers in %+v", closes, outliers, r.Findings)
		}
	}
}

func TestPeakOfALastingRiseHasNotEnded(t *testing.T) {
	t.Parallel()
	m := (&Log{}).Member("pod-a")
	for offset := range int64(2000) {
		at := float64(offset) / 10
		d := m.Deliver(at, offset, offset, 1)
		if at >= 140 && offset%10 == 0 || 150 <= at && at < 155 && offset%5 == 1 {
			d.Ack(at+0.01, "reject", Accepted, d.Letters())
		} else {
			d.Ack(at+0.01, "accept")
		}
	}

	checkAnswers(t, reportOn(m.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok finding not_checked failing",
		"Failure rate afterwards: 10 %")
}

func TestSlowBatchesOfSeveralPartitionsBlameNone(t *testing.T) {
	t.Parallel()
	m := (&Log{}).Member("pod-a")
	var next [3]int64

	work := func(at, took float64, partitions ...int) {
		for _, p := range partitions {
			m.Partition = p
			m.Deliver(at, next[p], next[p], 1).Ack(at+took, "accept")
			next[p]++
		}
	}

	for at := range 100 {
		work(float64(at), 0.01, at%3)
	}

	for at := 100.0; at < 160; at += 3 {
		work(at, 2.9, 0, 1, 2)
	}

	for at := 160.0; at < 190; at++ {
		work(at, 0.01, 1)
	}

	found := ofKind(reportOn(m.String(), ledger.Options{}, ledger.ExternalFacts{}), Slow)
	if len(found) != 1 || found[0].Partition != nil {
		t.Errorf("slow findings: got %+v, want one without a partition", found)
	}
}

func TestQuietPartitionRecoversWithItsTopic(t *testing.T) {
	t.Parallel()
	m := (&Log{}).Member("pod-a")
	for at := range int64(200) {
		took := 0.01
		if 100 <= at && at < 160 {
			took = 2.9
		}
		m.Partition = int(at % 2)
		if at < 160 || m.Partition == 1 {
			m.Deliver(float64(at), at/2, at/2, 1).Ack(float64(at)+took, "accept")
		}
	}

	found := ofKind(reportOn(m.String(), ledger.Options{}, ledger.ExternalFacts{}), Slow)
	if len(found) != 1 || found[0].Partition != nil || found[0].Ongoing {
		t.Errorf("slow findings: got %+v, want one, ended and without a partition", found)
	}
}

func TestSlowPodThatOutlastsItsLockIsNotHarmless(t *testing.T) {
	t.Parallel()
	l := &Log{Lock: 30}
	newTraffic(1).work(l.Member("pod-a"), 0, 80, 0.2, 10, 0)
	slow := l.Member("pod-b")
	slow.Partition = 1

	w := newTraffic(2)
	for at := range 8 {
		w.deliver(slow, float64(at), 5).Ack(float64(at)+0.5, "accept")
	}

	w.deliver(slow, 10, 600).Ack(70, "accept", Refused)
	if r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}); len(ofKind(r, Outlier)) != 1 {
		t.Errorf("got the findings %+v and the notes %q, want one outlier", r.Findings, r.Notes)
	}
}

func TestOutlierEndsWithItsKilledMember(t *testing.T) {
	t.Parallel()
	l := &Log{}
	good, bad := l.Member("pod-a"), l.Member("pod-b")
	w := newTraffic(1)
	w.work(good, 0, 300, 1, 5, 0)
	w.work(bad, 0, 100, 1, 5, 0.8)

	for ongoing, listed := range map[bool]Consumer{true: bad, false: good} {
		outside := standing{at: 300, start: w.next, end: w.next}.brokers(listed)
		found := ofKind(reportOn(l.String(), ledger.Options{}, outside), Outlier)
		if len(found) != 1 || found[0].Ongoing != ongoing {
			t.Errorf("outliers with %s listed: got %+v, want one with Ongoing %v", listed.ID, found, ongoing)
		}
	}
}

// All work fails for some seconds, and each record is released until it succeeds or is rejected in its last delivery.
func TestShortOutageUnderRetries(t *testing.T) {
	t.Parallel()
	fails := func(at float64) bool { return int(at)%120 >= 60 && int(at)%120 < 70 }
	for name, c := range map[string]struct {
		asked          string
		betweenRetries float64
		invalidEvery   int64 // records that are rejected anyway
		retriedEvery   int64 // records whose first delivery fails anyway
		repeats        int
		want           int
	}{
		"the member's retries bridge it":              {asked: "release", betweenRetries: 3},
		"it outlasts them":                            {asked: "release", betweenRetries: 2.2, want: 1},
		"a rule's retries bridge it":                  {asked: "reject", betweenRetries: 3},
		"it outlasts those":                           {asked: "reject", betweenRetries: 2.2, want: 1},
		"it is bridged, and some records are invalid": {asked: "release", betweenRetries: 3, invalidEvery: 95},
		"it is not bridged, and some are invalid":     {asked: "release", betweenRetries: 2, invalidEvery: 95, want: 1},
		"it is bridged, and half are retried anyway": {
			asked:          "release",
			betweenRetries: 3,
			invalidEvery:   95,
			retriedEvery:   2,
		},
		"it is not bridged, and half are retried": {
			asked:          "release",
			betweenRetries: 2,
			invalidEvery:   95,
			retriedEvery:   2,
			want:           1,
		},
		"it comes again and again": {asked: "release", betweenRetries: 2.2, repeats: 3, want: 3},
	} {
		m := new(Log).Member("pod-a")
		for offset := range 480 * int64(max(c.repeats, 1)) {
			at, count := float64(offset)/4, 1
			if c.retriedEvery > 0 && offset%c.retriedEvery == 0 && !fails(at) {
				m.Deliver(at, offset, offset, count).Ack(at+0.01, "release")
				at += 0.05
				count++
			}

			for ; fails(at) && count < Limit; count++ {
				d := m.Deliver(at, offset, offset, count)
				if c.asked == "release" {
					d.Ack(at+0.01, "release")
				} else {
					d.Changed(at+0.01, "reject", "release")
				}
				at += c.betweenRetries
			}

			last := "accept"
			if fails(at) || c.invalidEvery > 0 && offset%c.invalidEvery == 0 {
				last = "reject"
			}
			m.Deliver(at, offset, offset, count).Ack(at+0.01, last)
		}

		r := read(t, New(ledger.Options{}), m.Log.Lines()).Snapshot(ledger.ExternalFacts{})
		if failing := ofKind(r, Failing); len(failing) != c.want {
			t.Errorf("%s: got %+v, want %d findings of the kind failing", name, failing, c.want)
		}
	}
}

func TestFileReportsAKillAfterThePeriod(t *testing.T) {
	t.Parallel()
	l := thousandAccepted() // up to the time 100
	l.Control("next-run", 200, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod-a/1"}]`)
	for until, want := range map[float64]CheckResult{50: OK, 150: NotChecked} {
		if got := reportOn(l.String(), ledger.Options{Until: Time(until)},
			ledger.ExternalFacts{}).Checks[Accounted]; got != want {
			t.Errorf("until %v, accounted is %s, want %s", until, got, want)
		}
	}
}

func TestPeriodLiesBetweenTheLastLineOfAKilledProxyAndItsRestart(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	l.Member("pod-b").Requests(0, 20, 40, EmptyFetches)
	l.Control("next-run", 200, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod-b/1"}]`)
	period := ledger.Options{Since: Time(30), Until: Time(90)}
	if got := reportOn(l.String(), period, ledger.ExternalFacts{}).Checks[Accounted]; got != NotChecked {
		t.Errorf("accounted is %s, want %s, because the proxy may have been killed in the period", got, NotChecked)
	}
}

func TestKilledRunWhoseFileIsMissing(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	l.Control("next-run", 5000, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod-b/1"}]`)
	if got := reportOn(l.String(), ledger.Options{Until: Time(90)},
		ledger.ExternalFacts{}).Checks[Accounted]; got != NotChecked {
		t.Errorf("accounted is %s, want %s, because that run may have worked in the period", got, NotChecked)
	}
}

func TestLongPartialOutageHidesNoShortOne(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 2))
	fails := func(at float64) bool { return 700 <= at && at < 710 || 100 <= at && at < 500 && rnd.Float64() < 0.6 }
	m := new(Log).Member("pod-a")
	for offset := range int64(3200) {
		at, count := float64(offset)/4, 1
		failed := fails(at)
		for ; failed && count < Limit; count++ {
			m.Deliver(at, offset, offset, count).Ack(at+0.01, "release")
			at += 2.2
			failed = fails(at)
		}

		last := "accept"
		if failed {
			last = "reject"
		}
		m.Deliver(at, offset, offset, count).Ack(at+0.01, last)
	}

	if failing := ofKind(read(t, New(ledger.Options{}), m.Lines()).Snapshot(ledger.ExternalFacts{}),
		Failing); len(failing) != 2 {
		t.Errorf("got %+v, want both outages", failing)
	}
}

// Empty fetches get a line only once a minute, so the last one can leave a window well before the kill does.
func TestWindowKeepsTheGroupsThatWaitedAtASilentProxy(t *testing.T) {
	t.Parallel()
	l := new(Log)
	l.Member("pod-a").Requests(240, 300, 100, EmptyFetches)
	mail := l.Member("pod-a")
	mail.In("mail").Deliver(349, 0, 9, 1).Ack(349.5, "accept")
	l.Member("pod-b").Deliver(920, 0, 9, 1).Ack(921, "accept")
	a := read(t, New(ledger.Options{Window: 10 * time.Minute, Sink: "kafka:"}), l.Lines())
	r := a.Snapshot(ledger.ExternalFacts{Now: Time(930), Silent: map[string]time.Time{"pod-a/1": Time(350)}})
	if got := r.Topics[0]; got.Group != "billing" || got.Checks[Accounted] != NotChecked {
		t.Errorf("accounted of %s is %s, want %s for billing", got.Group, got.Checks[Accounted], NotChecked)
	}
}
