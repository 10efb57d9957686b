package findings

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// This file writes the logs of workloads with one fault each, to test which finding names it. Its ledger uses none of
// the rules of the package. The simulation in cmd/ackproxy plays real proxies, and judges the balance and the checks.

const (
	simulated = 240.0 // seconds
	tick      = 0.1
)

// faults has what can go wrong in a simulation, each with the kind of finding that it must raise.
var faults = []struct {
	name string
	kind Kind
}{
	{"all release", Failing}, {"all reject", Failing}, {"all slow", Slow}, {"one slow", Outlier},
	{"one releases", Outlier},
	{"no proxy", Unseen}, {"retention", Unseen}, {"crash", Repeated}, {"hang on a record", Poison},
	{"crash on a record", Poison},
	{"no dead letters", Lost},
}

type simRecord struct {
	state            string // "waiting", "held", "accepted", "dead letter", "lost" or "unseen"
	count            int
	bad, poison, log bool
	produced         float64
}

type simPod struct {
	Consumer
	partitions []int
	busyUntil  float64
	finish     func() // ends its delivery
}

type simulation struct {
	rng        *rand.Rand
	log        Log
	partitions [][]*simRecord
	pods       []*simPod

	// The workload. None of its habits is a fault.
	rate, perRecord, perBatch, badShare, longShare float64
	batch, burst                                   int
	retriesFirst, releasesBad                      bool

	fault    map[string]bool
	from, to float64 // of the faults
	harmed   bool
	struck   int       // first deliveries that a fault of all pods or of one has met
	slowJobs []float64 // seconds of each batch that a fault has slowed down
}

func newSimulation(seed uint64, faults ...string) *simulation {
	rng := rand.New(rand.NewPCG(seed, 7))
	pick := func(values ...float64) float64 { return values[rng.IntN(len(values))] }
	s := &simulation{
		rng:         rng,
		partitions:  make([][]*simRecord, 1+rng.IntN(3)),
		fault:       map[string]bool{},
		rate:        pick(3, 6, 12),
		perRecord:   pick(0.02, 0.04),
		perBatch:    pick(0, 0, 0.2),
		batch:       int(pick(2, 5, 10)),
		burst:       int(pick(1, 1, 5, 30)),
		badShare:    pick(0, 0, 0.02, 0.1),
		releasesBad: rng.IntN(2) == 0,
		from:        60 + 60*rng.Float64(),
		to:          pick(180, simulated),
	}

	if len(faults) == 0 {
		s.longShare = pick(0, 0.01, 0.05)
		s.retriesFirst = rng.IntN(5) == 0
	}

	for _, name := range faults {
		s.fault[name] = true
	}

	for i := range 3 + rng.IntN(3) {
		pod := &simPod{Consumer: s.log.Member(fmt.Sprint("pod-", i))}
		for p := range s.partitions {
			if seed%2 == 0 || i%len(s.partitions) == p {
				pod.partitions = append(pod.partitions, p)
			}
		}
		s.pods = append(s.pods, pod)
	}
	return s
}

func (s *simulation) run() {
	for step := range int(simulated / tick) {
		now := float64(step) * tick
		s.produce(now)
		for _, i := range s.rng.Perm(len(s.pods)) {
			pod := s.pods[i]
			if pod.finish != nil && now >= pod.busyUntil {
				pod.finish()
				pod.finish = nil
			}
			if now >= pod.busyUntil {
				s.fetch(pod, now)
			}
		}
	}

	for _, pod := range s.pods {
		if s.fault["all hang"] || s.fault["no proxies"] { // an idle proxy writes nothing
			break
		}
		s.log.Control(pod.Proxy, simulated, `"kind":"digest"`)
	}
}

func (s *simulation) has(fault string, now float64) bool {
	return s.fault[fault] && s.from <= now && now < s.to
}

// strikes reports whether a fault that happens once does so now.
func (s *simulation) strikes(fault string, now float64) bool {
	strikes := s.has(fault, now)
	if strikes {
		delete(s.fault, fault)
	}
	return strikes
}

func (s *simulation) produce(now float64) {
	if s.rng.Float64() >= s.rate*tick/float64(s.burst) {
		return
	}
	p := s.rng.IntN(len(s.partitions))
	for range s.burst {
		r := &simRecord{state: "waiting", produced: now, bad: s.rng.Float64() < s.badShare}
		if s.has("retention", now) && now < s.from+20 {
			r.state = "unseen"
		}
		s.partitions[p] = append(s.partitions[p], r)
	}
}

// fetch gives a pod the lowest available offsets of one of its partitions, as a broker does.
func (s *simulation) fetch(pod *simPod, now float64) {
	p := pod.partitions[s.rng.IntN(len(pod.partitions))]
	first := slices.IndexFunc(s.partitions[p], func(r *simRecord) bool { return r.state == "waiting" })
	if first < 0 {
		return
	}

	records := s.partitions[p][first:]
	n := 1
	for n < min(s.batch, len(records)) && records[n].state == "waiting" && records[n].count == records[0].count {
		n++
	}

	records = records[:n]
	if s.has("all hang", now) {
		s.harmed = true
		return
	}

	if records[0].count == 0 &&
		(pod == s.pods[0] && s.has("no proxy", now) && now < s.from+30 || s.has("no proxies", now)) {
		for _, r := range records {
			r.state = "unseen"
		}
		pod.busyUntil = now + 1
		return
	}

	hangs, crashes := s.strikes("hang on a record", now), s.strikes("crash on a record", now)
	if hangs || crashes {
		records[0].poison = true
		s.fault["poison hangs"] = hangs
	}

	for _, r := range records {
		r.state = "held"
		r.count++
		r.log = true
	}

	pod.Partition = p
	d := pod.Deliver(now, int64(first), int64(first+n-1), records[0].count)

	poisoned := slices.ContainsFunc(records, func(r *simRecord) bool { return r.poison })
	switch {
	case poisoned && s.fault["poison hangs"]:
		s.abandon(pod, d, records, d.Until, "lock_timeout")
	case poisoned || s.strikes("crash", now):
		s.abandon(pod, d, records, now+1, "connection_closed")
	default:
		s.work(pod, d, records, now)
	}
}

// abandon ends a delivery without an acknowledgement. The pod starts again, as a new member.
func (s *simulation) abandon(pod *simPod, d *Delivery, records []*simRecord, at float64, reason string) {
	pod.busyUntil = at
	pod.ID += "+"
	pod.finish = func() {
		s.harmed = true
		d.Lapse(at, reason)
		for _, r := range records {
			r.state = "waiting"
			if r.count == Limit {
				r.state = "lost"
			}
		}
	}
}

func (s *simulation) work(pod *simPod, d *Delivery, records []*simRecord, now float64) {
	takes := (s.perBatch + s.perRecord*float64(len(records))) * math.Exp(0.3*s.rng.NormFloat64())
	if s.rng.Float64() < s.longShare {
		takes += 5
	}
	if s.has("all slow", now) || pod == s.pods[0] && s.has("one slow", now) {
		takes *= slowdown
		s.slowJobs = append(s.slowJobs, takes)
	}
	if d.Count == 1 &&
		(s.has("all slow", now) || pod == s.pods[0] && (s.has("one slow", now) || s.has("one releases", now))) {
		s.struck++
	}

	pod.busyUntil = now + min(takes, 9)
	pod.finish = func() {
		for i, r := range records {
			kind := "accept"
			switch {
			case s.has("all release", now), pod == s.pods[0] && s.has("one releases", now), r.bad && s.releasesBad,
				s.retriesFirst && r.count == 1:
				kind = "release"
			case s.has("all reject", now), r.bad, s.strikes("no dead letters", now):
				kind = "reject"
			}
			s.acknowledge(d.Part(d.First+int64(i), d.First+int64(i)), r, kind, pod.busyUntil)
		}
	}
}

func (s *simulation) acknowledge(d *Delivery, r *simRecord, kind string, at float64) {
	switch {
	case kind == "accept":
		r.state = "accepted"
		d.Ack(at, kind)
	case kind == "release" && r.count < Limit:
		r.state = "waiting"
		d.Ack(at, kind)
	case r.bad || s.fault["all release"] || s.fault["all reject"] || s.fault["one releases"]:
		r.state = "dead letter"
		s.harmed = s.harmed || !r.bad
		d.Ack(at, kind, Accepted, d.Letters())
	default:
		r.state = "lost"
		d.Ack(at, kind)
	}
}

// ledger returns the balance from the first delivery in the log to the last.
func (s *simulation) ledger() (b ledger.Balance) {
	classes := map[string]*int64{
		"waiting":     &b.Waiting,
		"held":        &b.InFlight,
		"accepted":    &b.Accepted,
		"dead letter": &b.DeadLetter,
		"lost":        &b.Lost,
		"unseen":      &b.Unseen,
	}

	for _, records := range s.partitions {
		for len(records) > 0 && !records[0].log {
			records = records[1:]
		}
		for len(records) > 0 && !records[len(records)-1].log {
			records = records[:len(records)-1]
		}
		for _, r := range records {
			*classes[r.state]++
			b.Offsets++
		}
	}

	s.harmed = s.harmed || b.Lost+b.Unseen > 0
	return b
}

// report runs the simulation, and compares the balance with the ledger.
func (s *simulation) report(t *testing.T, seed uint64) *Report {
	t.Helper()
	s.run()
	lines := s.log.Lines()
	if seed%3 == 0 {
		lines = orders(lines)["by proxy"]
	}

	r := read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{})
	if got, want := r.Topics[0].Balance, s.ledger(); got != want {
		t.Errorf("seed %d:\n got %+v\nwant %+v", seed, got, want)
	}
	if s.harmed && r.Checks[Accounted] == OK && r.Checks[Succeeds] == OK {
		t.Errorf("seed %d: records were harmed, and the log gets an all-clear: %v", seed, r.Topics[0].Reasons)
	}
	return r
}

func TestSimulatedHealthyRuns(t *testing.T) {
	t.Parallel()
	for seed := range seedCount(10) {
		r := newSimulation(seed).report(t, seed)
		if len(r.Findings) > 0 || r.Checks[Accounted] != OK {
			t.Errorf("seed %d: got %+v %v, want no findings and accounted ok", seed, r.Findings, r.Topics[0].Reasons)
		}
	}
}

func TestSimulatedFaults(t *testing.T) {
	t.Parallel()
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			for seed := range seedCount(2) {
				s := newSimulation(seed, fault.name)
				r := s.report(t, seed)

				// A pod that is alone on its partition cannot always be told from its records.
				fits := func(f Finding) bool {
					return f.Kind == fault.kind || fault.kind == Outlier && f.Kind == Failing && f.Partition != nil
				}

				expected := s.harmed
				if fault.kind == Slow || fault.kind == Outlier {
					expected = s.struck >= 10
				}

				// A client may wait for a second before it acknowledges, so shorter holds need only a note.
				slices.Sort(s.slowJobs)
				if len(s.slowJobs) > 0 && s.slowJobs[len(s.slowJobs)/2] < 1.5 &&
					strings.Contains(fmt.Sprint(r.Notes), "but this is not counted as a problem. Hold time") {
					expected = false
				}
				if expected && !slices.ContainsFunc(r.Findings, fits) {
					t.Errorf("seed %d: want a %s finding, got %q %v",
						seed, fault.kind, brief(r), r.Topics[0].Reasons[Succeeds])
				}

				for _, f := range r.Findings {
					if !fits(f) && f.Kind != Lost && f.Kind != Repeated {
						t.Errorf("seed %d: unexpected finding %s %v", seed, f.Text, f.Evidence)
					}
				}
			}
		})
	}
}

// brokers returns what brokers would say at the end, and how many records wait and are unseen behind the first
// delivery.
func (s *simulation) brokers() (survey *sharelag.Snapshot, waiting, unseen int64) {
	survey = flow{members: len(s.pods)}.survey(simulated)
	g := survey.Groups["billing"]
	for i, pod := range s.pods {
		g.Members[i].ID = pod.ID
	}

	g.Partitions = nil
	for index, records := range s.partitions {
		log := &sharelag.Log{End: int64(len(records)), Arrived: make([]int64, len(sharelag.Ages))}
		p := sharelag.Partition{
			TopicID:   TopicID("orders"),
			Partition: int32(index),
			Start:     log.End,
			Lag:       new(int64),
			Log:       log,
		}

		for offset, r := range records {
			switch r.state {
			case "waiting":
				waiting++
			case "unseen":
				unseen++
			}

			if r.state == "waiting" || r.state == "held" {
				p.Start = min(p.Start, int64(offset))
				*p.Lag++
			}

			for i, age := range sharelag.Ages {
				if r.produced > simulated-age.Seconds() {
					log.Arrived[i]++
				}
			}
		}

		p.Start = max(p.Start-int64(s.batch), 0) // it trails by a batch
		g.Partitions = append(g.Partitions, p)
	}

	return survey, waiting, unseen
}

// The faults here last until the end, and leave no line in the log. Only the brokers show them.
func TestSimulatedFaultsThatSilenceTheLog(t *testing.T) {
	t.Parallel()
	for seed := range seedCount(6) {
		fault := []string{"none", "all hang", "no proxies"}[seed%3]
		s := newSimulation(seed, fault)
		s.to = simulated
		s.run()

		survey, waiting, unseen := s.brokers()
		r := read(t, New(ledger.Options{}), s.log.Lines()).Snapshot(ledger.ExternalFacts{Brokers: survey})
		b := r.Topics[0].Balance
		switch {
		case b.Waiting != waiting || b.Unseen+b.Unknown != unseen:
			t.Errorf("seed %d, %s: want %d waiting and %d unseen or unknown, got %+v", seed, fault, waiting, unseen, b)
		case fault == "none" && (len(r.Findings) > 0 || r.Checks[Accounted] != OK),
			fault == "all hang" && r.Checks[KeepsUp] != Found,
			fault == "no proxies" && r.Checks[Accounted] == OK:
			t.Errorf("seed %d, fault %q: got %s %v, want a clean report for none, a keeps_up finding for all hang, and accounted not ok for no proxies",
				seed, fault, answers(r), r.Topics[0].Reasons)
		}
	}
}

// slowdown is how many times as long slow work takes.
const slowdown = 30
