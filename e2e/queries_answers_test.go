package e2e

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// answers computes the expected answers to the queries of docs/queries.md, by their titles. The rows may be in any
// order. A space separates cells, and "-" is null.
var answers = map[string]func([]*event.Event) []string{
	"What was refused, and why?": func(all []*event.Event) []string {
		sum := sums{}
		asked(all, func(e *event.Event, r event.Range) {
			if e.Verdict.State != "accepted" {
				sum.add(r.First, r.Last, who(e), r.Type, e.Verdict.State, e.Verdict.ErrorName)
			}
		})
		return sum.rows()
	},
	"Which records were delivered more than three times?": cameOften,
	"How did hold times change?":                          held,
	"What did a member do before it crashed?":             vanished,
	"Which acknowledgements were late, or odd?": func(all []*event.Event) []string {
		sum := sums{}
		for _, e := range all {
			for _, a := range e.Anomalies {
				sum.add(1, 1, a, who(e), e.Verdict.State, e.Verdict.ErrorName)
			}
		}
		return sum.rows()
	},
	"What became of dead letters?": latestLetters,
}

// latestLetters counts records by what the latest line says about their dead letter.
func latestLetters(all []*event.Event) []string {
	type record struct {
		group, topicID string
		partition      int32
		offset         event.Offset
	}
	latest := map[record][]string{}
	for _, e := range slices.SortedStableFunc(slices.Values(all), func(a, b *event.Event) int { return a.At().Compare(b.At()) }) {
		for _, letters := range e.DeadLetters {
			for _, r := range letters.Ranges {
				for offset := r.First; offset <= r.Last; offset++ {
					latest[record{e.Target.Group, e.Target.TopicID, e.Target.Partition, offset}] = []string{e.Target.Group, letters.Topic, letters.State, letters.Payload}
				}
			}
		}
	}
	sum := sums{}
	for _, cells := range latest {
		sum.add(1, 1, cells...)
	}
	return sum.rows()
}

// sums counts records. The key is the row's cells before the count.
type sums map[string]uint64

func (s sums) add(first, last event.Offset, cells ...string) {
	s[strings.Join(cells, " ")] += uint64(last-first) + 1
}

func (s sums) rows() (rows []string) {
	for cells, n := range s {
		rows = append(rows, fmt.Sprint(cells, " ", n))
	}
	return rows
}

// asked visits the requested acknowledgements, without the malformed and the superseded ones.
func asked(all []*event.Event, visit func(*event.Event, event.Range)) {
	for _, e := range all {
		for _, r := range e.Ack.Asked {
			if r.Type != "" && !r.Superseded {
				visit(e, r)
			}
		}
	}
}

// who returns the proxy, the client and its group.
func who(e *event.Event) string {
	return e.Proxy.Instance + " " + *e.Actor.Claimed.ClientID + " " + e.Target.Group
}

func stamp(at time.Time) string { return at.Format("2006-01-02 15:04:05.999999") }

func millis(ms float64) string {
	if ms == math.Trunc(ms) {
		return fmt.Sprintf("%.1f", ms)
	}
	return fmt.Sprint(ms)
}

// at returns the time of an event.
func at(e *event.Event) time.Time {
	if e.Time.Event != nil {
		return *e.Time.Event
	}
	return e.Time.Request
}

// place returns the row cells that identify a record.
func place(e *event.Event, o event.Offset) string {
	return fmt.Sprint(e.Target.Group, " ", e.Target.Topic, " ", e.Target.Partition, " ", o)
}

func cameOften(all []*event.Event) (rows []string) {
	often := map[string]string{}
	for _, e := range all {
		for _, r := range e.Lease.Ranges {
			for o := r.First; e.Type == "share.acquire" && r.Count > 3 && o <= r.Last; o++ {
				often[place(e, o)] = fmt.Sprint(r.Count, " ", e.Proxy.Instance, " ", *e.Actor.Claimed.ClientID) // delivery counts only increase
			}
		}
	}
	for record, last := range often {
		rows = append(rows, record+" "+last)
	}
	return rows
}

// held follows each delivery of a record. No lock of the log expires without a lock_timeout.
func held(all []*event.Event) (rows []string) {
	type delivery struct{ row, record, acquired string }
	of := func(e *event.Event, acquired time.Time, o event.Offset) delivery {
		return delivery{fmt.Sprint(stamp(acquired.Truncate(time.Hour)), " ", e.Proxy.Instance, " ", e.Target.Group), place(e, o), stamp(acquired)}
	}
	holds := map[delivery]float64{}
	for _, e := range all {
		for _, d := range e.Lease.Ranges {
			for o := d.First; e.Lease.Reason == "lock_timeout" && o <= d.Last; o++ {
				holds[of(e, d.Acquired, o)] = *d.LockMs
			}
		}
	}
	asked(all, func(e *event.Event, r event.Range) {
		for _, d := range e.Ack.Delivery {
			for o := max(r.First, d.First); r.Type != "renew" && o <= min(r.Last, d.Last); o++ {
				holds[of(e, d.Acquired, o)] = d.HeldMs
			}
		}
	})
	times := map[string][]float64{}
	for d, ms := range holds {
		times[d.row] = append(times[d.row], ms)
	}
	for row, t := range times {
		slices.Sort(t)
		at := func(percent int) string { return millis(t[(len(t)*percent+99)/100-1]) }
		rows = append(rows, fmt.Sprint(row, " ", len(t), " ", at(50), " ", at(99)))
	}
	return rows
}

func vanished(all []*event.Event) (rows []string) {
	member := ""
	for _, e := range all {
		if e.Lease.Reason == "connection_closed" {
			member = e.Actor.MemberID
		}
	}
	for _, e := range all {
		if e.Actor.MemberID != member {
			continue
		}
		row := func(what string, first, last event.Offset, state, why string) {
			rows = append(rows, fmt.Sprint(stamp(at(e)), " ", e.Proxy.Instance, " ", *e.Actor.Claimed.ClientID, " ", what, " ", e.Target.Topic, " ", e.Target.Partition, " ",
				first, " ", last, " ", state, " ", why))
		}
		for _, r := range e.Ack.Asked {
			row(r.Type, r.First, r.Last, e.Verdict.State, e.Verdict.ErrorName)
		}
		for _, r := range e.Lease.Ranges {
			why := e.Lease.Reason
			if why == "" {
				why = "-"
			}
			row(strings.TrimPrefix(e.Type, "share."), r.First, r.Last, "-", why)
		}
	}
	return rows
}
