package redrive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// plan finds out which source records the dead letters stand for, and which of them were replayed. It reads the history twice, so that memory depends on the dead letters to read, and not on all that were ever replayed.
func (r *run) plan(ctx context.Context, positions positions) error {
	if err := r.loadCatalog(ctx); err != nil {
		return err
	}
	if err := r.adoptLegacyPositions(ctx, positions); err != nil {
		return err
	}
	if err := r.indexLetters(ctx, positions); err != nil || len(r.index.states) == 0 {
		return err
	}
	r.history.next = 0
	if err := r.history.catchUp(ctx, !r.DryRun, r.apply); err != nil {
		return err
	}
	if err := r.markLegacyReturns(ctx); err != nil {
		return err
	}
	return r.watchKeys(ctx, positions)
}

// loadCatalog reads the topics, and what the history says about single dead letters. It does so once in a run.
func (r *run) loadCatalog(ctx context.Context) (err error) {
	if r.catalog != nil {
		return nil
	}
	if r.catalog, err = newCatalog(ctx, r.client); err != nil {
		return err
	}
	if err := r.openHistory(ctx); err != nil {
		return err
	}
	return r.history.catchUp(ctx, !r.DryRun, func(e *history.Entry) {
		r.catalog.add(e)
		r.addLegacyPosition(e)
	})
}

func (r *run) openHistory(ctx context.Context) error {
	createFor := cmp.Or(r.Topic, r.Reread)
	if r.DryRun {
		createFor = ""
	}
	h, denied, err := openHistory(ctx, r.client, createFor, r.warn)
	r.history = h
	if err != nil {
		return err
	}
	if h.readable && !h.writable {
		denied = kerr.TopicAuthorizationFailed
	}
	if denied != nil && r.Reread != "" {
		if r.DryRun && h.readable {
			r.warn("without --dry-run, the command needs Write on the topic " + history.Topic)
			return nil
		}
		return historyRequiredError("--reread", denied)
	}
	r.historyDenied = denied != nil
	if r.historyDenied {
		r.warn(fmt.Sprintf("only the committed offsets record what was replayed, so a run with another filter or other flags, or after these offsets have expired, "+
			"replays records again: allow Read, Write and Create on the topic %s (%v)", history.Topic, denied))
		if !h.readable {
			r.warn("discarded dead letters are replayed too, because the history cannot be read")
		}
		return nil
	}
	configs, _ := kafkaclient.Configs(ctx, r.client, kmsg.ConfigResourceTypeTopic, history.Topic) // only for the warning
	if cleanup := configs["cleanup.policy"]; cleanup != "" && !strings.Contains(cleanup, "compact") {
		r.warn("the topic " + history.Topic + " forgets what was replayed when its retention ends: set cleanup.policy=compact")
	}
	return nil
}

// indexLetters reads the dead letters once ahead of the run, because the fullest one of a record may come last.
func (r *run) indexLetters(ctx context.Context, positions positions) error {
	ahead := positions.copy()
	return ahead.scan(ctx, r.client, func(rec *kgo.Record) error {
		l := r.catalog.read(rec, r.To)
		if l == nil || l.Version > letter.Version {
			return nil
		}
		if r.Filter.selectsLater(l, r.now) {
			ahead.stop(rec)
			positions.stop(rec)
			return nil
		}
		key, s, _ := r.index.find(&l.source)
		s.rank = max(s.rank, l.rank)
		if r.scope != "" && l.Group == r.scope { // the brokers may not list that group
			return r.scopeIsTaken()
		}
		if group := r.bystanders.bit(l); r.needsReplay(l) {
			s.groups |= group
		}
		if r.needsReplay(l) && r.Filter.selects(l, r.now) {
			s.flags |= selected
		}
		if s.flags&selected != 0 || l.rank > 0 {
			r.index.states[key] = s
		}
		if s.flags&selected == 0 {
			return nil
		}
		_, err := r.target(ctx, l.source.Target)
		return err
	}, r.Scanning)
}

// watchKeys reads the dead letters once more if a target is compacted, for the keys of the records that would be replayed.
func (r *run) watchKeys(ctx context.Context, positions positions) error {
	compacted := false
	for _, t := range r.targets {
		compacted = compacted || t != nil && t.keys != nil
	}
	if !compacted {
		return nil
	}
	return positions.copy().scan(ctx, r.client, func(rec *kgo.Record) error {
		if l := r.catalog.read(rec, r.To); l != nil && rec.Key != nil {
			_, s, _ := r.index.find(&l.source)
			if t := r.targets[l.source.Target]; s.flags&(selected|returned) == selected && t != nil && t.keys != nil {
				t.keys.watch(l)
			}
		}
		return nil
	}, r.Scanning)
}

// apply updates the catalog or the index. A run with its own group counts only what that group has replayed.
func (r *run) apply(e *history.Entry) {
	if e.Kind != history.Returned {
		r.catalog.add(e)
	} else if r.scope == "" || e.Group == r.scope {
		r.index.mark(e, returned)
	}
}

func (r *run) warn(text string) {
	if slices.Contains(r.result.Warnings, text) {
		return
	}
	r.result.Warnings = append(r.result.Warnings, text)
	if r.Warn != nil {
		r.Warn(text)
	}
}
