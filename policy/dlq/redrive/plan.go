package redrive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// planReplay finds out which source records the dead letters stand for, and which of them were replayed. It reads the
// history twice, so that memory depends on the dead letters to read, and not on all that were ever replayed.
func (r *redriver) planReplay(ctx context.Context, spans partitionSpans) error {
	if err := r.loadCatalog(ctx, spans); err != nil {
		return err
	}
	if err := r.adoptLegacyPositions(ctx, spans); err != nil {
		return err
	}
	if err := r.indexDeadLetters(ctx, spans); err != nil || len(r.index.states) == 0 {
		return err
	}

	r.history.nextOffset = 0
	if err := r.history.readToEnd(ctx, !r.DryRun, r.applyHistoryEntry); err != nil {
		return err
	}
	if err := r.markLegacyReplays(ctx); err != nil {
		return err
	}
	return r.watchCompactedKeys(ctx, spans)
}

// loadCatalog reads the topics, and what the history says about single dead letters. It does so once in a run.
// deadLetters has all that the run will read, or is nil for all of Options.Topic.
func (r *redriver) loadCatalog(ctx context.Context, deadLetters partitionSpans) (err error) {
	if r.catalog != nil {
		return nil
	}
	if r.catalog, err = newCatalog(ctx, r.client, r.ConfiguredLimit); err != nil {
		return err
	}
	if err := r.openHistory(ctx); err != nil {
		return err
	}
	if r.Filter.NeedsHistory() {
		if r.historyDenied && !r.history.readable {
			return historyRequiredError("--filter state", kerr.TopicAuthorizationFailed)
		}
		r.catalog.trackReplays()
	}

	if deadLetters == nil && r.Topic != "" {
		if deadLetters, err = listSpans(ctx, r.client, r.Topic, nil); err != nil {
			return err
		}
	}
	if err := r.catalog.keepSourceTopicsOf(ctx, r.history, deadLetters); err != nil {
		return err
	}
	r.catalog.keepSourceTopic(r.Reread, "")
	for i := range r.Records {
		r.catalog.keepSourceTopic(r.Records[i].Topic, r.Records[i].TopicID)
	}

	return r.history.readToEnd(ctx, !r.DryRun, func(entry *history.Entry) {
		r.catalog.addHistoryEntry(entry)
		r.addLegacyPosition(entry)
	})
}

func (r *redriver) openHistory(ctx context.Context) error {
	createFor := cmp.Or(r.Topic, r.Reread)
	if r.DryRun {
		createFor = ""
	}

	h, denied, err := openHistory(ctx, r.client, createFor, r.warnOnce)
	r.history = h
	if err != nil {
		return err
	}
	if h.readable && !h.writable {
		denied = kerr.TopicAuthorizationFailed
	}

	if denied != nil && r.Reread != "" {
		if r.DryRun && h.readable {
			r.warnOnce("without --dry-run, the command needs Write on the topic " + history.Topic)
			return nil
		}
		return historyRequiredError("--reread", denied)
	}

	r.historyDenied = denied != nil
	if r.historyDenied {
		r.warnOnce(fmt.Sprintf("only the committed offsets record what was replayed, so a run with another filter or other flags, or after these offsets have expired, "+
			"replays records again: allow Read, Write and Create on the topic %s (%v)", history.Topic, denied))
		if !h.readable {
			r.warnOnce("discarded dead letters are replayed too, because the history cannot be read")
		}
		return nil
	}

	h.loadConfigs(ctx)
	if cleanup := h.configs["cleanup.policy"]; cleanup != "" && !strings.Contains(cleanup, "compact") {
		r.warnOnce("the topic " + history.Topic +
			" forgets what was replayed when its retention ends: set cleanup.policy=compact")
	}
	return nil
}

// watchCompactedKeys reads the dead letters once more if a target is compacted, for the keys of the records that would
// be replayed.
func (r *redriver) watchCompactedKeys(ctx context.Context, spans partitionSpans) error {
	compacted := false
	for _, t := range r.targets {
		compacted = compacted || (t != nil && t.keys != nil)
	}

	if !compacted {
		return nil
	}

	return spans.clone().forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		if dead := r.catalog.parseDeadLetter(rec, r.To); dead != nil && rec.Key != nil {
			_, state, _ := r.index.lookupState(&dead.source)
			if t := r.targets[dead.source.Target]; state.flags&(flagSelected|flagReplayed) == flagSelected &&
				t != nil && t.keys != nil {
				t.keys.watchKey(dead)
			}
		}
		return nil
	}, r.Scanning)
}

// applyHistoryEntry updates the catalog or the index. A run with its own group counts only what that group has
// replayed.
func (r *redriver) applyHistoryEntry(entry *history.Entry) {
	if entry.Kind != history.Replayed {
		r.catalog.addHistoryEntry(entry)
	} else if r.scope == "" || entry.Group == r.scope {
		r.index.setFlagsIfPresent(entry, flagReplayed)
	}
}

func (r *redriver) warnOnce(text string) {
	if slices.Contains(r.result.Warnings, text) {
		return
	}
	r.result.Warnings = append(r.result.Warnings, text)
	if r.Warn != nil {
		r.Warn(text)
	}
}
