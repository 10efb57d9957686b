package story

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// Limits of a folded list.
const (
	maxKinds   = 8 // kinds of items that keep their first and last item
	minOmitted = 3 // a shorter stretch takes no more room than a sentence about it
)

// Stretch is a part of a list: items that are shown one by one, or that are only counted.
type Stretch[T any] struct {
	Items   []T
	Omitted bool
}

// foldRepetitions splits a list so that a bounded number of its items is shown: edge items at each end, and the first
// and the last item of each kind. So a rare event stays visible among thousands of equal ones.
func foldRepetitions[T any, K comparable](items []T, keepAtEachEnd int, kindOf func(T) K) []Stretch[T] {
	keep := make([]bool, len(items))
	lastOfKind := map[K]int{}
	for i, item := range items {
		kind := kindOf(item)
		_, known := lastOfKind[kind]
		isFirst := !known && len(lastOfKind) < maxKinds
		if known || isFirst {
			lastOfKind[kind] = i
		}
		keep[i] = isFirst || i < keepAtEachEnd || i >= len(items)-keepAtEachEnd
	}

	for _, i := range lastOfKind {
		keep[i] = true
	}

	var stretches []Stretch[T]
	for from := 0; from < len(items); {
		to := from + 1
		for to < len(items) && keep[to] == keep[from] {
			to++
		}
		stretches = append(stretches, Stretch[T]{Items: items[from:to], Omitted: !keep[from] && to-from >= minOmitted})
		from = to
	}
	return stretches
}

// stepKind is what two steps must share to be repetitions of each other.
type stepKind struct {
	eventType, reason               string
	clientAckType, forwardedAckType string
	verdict, errorName              string
	late, hasDeadLetter             bool
}

func kindOfStep(s Step) stepKind {
	e := s.Event
	return stepKind{
		eventType:        e.Type,
		reason:           e.Lease.Reason,
		clientAckType:    s.ClientAckType,
		forwardedAckType: s.ForwardedAckType,
		verdict:          e.Verdict.State,
		errorName:        e.Verdict.ErrorName,
		late:             s.Late,
		hasDeadLetter:    s.DeadLetter != nil,
	}
}

// FoldedSteps returns the steps, with repetitions such as Renews omitted.
func (d *Delivery) FoldedSteps() []Stretch[Step] { return foldRepetitions(d.Steps, 1, kindOfStep) }

// FoldedDeliveries returns the deliveries. It omits some only if there are more than any delivery limit allows, which
// takes resets of the group or changes of the leader.
func (s *Story) FoldedDeliveries() []Stretch[*Delivery] {
	const (
		maxWhole = 30
		edge     = 5
	)
	if len(s.Deliveries) <= maxWhole {
		return []Stretch[*Delivery]{{Items: s.Deliveries}}
	}

	type deliveryKind struct {
		state    State
		lastStep stepKind
	}

	stretches := foldRepetitions(s.Deliveries, edge, func(d *Delivery) deliveryKind {
		kind := deliveryKind{state: d.State}
		if len(d.Steps) > 0 {
			kind.lastStep = kindOfStep(d.Steps[len(d.Steps)-1])
		}
		return kind
	})
	return unfoldDelivery(stretches, s.Last)
}

// unfoldDelivery splits the stretch that omits a delivery, if there is one.
func unfoldDelivery(stretches []Stretch[*Delivery], wanted *Delivery) []Stretch[*Delivery] {
	var result []Stretch[*Delivery]
	add := func(items []*Delivery) {
		if len(items) > 0 {
			result = append(result, Stretch[*Delivery]{Items: items, Omitted: len(items) >= minOmitted})
		}
	}

	for _, stretch := range stretches {
		i := slices.Index(stretch.Items, wanted)
		if i < 0 || !stretch.Omitted {
			result = append(result, stretch)
			continue
		}
		add(stretch.Items[:i])
		add(stretch.Items[i : i+1])
		add(stretch.Items[i+1:])
	}

	return result
}

// collapseMiddleGaps replaces the middle of a long list of gaps with one gap that covers their time.
func collapseMiddleGaps(gaps []coverage.Gap) []coverage.Gap {
	const edge = 10
	if len(gaps) < 2*edge+minOmitted {
		return gaps
	}

	middle := gaps[edge : len(gaps)-edge]
	all := coverage.Gap{
		What: fmt.Sprintf("what %s %s", english.Count(len(middle), "more gap"),
			english.OneOrMany(len(middle), "hides", "hide")),
		From:  middle[0].From,
		To:    middle[0].To,
		Proxy: middle[0].Proxy,
	}

	for _, gap := range middle[1:] {
		// A zero time is unknown, and makes that end of the sum unknown, too.
		if gap.From.Before(all.From) {
			all.From = gap.From
		}
		if gap.To.IsZero() || (!all.To.IsZero() && gap.To.After(all.To)) {
			all.To = gap.To
		}
		if gap.Proxy != all.Proxy {
			all.Proxy = ""
		}
	}

	return slices.Concat(gaps[:edge], []coverage.Gap{all}, gaps[len(gaps)-edge:])
}
