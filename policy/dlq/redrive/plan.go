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

// planReplay finds out which source records the dead letters stand for, and which of them to replay. It returns the part
// of the topic that has them.
func (r *redriver) planReplay(ctx context.Context, all partitionSpans) (partitionSpans, error) {
	if err := r.openHistory(ctx); err != nil {
		return nil, err
	}

	spans := all.clone()
	if !r.wantsClosedLetters() {
		if err := r.skipClosedPrefixes(ctx, spans); err != nil || spans.isFullyRead() {
			return spans, err
		}
	}
	if err := r.loadCatalog(ctx, spans); err != nil {
		return nil, err
	}
	if err := r.indexDeadLetters(ctx, spans); err != nil {
		return nil, err
	}

	// A closed dead letter may be the fullest one of an open record.
	if spans.skipsPartOf(all) && r.selectsIncompleteLetter() {
		spans = all
		r.catalog = nil
		r.index = newRecordIndex()
		r.selectedRecords = r.result.Redriven
		if err := r.loadCatalog(ctx, spans); err != nil {
			return nil, err
		}
		if err := r.indexDeadLetters(ctx, spans); err != nil {
			return nil, err
		}
	}

	if r.wantsClosedLetters() { // the index has to know which of them have reached this target
		if err := r.history.readFromStart(ctx, !r.DryRun, r.applyHistoryEntry); err != nil {
			return nil, err
		}
	}
	return spans, r.watchCompactedKeys(ctx, spans)
}

func (r *redriver) selectsIncompleteLetter() bool {
	return slices.ContainsFunc(r.letters, func(l indexedLetter) bool {
		return l.isSelected && r.index.states[l.key].payloadRank < rankComplete
	})
}

// loadCatalog reads the topics, and what the history says about single dead letters. It does so once in a run.
// deadLetters has all that the run will read, or is nil for all of Options.Topic.
func (r *redriver) loadCatalog(ctx context.Context, deadLetters partitionSpans) (err error) {
	if r.catalog != nil {
		return nil
	}
	if err := r.listTopics(ctx); err != nil {
		return err
	}
	r.catalog = r.topics
	r.topics = nil
	r.catalog.findRoute = r.FindRoute
	r.catalog.onlyRecords = r.onlyRecords
	if err := r.openHistory(ctx); err != nil {
		return err
	}
	r.catalog.trackReplays()
	r.catalog.exclusions = newExclusions(r.Filter)

	if deadLetters == nil && r.Topic != "" {
		if deadLetters, err = r.listLetterSpans(ctx); err != nil {
			return err
		}
	}
	if err := r.catalog.keepSourceTopicsOf(ctx, r.history, deadLetters); err != nil {
		return err
	}
	r.catalog.keepSourceTopic(r.To, "") // for the copies of other runs
	r.catalog.keepSourceTopic(r.Reread, "")
	for i := range r.Records {
		r.catalog.keepSourceTopic(r.Records[i].Topic, r.Records[i].TopicID)
	}

	if err := r.history.readFromStart(ctx, !r.DryRun, r.catalog.addHistoryEntry); err != nil || r.Topic == "" {
		return err
	}
	unsaved, err := r.catalog.loadOldPositions(ctx, r.client, r.Topic)
	if err != nil {
		return err
	}
	return r.saveHistoryEntries(ctx, unsaved)
}

// listTopics begins a catalog, unless the run has one.
func (r *redriver) listTopics(ctx context.Context) (err error) {
	if r.catalog == nil && r.topics == nil {
		r.topics, err = newCatalog(ctx, r.client, r.ConfiguredLimit)
	}
	return err
}

func (r *redriver) listLetterSpans(ctx context.Context) (partitionSpans, error) {
	if err := r.listTopics(ctx); err != nil {
		return nil, err
	}
	return cmp.Or(r.catalog, r.topics).listLetterSpans(ctx, r.client, r.Topic)
}

// openHistory does so once in a run.
func (r *redriver) openHistory(ctx context.Context) error {
	if r.history != nil {
		return nil
	}
	createFor := cmp.Or(r.Topic, r.Reread)
	if r.DryRun {
		createFor = ""
	}

	h, denied, err := openHistory(ctx, r.client, createFor, r.warnOnce)
	switch {
	case err != nil:
		return err
	case denied != nil:
		return historyRequiredError("a redrive", denied)
	case h.readable && !h.writable && !r.DryRun:
		return historyRequiredError("a redrive", kerr.TopicAuthorizationFailed)
	case h.readable && !h.writable:
		r.warnOnce("without --dry-run, the command needs Write on the topic " + history.Topic)
	}

	r.history = h
	h.loadConfigs(ctx)
	if cleanup := h.configs["cleanup.policy"]; cleanup != "" && !strings.Contains(cleanup, "compact") {
		r.warnOnce("the topic " + history.Topic +
			" forgets what was replayed when its retention ends: set cleanup.policy=compact")
	}
	return nil
}

// saveHistoryEntries writes entries that need no decision between runs, unless this is a dry run.
func (r *redriver) saveHistoryEntries(ctx context.Context, entries []history.Entry) error {
	if len(entries) == 0 || r.DryRun {
		return nil
	}
	if err := r.history.produceEntries(ctx, r.client.Client, toRecords(entries)); err != nil {
		return fmt.Errorf("write to %s: %w", history.Topic, err)
	}
	r.history.applyOwnEntries(entries, r.applyHistoryEntry)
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

// applyHistoryEntry updates the catalog and the index. With Options.Afresh, the index counts only what that series has
// replayed.
func (r *redriver) applyHistoryEntry(entry *history.Entry) {
	if r.catalog != nil {
		r.catalog.addHistoryEntry(entry)
	}
	if entry.Kind == history.Replayed && (r.scope == "" || entry.Group == r.scope) {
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
