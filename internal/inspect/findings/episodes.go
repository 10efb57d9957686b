package findings

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"
)

// This file decides when trouble begins and ends.

const (
	second = int64(time.Second / time.Microsecond)
	minute = 60 * second
	// lasting is how long trouble must last to be more than a blip, which redeliveries are there to bridge.
	lasting = 20 * second
)

// span is the time of some trouble.
type span struct {
	from, to int64
	ongoing  bool // nothing shows that it has ended
}

func (s span) overlaps(o span) bool {
	return (o.ongoing || s.from < o.to) && (s.ongoing || o.from < s.to)
}

func (s span) length() int64 { return s.to - s.from }

// extended returns the span with a later end.
func (s span) extended(by int64) span { return span{s.from, s.to + by, s.ongoing} }

// tense returns the words for what goes on, or for what has ended.
func (s span) tense(present, past string) string {
	if s.ongoing {
		return present
	}
	return past
}

// spanOfEvents returns the span of single events in a topic. They have ended once the next one is long overdue.
func (v *view) spanOfEvents(t *topic, first, last, events int64) span {
	overdue := min(5*(last-first)/max(events-1, 1), longestPause)
	return span{first, last + 1, v.presentOf(t)-last < max(overdue, 2*t.lock, minute)}
}

// longestPause is the longest time between two events or episodes of the same trouble.
const longestPause = 5 * minute

// noteRecurrences lets trouble that comes and goes go on, until its next episode is overdue.
func (v *view) noteRecurrences(found []Finding) {
	type subject struct {
		group, topic, proxy, client string
		cause                       Cause
	}
	bySubject := map[subject][]*Finding{}
	for i := range found {
		if f := &found[i]; f.span.ongoing || !f.closed && f.span.length() >= lasting {
			key := subject{f.Group, f.Topic, f.Proxy, f.ClientID, f.soleCause()}
			bySubject[key] = append(bySubject[key], f)
		}
	}
	for _, all := range bySubject {
		slices.SortFunc(all, func(a, b *Finding) int { return cmp.Compare(a.span.to, b.span.to) })
		if len(all) < 2 || slices.ContainsFunc(all, func(f *Finding) bool { return f.span.ongoing }) {
			continue
		}
		previous, last := all[len(all)-2], all[len(all)-1]
		pause := last.span.from - previous.span.to
		if 0 < pause && pause <= longestPause && v.now-last.span.to < pause+pause/2+lasting {
			last.span.ongoing = true
			last.Evidence = append(last.Evidence, fmt.Sprintf("It comes and goes: this was episode %d, after a pause of %s.", len(all), duration(pause)))
		}
	}
}

// episode is a run of strata in which a fault goes beyond the tolerable.
type episode struct {
	span
	first, end int // indexes of the strata
	own        sample
}

// episodes returns all episodes, oldest first. It is Page's cumulative sum of excess: an episode runs to the peak of the sum.
// It has ended if the sum is back at zero, or if the time since the peak is better beyond chance.
func episodes(strata []stratum, f fault, excess func(*stratum) float64) (all []episode) {
	for next := 0; next < len(strata); {
		e := episode{span: span{from: strata[next].start, ongoing: true}, first: next}
		var sum, peak float64
		var since sample
		for i := next; i < len(strata) && e.ongoing; i++ {
			sum += excess(&strata[i])
			since.add(&strata[i].own)
			if sum > peak {
				peak = sum
				e.end = i + 1
				e.to = strata[i].end
				e.own.add(&since)
				since = sample{}
			}
			recovered := strata[i].end-e.to >= lasting && f.evidence(&e.own, &since) >= minEvidence
			e.ongoing = sum > 0 && !recovered
		}
		if peak > 0 {
			all = append(all, e)
		}
		if e.ongoing {
			break
		}
		next = max(e.end, next+1)
	}
	return all
}

// evidence returns the logarithm of the likelihood ratio for "the samples differ". Each batch is one trial.
func (f fault) evidence(a, b *sample) float64 {
	switch {
	case a.allBatches == 0 || b.allBatches == 0:
		return 0
	case f == slowness:
		return slowEvidence(a, b)
	}
	return rateEvidence(a.rate(), a.trials(), b.rate(), b.trials())
}

// trials returns Kish's effective number of batches: a few large ones can decide a rate.
func (s *sample) trials() int64 {
	records := float64(s.records)
	return int64(min(math.Ceil(records*records/max(s.recordsSquared, 1)), float64(s.allBatches)))
}

// rateEvidence is evidence for two rates, each of so many independent trials.
func rateEvidence(p float64, pTrials int64, q float64, qTrials int64) float64 {
	entropy := func(p float64) float64 {
		if p <= 0 || p >= 1 {
			return 0
		}
		return -p*math.Log(p) - (1-p)*math.Log(1-p)
	}
	n, m := float64(pTrials), float64(qTrials)
	return (n+m)*entropy((n*p+m*q)/max(n+m, 1)) - n*entropy(p) - m*entropy(q)
}

// above returns the excess over a share of the records.
func above(share float64) func(*stratum) float64 {
	return func(s *stratum) float64 { return float64(s.own.faulty) - share*float64(s.own.records) }
}

// periodTries returns how many tries the choice of a period counts for. Periods that overlap are nearly the same try,
// so their number counts by its logarithm.
func periodTries(strata []stratum) int { return 1 + bits.Len(uint(len(strata))) }
