package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/username"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// DiscardOptions says which dead letters to discard.
type DiscardOptions struct {
	Client []kgo.Opt // connection to the cluster
	Topic  string    // the dead-letter topic
	Filter Filter
	Reread string // the source topic that has the keys and headers that dead letters lack; may be empty
	DryRun bool
	// ConfiguredLimit decides about uncertain dead letters if the brokers do not tell a group's limit. It may be nil.
	ConfiguredLimit ConfiguredLimit
	User            string // recorded in the history as the person who has discarded the records; may be empty
	Note            string // why; one line of at most 500 bytes, or empty

	Progress func(done, total int64) // called with offsets of the dead-letter topic; may be nil
	Warn     func(string)            // may be nil
	// Discarded is called for each record once its discard is written, or would be in a dry run. It may be nil.
	Discarded func(Replay)
	// TooLate is called at the end for each of these records that a redrive has sent, or begun to send. It may be nil.
	TooLate func(Replay)
	// RunningRound is called with the copy of each of DiscardResult.RunningRounds, and when it was sent. It may be nil.
	RunningRound func(Replay)
}

// DiscardResult says what Discard has done, or would do.
type DiscardResult struct {
	Topic      string `json:"topic"`
	DryRun     bool   `json:"dry_run"`
	Read       int64  `json:"read"`
	Discarded  int64  `json:"discarded"`
	Duplicates int64  `json:"duplicates"` // dead letters whose record was already discarded for their group
	Replayed   int64  `json:"replayed"`   // dead letters that are left as they are, because their record was replayed
	Accepted   int64  `json:"accepted"`   // dead letters that are left, because their group has accepted the record
	Filtered   int64  `json:"filtered"`
	Unreadable int64  `json:"unreadable"` // records that are not dead letters, or that a newer ackproxy has written
	// Unchecked counts the filtered dead letters that may match, but lack the key or header that the filter needs.
	Unchecked int64 `json:"unchecked"`
	// TooLate counts the discarded dead letters whose record a redrive has sent all the same, or has begun to send.
	TooLate int64 `json:"too_late"`
	// RunningRounds counts the jobs whose round was sent, and may still succeed. They get no further round.
	RunningRounds int64 `json:"running_rounds,omitempty"`
	// UnendedRounds counts the rounds whose copy is not known yet. Their jobs may get further rounds.
	UnendedRounds int64 `json:"unended_rounds,omitempty"`
}

// Discard records in the history that the selected dead letters need no replay, unless they are closed already. That
// covers every dead letter and list entry of the same source record and group, except a later failure of a record whose
// dead letters were uncertain. It also ends the retries of a job whose round is running. It deletes nothing, commits no
// offsets, and can safely be repeated.
func Discard(ctx context.Context, o DiscardOptions) (DiscardResult, error) {
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	if err := o.Validate(); err != nil {
		return DiscardResult{Topic: o.Topic, DryRun: o.DryRun}, err
	}

	o.Topic, _ = dlqname.CutScheduled(o.Topic)
	d := discarder{DiscardOptions: o, now: time.Now(), result: DiscardResult{Topic: o.Topic, DryRun: o.DryRun}}
	d.rounds = newSentRounds()
	err := d.discardAll(ctx)
	if d.unjudged > 0 {
		o.Warn(fmt.Sprintf("the jobs of %s may have failed for good, because their group's delivery limit is not known "+
			"(to replay them after all, add \"--include discarded\" to a redrive)", english.Count(d.unjudged, "dead letter")))
	}
	return d.result, err
}

// Validate returns an error if the history could not keep the note as it is. Discard calls it.
func (o *DiscardOptions) Validate() error {
	if len(o.Note) > history.MaxNoteBytes {
		return fmt.Errorf("--note has %d bytes (write at most %d)", len(o.Note), history.MaxNoteBytes)
	}
	if username.CleanText(o.Note, history.MaxNoteBytes) != strings.TrimSpace(o.Note) {
		return errors.New("--note has a line break, a tab or another unprintable character (write one line of text)")
	}
	return nil
}

// discarder is the state of one call of Discard.
type discarder struct {
	DiscardOptions
	now     time.Time
	result  DiscardResult
	client  *kafkaread.Client
	catalog *catalog
	history *historyLog
	pending []history.Entry // entries that are not written yet

	onLetter, onState Filter
	matching          []failure // they match onLetter, and their state is known at the end of the topic

	discarded []*failure // in matching
	unjudged  int        // discarded records that are unconfirmed for lack of a delivery limit

	unchecked []*deadLetter // dead letters whose record must be checked in the topic Reread

	rounds        sentRounds
	watched       []*failure      // discarded, but a scheduler may have announced their round before
	pendingCopies []history.Entry // discards of the copies of rounds that are not written yet
	pendingRounds []Replay        // for RunningRound, once those are written
}

func (d *discarder) discardAll(ctx context.Context) (err error) {
	d.client, err = kafkaread.NewClient(d.Client, historyProducerOptions()...)
	if err != nil {
		return err
	}
	defer closeAfterInterrupt(ctx, d.client.Close)()

	if d.catalog, err = newCatalog(ctx, d.client, d.ConfiguredLimit); err != nil {
		return err
	}
	deadLetters, err := d.catalog.listLetterSpans(ctx, d.client, d.Topic)
	if err != nil {
		return err
	}
	if err := d.readHistory(ctx, deadLetters); err != nil {
		return err
	}

	d.onLetter, d.onState = d.Filter.splitByState()
	if err := deadLetters.forEachRemainingRecord(ctx, d.client, d.addRecord, d.Progress); err != nil {
		return err
	}
	if err := d.addMatchesFromSource(ctx); err != nil {
		return err
	}
	if err := d.discardMatchingLetters(ctx); err != nil {
		return err
	}

	if err := d.writePendingEntries(ctx); err != nil {
		return err
	}
	if err := d.endRunningRounds(ctx, deadLetters); err != nil {
		return err
	}
	if err := d.followLateRounds(ctx); err != nil {
		return err
	}
	d.countLateDiscards()
	return nil
}

// countLateDiscards needs the history up to the discards. A redrive obeys them only in the intents that come after them.
func (d *discarder) countLateDiscards() {
	for _, failure := range d.discarded {
		dead := d.catalog.judge(*failure)
		if dead.state() != stateReplayed && !d.history.isBeingReplayed(&dead.source) {
			continue
		}
		isRound := slices.Contains(dead.replayedBy, SchedulerUser) || d.isRoundBeingSent(failure)
		if isRound && !d.DryRun { // followLateRounds has counted it
			continue
		}

		d.result.TooLate++
		if d.TooLate != nil {
			d.TooLate(newReplay(&dead.source))
		}
	}
}

func (d *discarder) readHistory(ctx context.Context, deadLetters partitionSpans) error {
	createFor := d.Topic
	if d.DryRun {
		createFor = ""
	}
	log, denied, err := openHistory(ctx, d.client, createFor, d.Warn)
	if err != nil {
		return err
	}
	if denied != nil || (!d.DryRun && !log.writable) {
		return historyRequiredError("a discard", cmp.Or[error](denied, kerr.TopicAuthorizationFailed))
	}

	d.history = log
	log.loadConfigs(ctx)
	d.catalog.trackReplays()
	d.catalog.exclusions = newExclusions(d.Filter)
	if err := d.catalog.keepSourceTopicsOf(ctx, log, deadLetters); err != nil {
		return err
	}
	if err := log.readToEnd(ctx, false, d.addHistoryEntry); err != nil || !d.Filter.NeedsHistory() {
		return err
	}
	_, err = d.catalog.loadOldPositions(ctx, d.client, d.Topic)
	return err
}

func (d *discarder) addRecord(rec *kgo.Record) error {
	dead := d.catalog.parseDeadLetter(rec, "")
	if dead != nil {
		d.catalog.learn(dead)
		d.rounds.addLetter(dead)
	}

	switch {
	case dead == nil || dead.Version > letter.Version:
		d.result.Unreadable++
	case dead.isNote():
		return nil
	case !d.onLetter.matchesDeadLetter(dead, d.now):
		d.result.Filtered++
		d.trackIfFilterNeedsPayload(dead)
	default:
		d.matching = append(d.matching, dead.failure())
	}
	d.result.Read++
	return nil
}

func (d *discarder) discardMatchingLetters(ctx context.Context) error {
	if d.Filter.NeedsHistory() {
		if err := d.catalog.completeStates(ctx, d.client); err != nil {
			return err
		}
	}

	for i, failure := range d.matching {
		switch dead := d.catalog.judge(failure); {
		case d.selectIfLatestRound(&d.matching[i], &dead):
		case dead.state() == stateDiscarded && d.isRoundBeingSent(&failure) && d.selectsScheduled(&dead):
			d.result.Duplicates++
			d.watched = append(d.watched, &d.matching[i])
		case dead.isClosed() || !d.onState.matchesDeadLetter(&dead, d.now):
			d.countSkipped(&dead)
		default:
			d.queueDiscardEntry(&dead)
			d.discarded = append(d.discarded, &d.matching[i])
			d.watched = append(d.watched, &d.matching[i])
		}

		if len(d.pending) >= maxRecordsPerRead {
			if err := d.writePendingEntries(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *discarder) countSkipped(dead *deadLetter) {
	switch {
	case !d.onState.matchesDeadLetter(dead, d.now):
		d.result.Filtered++
	case dead.state() == stateReplayed:
		d.result.Replayed++
	case dead.state() == stateDiscarded:
		d.result.Duplicates++
	case dead.state() == stateAccepted:
		d.result.Accepted++
	}
}

func (d *discarder) queueDiscardEntry(dead *deadLetter) {
	if d.Filter.NeedsHistory() && dead.unconfirmed && d.catalog.limits.limitOf(dead.Group) == 0 {
		d.unjudged++
	}

	entry := d.newDiscardEntry(dead)
	if last := d.catalog.limits.lastFailure(dead); last.count != certainCount {
		entry.MaxDeliveryCount = last.count
	}
	d.catalog.addDiscard(&entry)
	d.pending = append(d.pending, entry)
}

func (d *discarder) newDiscardEntry(dead *deadLetter) history.Entry {
	entry := dead.source
	entry.Kind = history.Discarded
	entry.Target = ""
	entry.IsExact = true
	entry.User = d.User
	entry.Note = strings.TrimSpace(d.Note)
	entry.Group = dead.Group
	entry.Value = dead.Time.UnixMilli()
	if dead.Time.IsZero() {
		entry.Value = d.now.UnixMilli()
	}
	return entry
}

func (d *discarder) writeEntries(ctx context.Context, entries []history.Entry) error {
	if d.DryRun {
		return nil
	}
	if err := d.history.produceEntries(ctx, d.client.Client, toRecords(entries)); err != nil {
		return fmt.Errorf("write the discards: %w", err)
	}
	return nil
}

func (d *discarder) writePendingEntries(ctx context.Context) error {
	if err := d.writeEntries(ctx, d.pending); err != nil {
		return err
	}

	if d.Discarded != nil {
		for i := range d.pending {
			d.Discarded(newReplay(&d.pending[i]))
		}
	}
	d.result.Discarded += int64(len(d.pending))
	d.pending = nil
	return nil
}

// discardKey is the position of a source record. A recreated topic has other records at the same positions.
type discardKey struct {
	topic     unique.Handle[string]
	partition int32
	offset    int64
}

// discardEntry is a history entry of the kind Discarded.
type discardEntry struct {
	group, topicID unique.Handle[string]
	user, note     unique.Handle[string]
	checksum       uint32
	isExact        bool
	failedAt       int64 // milliseconds since 1970

	maxDeliveryCount int16
}

func newDiscardKey(entry *history.Entry) discardKey {
	return discardKey{topic: unique.Make(entry.Topic), partition: entry.Partition, offset: entry.Offset}
}

func (c *catalog) addDiscard(entry *history.Entry) {
	key := newDiscardKey(entry)
	d := discardEntry{
		group:    unique.Make(entry.Group),
		topicID:  unique.Make(entry.TopicID),
		user:     unique.Make(entry.User),
		note:     unique.Make(entry.Note),
		checksum: entry.Checksum,
		isExact:  entry.IsExact,
		failedAt: entry.Value,

		maxDeliveryCount: entry.MaxDeliveryCount,
	}
	if !slices.Contains(c.discards[key], d) { // a run reads the history twice
		c.discards[key] = append(c.discards[key], d)
	}
}

func (c *catalog) isDiscarded(dead *deadLetter) bool { return c.findDiscard(dead) != nil }

// findDiscard returns the discard that covers a dead letter, or nil. Any group's discard covers a list entry without a
// group.
func (c *catalog) findDiscard(dead *deadLetter) *discardEntry {
	if len(c.discards) == 0 {
		return nil
	}

	anyGroup := dead.dlqTopic == "" && dead.Group == ""
	discards := c.discards[newDiscardKey(&dead.source)]
	index := slices.IndexFunc(discards, func(d discardEntry) bool {
		topicID := d.topicID.Value()
		switch {
		case !anyGroup && d.group.Value() != dead.Group:
			return false
		case d.precedesFailure(dead):
			return false
		case d.isExact && areKnownAndDifferent(d.checksum, dead.source.Checksum):
			return false
		case topicID != "" && dead.source.TopicID != "":
			return topicID == dead.source.TopicID
		case d.checksum != 0 && dead.source.Checksum != 0:
			return d.checksum == dead.source.Checksum
		}

		// Without an id or a checksum, only the time shows that this is not a later topic's record at the same offset.
		return topicID == c.sourceTopicID(dead) ||
			dead.recordExistedAt(time.UnixMilli(d.failedAt).Add(producerClockSkew))
	})
	if index < 0 {
		return nil
	}
	return &discards[index]
}

// precedesFailure reports whether the record was delivered again after the discarded dead letters, and has failed.
func (d *discardEntry) precedesFailure(dead *deadLetter) bool {
	isListEntry := dead.dlqTopic == ""
	if d.maxDeliveryCount == 0 || isListEntry {
		return false
	}
	return !dead.LimitUnknown || dead.DeliveryCount > d.maxDeliveryCount
}

// recordExistedAt reports whether the record is known to have been produced, or to have failed, before a time.
func (dead *deadLetter) recordExistedAt(t time.Time) bool {
	isEarlier := func(known time.Time) bool { return known.UnixMilli() > 0 && known.Before(t) }
	return isEarlier(dead.Timestamp) || isEarlier(dead.Time)
}
