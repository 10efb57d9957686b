package incidents

import (
	"math/rand/v2"
	"time"
)

// The proxies. All but podBare write dead letters.
const (
	podA       = "pod-a"
	podB       = "pod-b"
	podC       = "pod-c"
	podBare    = "pod-bare"
	podKilled  = "pod-killed"
	podStopped = "pod-stopped"
)

var pods = []string{podA, podB, podC, podBare, podKilled, podStopped}

// scenario is a group with a topic of the same name, and what its members do.
type scenario struct {
	name       string
	partitions int32
	// records are produced evenly over this many locks, or at once.
	records int
	over    float64
	// transactions makes the producer end with a transaction marker, which no member acknowledges.
	transactions bool
	// endless scenarios still run when the report is made.
	endless bool
	members []role
	// mishaps is how many must happen for the scenario to be what it is meant to be.
	mishaps int
	// want has the findings that must be there. Those about repeated and lost records follow from the ledger instead, and
	// log_incomplete is about the killed pod.
	want []wanted
	// inputFails says that every member rejects a stretch of records. Whether that is enough for the finding "failing"
	// depends on the seed and on the pace of the run. The finding is true either way, unless it blames a member.
	inputFails bool
}

// wanted is a finding. Empty fields are free.
type wanted struct{ kind, proxy, clientID string }

// role says what a member does. Lengths of time are in locks.
type role struct {
	pod, clientID string
	batch         int32
	pause         float64 // between two fetches
	joins         float64 // after the start

	releases, rejects float64 // shares of first deliveries
	poison            int64   // it always releases the offsets that are multiples of this
	badFrom, badTo    int64   // it rejects these offsets

	// mishap returns what happens to the member's nth batch, from 1. It may be nil.
	mishap func(n int) mishap
}

// mishap is how a batch differs from quick work.
type mishap struct {
	kind  mishapKind
	locks float64
}

type mishapKind int

const (
	none      mishapKind = iota
	works                // acknowledges after some time, without a Renew
	renews               // renews the first record for some time, or for ever if that is 0
	hangs                // never acknowledges, and comes back with a new member id
	crashes              // drops its connection, and comes back with a new member id
	closes               // closes its session with records that it has not looked at, and leaves
	leaves               // finishes the batch, and leaves
	podDies              // its proxy is killed
	podLeaves            // finishes the batch and leaves, and its proxy is stopped
)

func at(batch int, kind mishapKind, locks float64) func(int) mishap {
	return func(n int) mishap {
		if n == batch {
			return mishap{kind, locks}
		}
		return mishap{}
	}
}

// scenarios returns each kind of finding, followed by its healthy twins.
func scenarios(seed uint64) []*scenario {
	rng := rand.New(rand.NewPCG(seed, 0))
	between := func(low, high float64) float64 { return low + rng.Float64()*(high-low) }
	// three returns a member on each of three pods, in an order of the seed. All have one client id.
	three := func(like role) []role {
		var all []role
		for _, i := range rng.Perm(3) {
			like.pod = pods[i]
			like.clientID = "worker"
			like.batch = int32(4 + rng.IntN(9))
			like.pause = between(0.01, 0.04)
			all = append(all, like)
		}
		return all
	}
	var all []*scenario
	add := func(s scenario) *scenario {
		s.partitions = max(s.partitions, 1)
		all = append(all, &s)
		return &s
	}
	busy := func(name string, members []role) *scenario {
		return add(scenario{name: name, partitions: int32(1 + rng.IntN(3)), records: 900 + rng.IntN(600), over: 5, members: members})
	}

	s := add(scenario{name: "blocked", records: 5 * window, over: 2, endless: true, members: three(role{joins: 0.3})})
	s.members[0].joins = 0
	s.members[0].mishap = at(1+rng.IntN(2), renews, 0)
	s.mishaps = 1
	s.want = []wanted{{"blocked", s.members[0].pod, "worker"}}

	s = add(scenario{name: "long-job-finishes", records: 3 * window, over: 1, members: three(role{joins: 0.3})})
	s.members[0].joins = 0
	s.members[0].mishap = at(1, renews, between(3.5, 5))

	// The trickle never fills the window.
	s = add(scenario{name: "long-job-goes-on", records: window - 20, over: 40, endless: true, members: three(role{joins: 1})})
	s.members[0].joins = 0
	s.members[0].mishap = at(1, renews, 0)

	s = busy("pod-releases", three(role{releases: between(0, 0.05)}))
	s.members[0].releases = between(0.35, 0.7)
	s.want = []wanted{{"outlier", s.members[0].pod, "worker"}}

	s = busy("all-release-unevenly", three(role{releases: between(0.05, 0.3), poison: int64(40 + rng.IntN(60))}))
	s.members[0].pause = 1
	s.members[1].batch = 60

	s = busy("client-rejects", three(role{rejects: between(0, 0.03)}))
	for i, id := range []string{"alpha", "beta", "gamma"} {
		s.members[i].pod = podA
		s.members[i].clientID = id
	}
	bad := &s.members[rng.IntN(3)]
	bad.rejects = between(0.35, 0.7)
	s.want = []wanted{{"outlier", podA, bad.clientID}}

	badFrom := int64(50 + rng.IntN(100))
	s = busy("bad-input", three(role{badFrom: badFrom, badTo: badFrom + int64(10+rng.IntN(80))}))
	s.inputFails = true

	s = add(scenario{name: "small-sample", records: 15, over: 3, members: three(role{})})
	s.members[0].mishap = at(2, leaves, 0)
	s.members[0].releases = 1

	s = add(scenario{name: "pod-hangs", records: 1200, over: 6, members: three(role{})})
	s.members[0].mishap = func(int) mishap { return mishap{hangs, 1.3} }
	s.mishaps = 3
	s.want = []wanted{{"outlier", s.members[0].pod, "worker"}}

	slow := between(1.4, 1.7)
	s = add(scenario{name: "slow-work", records: 90, members: three(role{mishap: func(n int) mishap {
		if n > 3 { // so that the scenario ends
			return mishap{}
		}
		return mishap{works, slow}
	}})})
	s.mishaps = 6
	s.want = []wanted{{kind: "lock_too_short"}}

	nearLock := between(0.4, 0.6)
	add(scenario{name: "work-within-lock", records: 90, members: three(role{mishap: func(int) mishap { return mishap{works, nearLock} }})})

	s = busy("one-freeze", three(role{}))
	s.members[0].mishap = at(2+rng.IntN(5), works, between(1.5, 3))

	s = busy("crash", three(role{releases: 0.05}))
	s.members[0].mishap = at(2+rng.IntN(5), crashes, 0)

	s = busy("deploy", append(three(role{releases: 0.05}), three(role{releases: 0.05, joins: 1})...))
	for i := range 3 {
		s.members[i].mishap = at(3+rng.IntN(10), closes, 0)
	}

	s = busy("no-dead-letters", three(role{rejects: 0.03, poison: int64(60 + rng.IntN(60))}))
	for i := range s.members {
		s.members[i].pod = podBare
	}
	busy("dead-letters", three(role{rejects: 0.03, poison: int64(60 + rng.IntN(60))}))

	add(scenario{name: "markers", records: 10, transactions: true, members: []role{{pod: podBare, clientID: "worker", batch: 20, pause: 0.02}}})

	s = busy("pod-killed", three(role{}))
	s.members[0].pod = podKilled
	s.members[0].mishap = at(2+rng.IntN(3), podDies, 0)
	s.mishaps = 1

	s = busy("pod-stopped", three(role{}))
	s.members[0].pod = podStopped
	s.members[0].mishap = at(2+rng.IntN(3), podLeaves, 0)
	return all
}

// locks returns a length of time.
func (r *run) locks(n float64) time.Duration { return time.Duration(n * float64(r.Lock)) }
