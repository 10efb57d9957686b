package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file has what a purge checks before it changes anything.

// ErrPurgeDenied means that the user lacks a permission on the dead-letter topic.
var ErrPurgeDenied = errors.New("a purge needs Read, Write and Delete on the dead-letter topic")

// PurgeRefusedError has all that the user must settle or consent to before a purge.
type PurgeRefusedError struct {
	Topic             string
	Groups            []string // that read the topic
	OtherRecords      int64    // that are no dead letters, and would be moved
	BeforeOldPosition int64    // dead letters that a redrive without the history may have replayed
}

// Error implements error.
func (e *PurgeRefusedError) Error() string {
	lines := []string{english.Named("topic", e.Topic) + " was not purged:"}
	if n := e.BeforeOldPosition; n > 0 {
		lines = append(lines, fmt.Sprintf("A redrive that kept no history may have replayed %s, and only the offsets in "+
			"this topic show that. First discard or replay these unconfirmed dead letters "+
			"(a redrive needs \"--include no_history\").",
			english.Count(n, "dead letter")))
	}
	if n := e.OtherRecords; n > 0 {
		lines = append(lines, fmt.Sprintf("It has %s, or that a newer ackproxy has written. "+
			"To keep such records, with new offsets and timestamps, add --move-other-records.",
			english.Count(n, "record")+english.OneOrMany(n, " that is not a dead letter", " that are not dead letters")))
	}
	if len(e.Groups) > 0 {
		lines = append(lines, fmt.Sprintf("It is read by %s. A reader gets the moved dead letters again, and misses the "+
			"deleted ones that it has not read yet. To accept that, add --ignore-groups, or --ignore-groups=GROUP,GROUP.",
			english.NamedList("group", e.Groups, len(e.Groups))))
	}
	return strings.Join(lines, "\n  ")
}

func (p *purger) checkTopics(ctx context.Context) (err error) {
	if err := p.checkTopic(ctx, p.Topic); err != nil {
		return err
	}
	if p.catalog, err = newCatalog(ctx, p.client, p.ConfiguredLimit); err != nil || !p.catalog.hasScheduledTopic(p.Topic) {
		return err
	}
	return p.checkTopic(ctx, dlqname.Scheduled(p.Topic))
}

// checkTopic makes sure that the brokers will allow the cut. Otherwise each attempt would only double the kept records.
func (p *purger) checkTopic(ctx context.Context, topicName string) error {
	name := english.Named("topic", topicName)
	var metadata *kmsg.MetadataResponseTopic
	_, err := p.client.Describe(ctx, topicName) // unlike Retry, it does not wait for a missing topic
	if err == nil {
		err = p.client.Retry(ctx, func() (err error) {
			metadata, err = kafkaclient.Topic(ctx, p.client, topicName)
			return err
		})
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("%w, but this user may not see %s", ErrPurgeDenied, name)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	var missing []string
	for _, operation := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete} {
		if !kafkaclient.Permits(metadata, operation) {
			missing = append(missing, english.Capitalize(strings.ToLower(operation.String())))
		}
	}
	if missing != nil {
		err := fmt.Errorf("%w, but this user lacks %s on %s", ErrPurgeDenied, english.JoinWithAnd(missing), name)
		if !p.DryRun || missing[0] == "Read" {
			return err
		}
		p.Warn(err.Error())
	}

	topic := purgeTopic{Topic: kafkaread.TopicFromMetadata(topicName, metadata)}
	topic.configs, err = kafkaclient.Configs(ctx, p.client, kmsg.ConfigResourceTypeTopic, topicName)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("%w, and DescribeConfigs to check that it is not compacted, which this user lacks on %s",
			ErrPurgeDenied, name)
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	case strings.Contains(topic.configs["cleanup.policy"], "compact"):
		return fmt.Errorf("%s is compacted, so a moved dead letter would replace newer ones with its key "+
			"(set cleanup.policy=delete)", name)
	}
	p.topics = append(p.topics, topic)
	return nil
}

func (p *purger) checkConsent(ctx context.Context) (err error) {
	refusal := PurgeRefusedError{Topic: p.Topic}
	for _, dead := range p.notClosedLetters() {
		if dead.isBeforeOldPosition {
			refusal.BeforeOldPosition++
		}
	}
	if !p.MoveOtherRecords {
		refusal.OtherRecords = p.result.Kept.OtherRecords
	}
	if !p.IgnoreGroups {
		if refusal.Groups, err = p.findReaders(ctx); err != nil {
			return err
		}
	}

	if refusal.BeforeOldPosition+refusal.OtherRecords > 0 || len(refusal.Groups) > 0 {
		return &refusal
	}
	return nil
}

// findReaders returns the groups that read the topic, except those that the user has named.
func (p *purger) findReaders(ctx context.Context) ([]string, error) {
	listed, listErr := kadm.NewClient(p.client.Client).ListGroups(ctx)
	usage, err := readGroupUsage(ctx, p.client, listed, map[string]int32{p.Topic: int32(len(p.topics[0].Leaders))})
	if err = errors.Join(listErr, err); isOutage(err) || ctx.Err() != nil {
		return nil, fmt.Errorf("find the groups that read %s: %w", english.Named("topic", p.Topic), cmp.Or(ctx.Err(), err))
	}

	if cause := cmp.Or(explainHiddenGroups(ctx, p.client, p.Client), explainUndescribedGroups(err)); cause != "" {
		p.Warn("groups that cannot be seen may read " + english.Named("topic", p.Topic) + " (" + cause + ")")
	}
	readers := slices.DeleteFunc(sortedSet(usage.readersByTopic()[p.Topic]), func(group string) bool {
		return isLeftOverFromTool(group, listed)
	})
	return withoutGroups(readers, p.IgnoredGroups), nil
}
