package redrive

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// Kafka deletes records only from the start of a partition. So a purge reads a partition up to its last stable offset,
// writes the records that stay to its end, and then cuts the partition where it stopped reading.
//
// It needs no lock and saves no state. A record that must stay is cut only after a later copy of it exists, so its
// latest copy is never lost, whoever else purges and whenever a purge is killed. Copies have the state of the original.

// PurgeOptions says which dead letters to delete.
type PurgeOptions struct {
	Client []kgo.Opt // connection to the cluster
	Topic  string    // the dead-letter topic
	Filter Filter    // of the closed dead letters, those to delete
	DryRun bool
	// ConfiguredLimit decides about uncertain dead letters if the brokers do not tell a group's limit. It may be nil.
	ConfiguredLimit ConfiguredLimit

	// IgnoreGroups purges a topic that groups read. They get the moved records again, and miss unread deleted ones.
	IgnoreGroups bool
	// IgnoredGroups does the same for single groups, and keeps the check for the others.
	IgnoredGroups []string
	// MoveOtherRecords purges a topic with records that are no dead letters. They stay, like open dead letters.
	MoveOtherRecords bool
	// Rewrite also moves the records of partitions that have nothing to delete, so that the brokers can remove the files
	// with what an earlier purge has deleted.
	Rewrite bool

	// Confirm is called before the first change, and its error ends the purge. The purge then deletes at most what the
	// plan says. It is not called in a dry run, or if there is nothing to do. It may be nil.
	Confirm  func(plan PurgeResult) error
	Progress func(done, total int64) // called with offsets of the dead-letter topic; may be nil
	Warn     func(string)            // may be nil
}

// PurgeResult says what Purge has done if Done is set, and otherwise what it would do. It counts dead letters, of which
// a failed record can have several.
type PurgeResult struct {
	Topic  string `json:"topic"`
	DryRun bool   `json:"dry_run"`
	Done   bool   `json:"done"`

	Deleted    int64 `json:"deleted"` // the sum of the next three
	Replayed   int64 `json:"replayed"`
	Discarded  int64 `json:"discarded"`
	Accepted   int64 `json:"accepted"`
	Duplicates int64 `json:"duplicates"` // deleted too: exact copies of dead letters that stay

	Kept PurgeKept `json:"kept"`
	// Moved counts the kept dead letters and other records that get a new offset and timestamp.
	Moved      int64 `json:"moved"`
	Partitions int   `json:"partitions"` // how many it changes

	// MatchingNotClosed counts the open and unconfirmed dead letters that match the filter.
	MatchingNotClosed int64 `json:"matching_not_closed"`
	// Unchecked counts the filtered dead letters that may match, but lack the key or header that the filter needs.
	Unchecked int64 `json:"unchecked"`
	// BehindTransaction counts the offsets that an open transaction has kept from the purge.
	BehindTransaction int64 `json:"behind_transaction"`
	// Arrived counts the closed, matching dead letters that were written during the purge, as by another purge.
	Arrived int64 `json:"arrived"`

	// CopiesIn has the topics that the records of the deleted dead letters came from, or were replayed to.
	CopiesIn []string `json:"copies_in,omitempty"`
	// SegmentMs is the topic's segment.ms, and RetentionMs its retention.ms. 0: not known, or no limit.
	SegmentMs   int64 `json:"segment_ms,omitempty"`
	RetentionMs int64 `json:"retention_ms,omitempty"`
	// RewriteAfter is set if deleted bytes may stay on the brokers' disks until a purge with Rewrite after this time.
	RewriteAfter time.Time `json:"rewrite_after,omitzero"`
	// OldestMoved is the earliest Kafka timestamp of the moved records, from which their retention has counted so far.
	OldestMoved time.Time `json:"oldest_moved,omitzero"`
}

// PurgeKept counts what stays in the topic, by its cause.
type PurgeKept struct {
	Open        int64 `json:"open"`
	Unconfirmed int64 `json:"unconfirmed"`
	Scheduled   int64 `json:"scheduled,omitempty"`
	Filtered    int64 `json:"filtered"` // closed, but the filter does not select them
	// OnlyPayload counts the closed dead letters with the best copy of a record that is not closed for another group.
	OnlyPayload int64 `json:"only_payload"`
	// HigherCount counts the closed dead letters whose delivery count keeps another one unconfirmed.
	HigherCount  int64 `json:"higher_count"`
	OtherRecords int64 `json:"other_records"` // not dead letters, or written by a newer ackproxy
}

// Purge deletes the selected dead letters that are replayed, discarded or accepted. It changes the state of no other
// dead letter, and leaves the history as it is. It can safely be interrupted and repeated. If it needs the user's
// consent, the error is a *PurgeRefusedError.
func Purge(ctx context.Context, o PurgeOptions) (PurgeResult, error) {
	if o.Warn == nil {
		o.Warn = func(string) {}
	}

	o.Topic, _ = dlqname.CutScheduled(o.Topic)
	p := purger{PurgeOptions: o, now: time.Now(), result: PurgeResult{Topic: o.Topic, DryRun: o.DryRun}}
	client, err := kafkaread.NewClient(o.Client, moverOptions()...)
	if err != nil {
		return p.result, err
	}
	defer closeAfterInterrupt(ctx, client.Close)()

	p.client = client
	err = p.purge(ctx)
	p.result.Done = err == nil && !o.DryRun
	return p.result, err
}

// purger is the state of one call of Purge.
type purger struct {
	PurgeOptions
	now     time.Time
	result  PurgeResult
	client  *kafkaread.Client
	topics  []purgeTopic // the dead-letter topic, and its scheduled topic if it has one
	catalog *catalog

	onLetter, onState Filter
	siblings          siblingMatches
	partitions        []*purgePartition // of all topics
	// later has the dead letters behind the cuts. They stay where they are, but may depend on earlier records.
	later []purgeRecord

	unchecked, behindTransaction int64
}

func (p *purger) purge(ctx context.Context) error {
	if err := p.checkTopics(ctx); err != nil {
		return err
	}
	if err := p.readTopic(ctx); err != nil {
		return err
	}
	if err := p.updatePlan(ctx); err != nil || p.result.Partitions == 0 {
		return err
	}
	if err := p.checkConsent(ctx); err != nil || p.DryRun {
		return err
	}

	if p.Confirm != nil {
		if err := p.Confirm(p.result); err != nil {
			return err
		}
		// The user may have taken hours to answer.
		if err := p.updatePlan(ctx); err != nil {
			return err
		}
	}

	if err := p.moveKeptRecords(ctx); err != nil {
		return fmt.Errorf("nothing was deleted, because the records that stay could not be moved: %w", err)
	}
	if err := p.cutPartitions(ctx); err != nil {
		return err
	}
	return p.countArrivedLetters(ctx)
}

func (p *purger) updatePlan(ctx context.Context) error {
	if err := p.readLaterLetters(ctx); err != nil {
		return err
	}
	p.decideOutcomes()
	p.result = p.summarizePlan()
	return nil
}
