package main

import (
	"context"
	"log"
	"os"

	"github.com/ackproxy/ackproxy/e2e/client"
)

// attempt says which run of its step a period belongs to.
type attempt uint8

const (
	first      attempt = iota
	firstOfTwo         // the repeat decides the comparison with the direct members; all else still counts
	second
)

// title returns the name of a period in the tables.
func (p period) title() string {
	if p.attempt == second {
		return p.name + " (repeat)"
	}
	return p.name
}

// rowFunc returns how the members of a library fared in a period.
type rowFunc func(client.Kind, period, *evidence) row

// runWithRepeat runs a step, and once more if it has failed only the comparison with the direct members. It returns the
// periods of both runs.
func runWithRepeat(rowOf rowFunc, runStep func(attempt) ([]period, error)) ([]period, error) {
	periods, err := runStep(first)
	if err != nil || !failsOnlyComparison(rowOf, periods) {
		return periods, err
	}
	for i := range periods {
		periods[i].attempt = firstOfTwo
	}
	again, err := runStep(second)
	return append(periods, again...), err
}

// failsOnlyComparison knows only what shows during the run. The ledgers of both attempts are judged at its end.
func failsOnlyComparison(rowOf rowFunc, periods []period) (fails bool) {
	for _, p := range periods {
		for _, kind := range client.Kinds {
			found := rowOf(kind, p, nil).judge(kind, p)
			if found.certain != nil {
				return false
			}
			fails = fails || found.comparison != nil
		}
	}
	return fails
}

// runAttempt runs a step, and prints its pauses.
func (r *rig) runAttempt(ctx context.Context, s step, a attempt) ([]period, error) {
	if a == second {
		log.Printf("%s has failed only the comparison with the direct members, and is repeated once", s)
		r.awaitQuiet(ctx) // an alert that still fires cannot fire again
	}
	periods, err := r.runStep(ctx, s)
	if err != nil {
		return nil, err
	}
	for i := range periods {
		periods[i].attempt = a
	}
	r.printTable(os.Stderr, periods, nil)
	return periods, nil
}
