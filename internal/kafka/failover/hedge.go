// Package failover keeps an unresponsive broker from holding anybody up. The proxy and its own Kafka clients share it.
//
// A lost node sends no reset, so every attempt to reach it takes a whole time-out. [First] tries the next address
// meanwhile. A Monitor remembers which addresses are unresponsive. Known has the brokers that can stand in for the
// bootstrap brokers.
//
// A slow broker needs the opposite: more time, and fewer connections. Health tells the two apart, so read it first.
package failover

import (
	"context"
	"errors"
	"strings"
	"time"
)

// HedgeDelay is the head start of an address over the next one. RFC 8305 recommends this value.
const HedgeDelay = 250 * time.Millisecond

var (
	errNoAddress = errors.New("no address is known")
	errOvertaken = errors.New("another address has answered first")
)

// First returns the result of the first candidate that succeeds, or else all errors in the order of the candidates. The
// next attempt begins after delay, or when one fails. discard gets the results that come too late, and may be nil.
//
// First waits for the attempts that it cancels, so try must return when its context ends.
func First[C, T any](
	ctx context.Context,
	candidates []C,
	delay time.Duration,
	try func(context.Context, C) (T, error),
	discard func(T),
) (winner T, err error) {
	switch len(candidates) {
	case 0:
		return winner, errNoAddress
	case 1:
		return try(ctx, candidates[0])
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	results := make([]T, len(candidates))
	errs := make([]error, len(candidates))
	ended := make(chan int)
	started := 0
	running := 0
	won := false

	for {
		var next <-chan time.Time
		if !won && started < len(candidates) {
			go func(i int) {
				results[i], errs[i] = try(ctx, candidates[i])
				ended <- i
			}(started)
			started++
			running++
			next = time.After(delay)
		}

		if running == 0 {
			break
		}

		select {
		case <-next:
		case i := <-ended:
			running--
			switch {
			case errs[i] != nil:
			case !won:
				winner = results[i]
				won = true
				cancel(errOvertaken)
			case discard != nil:
				discard(results[i])
			}
		}
	}

	if !won {
		return winner, candidateErrors(errs)
	}
	return winner, nil
}

// candidateErrors has an error for each candidate.
type candidateErrors []error

// Error gives all errors on one line.
func (e candidateErrors) Error() string {
	return strings.ReplaceAll(errors.Join(e...).Error(), "\n", "; ")
}

// Unwrap returns the errors.
func (e candidateErrors) Unwrap() []error { return e }

// FirstError returns the error of the first candidate, from an error of First.
func FirstError(err error) error {
	if all, ok := err.(candidateErrors); ok {
		return FirstError(all[0])
	}
	return err
}
