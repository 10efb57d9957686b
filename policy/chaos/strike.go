package chaos

import (
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// covers reports whether a rule applies to a request. It records the reason of a miss, and ignores the records that the request acknowledges.
func (a *armed) covers(r *policy.Request) bool {
	m := &a.Match
	if api, ok := apiOf[r.Carrier]; !ok || !slices.Contains(m.apis(), api) || a.misses(otherClient, !m.selector().MatchesMember(r)) {
		return false
	}
	if len(r.Partitions) > 0 {
		return !a.misses(otherTarget, m.Acknowledgements == none)
	}
	needsAcks := m.Acknowledgements == some || m.selects() || a.Do.Error.name != "" || a.Do.Hold > 0
	return !a.misses(noAcknowledgement, needsAcks)
}

// coversPartition reports whether a rule applies to the acknowledgements for a partition.
func (m *Match) coversPartition(p *policy.Partition) bool {
	s := m.selector()
	return !p.Malformed && s.MatchesPartition(p.Index) && s.MatchesTopic(p.Topic, p.TopicID) &&
		slices.ContainsFunc(p.Ranges, func(r policy.Range) bool { return s.MatchesType(r.Type) && s.MatchesOffsets(r.First, r.Last) })
}

var apiOf = map[policy.Carrier]API{policy.ShareFetch: ShareFetch, policy.ShareAcknowledge: ShareAcknowledge, policy.NoCarrier: ShareGroupHeartbeat}

// matchesDeliveryCount accepts only first deliveries, unless the rule names delivery counts.
func (m *Match) mayCount(count int16) bool {
	if m.DeliveryCount == nil {
		return count == 1
	}
	return m.selector().MatchesCount(count)
}

// armed is a rule with its counts. The policy's lock guards it.
type armed struct {
	*Rule
	description string
	seed        uint64
	matched     int // how often the rule has matched
	struck      int // how many faults it has injected
	spared      int // how many faults a limit has prevented
	nearest     miss

	shortened   int // delays that a lock has limited
	delaysUntil time.Time
}

// decideInjection counts a match, and decides whether it gets a fault. The random choice depends on matchKey, so that it is the same in each run, whatever else happens.
func (a *armed) strikes(what string, since time.Duration, most *Limits) bool {
	w := &a.When
	a.nearest = notDue
	if w.Between != nil && (since < w.Between.from || since >= w.Between.to) {
		return false
	}
	a.matched++
	hit := true
	switch {
	case w.Once:
		hit = a.matched == 1
	case w.Nth > 0:
		hit = a.matched == w.Nth
	case w.Every > 0:
		hit = a.matched%w.Every == 0
	case w.First > 0:
		hit = a.matched <= w.First
	case w.Probability > 0:
		hit = a.random(what) < float64(w.Probability)
	}
	if !hit || w.Times > 0 && a.struck >= w.Times {
		return false
	}
	if !most.allow(a.struck, a.matched) {
		a.spared++
		return false
	}
	a.struck++
	return true
}

// random returns a number from 0 to 1. It depends only on the seed, the rule and matchKey.
func (a *armed) random(what string) float64 {
	h := fnv.New64a()
	h.Write([]byte(a.Name + "\x00" + what))
	return rand.New(rand.NewPCG(a.seed, h.Sum64())).Float64()
}

// pause returns how long the rule delays a request or a response.
func (a *armed) pause(what string) time.Duration {
	return a.Do.Delay + time.Duration(a.random("jitter "+what)*float64(a.Do.Jitter))
}

// turn identifies a match by its number. It is for matches that have no better identification.
func (a *armed) turn() string { return strconv.Itoa(a.matched) }

// nameOf identifies the acknowledgements for a partition. It does not use topic ids and member ids, because those
// differ in each run.
func nameOf(r *policy.Request, p *policy.Partition) string {
	b := append(append(make([]byte, 0, 64), r.GroupID...), 0)
	b = append(append(b, p.Topic...), 0)
	b = strconv.AppendInt(b, int64(p.Index), 10)
	b = strconv.AppendInt(append(b, 0), p.Ranges[0].First, 10)
	if len(p.Acquired) > 0 {
		b = strconv.AppendInt(append(b, 0), int64(p.Acquired[0].DeliveryCount), 10)
	}
	return string(b)
}

// Limits restrict the faults of an armed scenario. The zero value has no limits.
type Limits struct {
	Ratio float64 // greatest share of the matches that a rule may affect
	Times int     // greatest number of faults for each rule
}

// allowsAnotherFault ignores Ratio for the first fault.
func (l *Limits) allow(struck, matched int) bool {
	times := l.Times
	ratio := l.Ratio
	if times == 0 {
		times = math.MaxInt
	}
	withinRatio := ratio == 0 || struck == 0 || float64(struck+1) <= ratio*float64(matched)
	return struck < times && withinRatio
}
