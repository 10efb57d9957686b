package main

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// trial is a workload with its contenders, and the ratios between them that are wanted.
type trial struct {
	workload workload
	peers    []*peer.Peer
	budgets  []report.Budget
	measure  func(name string, round int) error // an error ends all trials
	rounds   int                                // so far
}

// repeat gives all trials the same number of rounds. It then adds rounds for the ratios that are not precise, until the
// time for that is over. Ratios that only inform get what the others leave of that time.
func (b *bench) repeat(trials []*trial, rounds int, extend time.Duration) error {
	for _, t := range trials {
		b.budgets = append(b.budgets, t.budgets...)
	}
	for range rounds {
		for _, t := range trials {
			if err := b.takeTurns(t, t.peers); err != nil {
				return err
			}
		}
	}
	end := time.Now().Add(extend)
	for time.Now().Before(end) {
		wide := b.imprecise(trials)
		if len(wide) == 0 {
			break
		}
		for _, t := range trials {
			rows := slices.DeleteFunc(slices.Clone(wide), func(row report.Budget) bool { return row.Workload != t.workload.name })
			peers := slices.DeleteFunc(slices.Clone(t.peers), func(p *peer.Peer) bool { return !compares(rows, p.Name) })
			if !time.Now().Before(end) {
				break
			}
			if err := b.takeTurns(t, peers); err != nil {
				return err
			}
		}
	}
	return nil
}

// imprecise returns the ratios that get the next rounds.
func (b *bench) imprecise(trials []*trial) []report.Budget {
	var first, secondary []report.Budget
	for _, t := range trials {
		for _, row := range t.budgets {
			switch {
			case row.Precise(b.report):
			case row.Secondary:
				secondary = append(secondary, row)
			default:
				first = append(first, row)
			}
		}
	}
	if len(first) == 0 {
		return secondary
	}
	return first
}

// takeTurns is one round: it measures the contenders in random order.
func (b *bench) takeTurns(t *trial, peers []*peer.Peer) error {
	for _, at := range b.random.Perm(len(peers)) {
		b.say.now("%s, round %d: %s", t.workload.name, t.rounds+1, peers[at].Name)
		if err := t.measure(peers[at].Name, t.rounds); err != nil {
			return err
		}
	}
	t.rounds++
	return nil
}

// compares reports whether one of the rows needs a contender.
func compares(rows []report.Budget, name string) bool {
	return slices.ContainsFunc(rows, func(row report.Budget) bool { return row.Peer == name || row.Against == name })
}
