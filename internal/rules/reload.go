package rules

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// pollInterval is how often the file is read. Its content counts, not its time or inode, so any way to replace it
// works.
const pollInterval = time.Second

// fileSnapshot is the result of reading the file once.
type fileSnapshot struct{ path, text, failure string }

func readSnapshot(path string) fileSnapshot {
	text, err := ReadFile(path)
	if err != nil {
		return fileSnapshot{path: path, failure: err.Error()}
	}
	return fileSnapshot{path: path, text: string(text)}
}

// parseRules also warns of losses, unless dlq is nil.
func (s fileSnapshot) parseRules(dlq *DLQSupport) (set *Set, warnings []error, err error) {
	if s.failure != "" {
		return nil, nil, fmt.Errorf("%s cannot be read: %s", s.path, s.failure)
	}
	rules, problems := Parse([]byte(s.text))
	if len(problems.All) > 0 {
		return nil, nil, errors.Join(s.prefixWithFilePositions(problems.All)...)
	}
	if dlq != nil {
		WarnOfLosses(rules, *dlq, problems)
	}
	return newSet(s.path, []byte(s.text), rules), s.prefixWithFilePositions(problems.Warnings), nil
}

func (s fileSnapshot) prefixWithFilePositions(mistakes []*settings.Mistake) (all []error) {
	for _, m := range mistakes {
		all = append(all, fmt.Errorf("%s:%d:%d: %w", s.path, max(m.Line, 1), max(m.Column, 1), m))
	}
	return all
}

// loadInitialSet returns the rules with which the policy starts.
func (p *Policy) loadInitialSet(path string) (*Set, error) {
	file := readSnapshot(path)
	set, _, err := file.parseRules(nil)
	if err == nil {
		p.saveLastGoodRules(file)
		return set, nil
	}

	set, copyErr := readLastGood(p.options.StateDir, p.name, path)
	if copyErr != nil {
		return nil, err
	}

	p.fileBroken.Store(true)
	return set, nil
}

// Watch follows the file until Close. It calls announce with the present rules, and with each later set before that
// takes effect.
func (p *Policy) Watch(announce func(*Set)) {
	set := p.set.Load()
	announce(set)
	if set.File == "" {
		return
	}

	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.watching.Go(func() {
		type snapshots struct{ rules, ended fileSnapshot }
		var previous, handled snapshots
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(pollInterval):
			}

			// Half of a file can be valid, and lack a dry_run. So a text counts only when it was read twice in a row.
			now := snapshots{rules: readSnapshot(set.File), ended: readEndedRulesFile(set.File)}
			if now == previous && now != handled {
				p.reloadRules(now.rules, now.ended, announce)
				handled = now
			}
			previous = now
		}
	})
}

func (p *Policy) reloadRules(file, endedRulesFile fileSnapshot, onNewRules func(*Set)) {
	log := &p.options.Log
	dlq := &p.options.DLQ
	if p.options.DryRun {
		dlq = nil
	}

	set, warnings, err := file.parseRules(dlq)
	wasBroken := p.fileBroken.Swap(err != nil)
	switch {
	case err != nil:
		log.Warn().Err(err).
			Msg("the file of rules cannot be used: the previous rules stay active, but a proxy without a saved copy of them will not start")
	case set.SHA256 != p.set.Load().SHA256:
		for _, warning := range warnings {
			log.Warn().Msg(warning.Error())
		}
		onNewRules(set)
		p.endedFile = endedRulesFile
		p.activateSet(set)
		p.saveLastGoodRules(file)
	case endedRulesFile != p.endedFile:
		p.endedFile = endedRulesFile
		p.activateSet(set)
	case wasBroken:
		log.Info().Msg("the file of rules can be used again, and contains the active rules")
	}
}

// Close ends Watch.
func (p *Policy) Close() {
	p.stop()
	p.watching.Wait()
}
