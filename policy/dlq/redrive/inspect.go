package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Where says where a dead letter is.
type Where string

// The values of Where.
const (
	InTopic Where = "topic"
	InSpool Where = "spool" // in a proxy's spool, not produced yet
)

// Row counts dead letters that have the same properties.
type Row struct {
	DLQ     string    `json:"dlq"` // the dead-letter topic that they are in, or will be written to
	Where   Where     `json:"where"`
	Cluster string    `json:"cluster,omitempty"` // for dead letters in a spool, if it is not the policy's own cluster
	Refused bool      `json:"refused,omitempty"` // they stay in the spool, because the topic will never accept them
	Topic   string    `json:"topic"`             // topic of the original records
	Group   string    `json:"group"`
	Reason  string    `json:"reason"`
	Payload string    `json:"payload"`
	Letters int       `json:"letters"`
	IDs     int       `json:"ids"`   // number of different ids; each dead letter without an id counts
	Bytes   int64     `json:"bytes"` // the size of keys and values
	MaxHops int       `json:"max_hops"`
	Oldest  time.Time `json:"oldest"` // when the oldest one was dead-lettered
	Newest  time.Time `json:"newest"`

	Returned   int    `json:"returned"`    // dead letters whose record was replayed
	ReturnedTo string `json:"returned_to"` // the topics that they were replayed to, separated by commas
	Accepted   int    `json:"accepted"`    // dead letters whose group accepted the record afterwards
	// AcceptedLate counts those whose record a member has finished, and accepted after its lock.
	AcceptedLate int `json:"accepted_late"`
	Discarded    int `json:"discarded"` // dead letters that need no replay, because of Discard

	// Template is the message of the dead letters, with <*> for each number and id. The filter template= selects by it.
	Template string `json:"template"`
	// Mixed says that the dead letters have various templates, because there are too many for a row each.
	Mixed bool `json:"mixed,omitempty"`

	// Uncertain counts the uncertain dead letters whose record was neither replayed, discarded nor accepted.
	Uncertain int `json:"uncertain"`

	// Unconfirmed counts the records whose dead letters would be open, but that may have been delivered again.
	Unconfirmed int `json:"unconfirmed"`

	// Scheduled counts the records that wait for a round, and NextDue is the first of their due times.
	Scheduled int       `json:"scheduled,omitempty"`
	NextDue   time.Time `json:"next_due,omitzero"`
	// NoRetry and AwaitsGroup are as in Letter. MaxRounds is the most rounds that a job has had.
	NoRetry     string `json:"no_retry,omitempty"`
	AwaitsGroup bool   `json:"awaits_group,omitempty"`
	MaxRounds   int    `json:"max_rounds,omitempty"`
	// Open counts the records with an open dead letter, or is -1 if that is not known. A record of a group counts once,
	// in the row of its first open dead letter. The commands print it only if it is known.
	Open       int       `json:"-"`
	OldestOpen time.Time `json:"oldest_open,omitzero"` // when the oldest of these records was dead-lettered
	// OldestOpenWritten is the earliest Kafka timestamp of these dead letters, from which retention counts.
	OldestOpenWritten time.Time `json:"-"`

	// Records counts each record once, unlike the numbers of dead letters above.
	Records RecordCounts `json:"records"`
}

// Letter is one dead letter.
type Letter struct {
	DLQ       string `json:"dlq"`
	Where     Where  `json:"where"`
	Cluster   string `json:"cluster,omitempty"`
	Refused   bool   `json:"refused,omitempty"`
	Partition int32  `json:"partition"` // -1 in a spool; Offset, too
	Offset    int64  `json:"offset"`

	ID              string    `json:"id"`
	Topic           string    `json:"topic"`
	SourcePartition int32     `json:"source_partition"`
	SourceOffset    int64     `json:"source_offset"`
	Group           string    `json:"group"`
	Reason          string    `json:"reason"`
	Message         string    `json:"message"`
	DeliveryCount   int16     `json:"delivery_count"` // 0: unknown
	Hops            int       `json:"hops"`
	Time            time.Time `json:"time"`
	Member          string    `json:"member"`
	ClientID        string    `json:"client_id"`
	Principal       string    `json:"principal"`
	Payload         string    `json:"payload"`
	KeyBytes        int       `json:"key_bytes"` // -1: null
	ValueBytes      int       `json:"value_bytes"`

	ReturnedTo string `json:"returned_to"` // the topics that its record was replayed to, separated by commas
	Accepted   bool   `json:"accepted"`    // its group accepted the record afterwards
	// AcceptedLate says that a member has finished the record, and accepted it after its lock.
	AcceptedLate bool `json:"accepted_late"`
	Discarded    bool `json:"discarded"` // it needs no replay, because of Discard

	// ReplayedBy and DiscardedBy are the users that the history claims. Several users are separated by commas.
	ReplayedBy  string `json:"replayed_by,omitempty"`
	DiscardedBy string `json:"discarded_by,omitempty"`

	// Edited says that a replay has sent a corrected value. EditedBy is like ReplayedBy.
	Edited   bool   `json:"edited,omitempty"`
	EditedBy string `json:"edited_by,omitempty"`

	// Uncertain says that the group's delivery limit was not known, so that the record may have been delivered again.
	Uncertain bool `json:"uncertain"`

	// State is open, unconfirmed, scheduled, replayed, discarded or accepted. It is empty if the history was not read.
	State string `json:"state,omitempty"`
	// BeforeOldPosition says that a redrive without the history has read the record's dead letter.
	BeforeOldPosition bool `json:"no_history,omitempty"`
	// Cause says how the last delivery has ended, if it had no acknowledgement.
	Cause       string `json:"cause,omitempty"`
	DiscardNote string `json:"discard_note,omitempty"`
	// Copies has the records that replays have written, as TOPIC/PARTITION/OFFSET, separated by commas.
	Copies string `json:"copies,omitempty"`

	// ReplayedAt and DiscardedAt are the times of the latest replay and discard. Zero: not known.
	ReplayedAt  time.Time `json:"replayed_at,omitzero"`
	DiscardedAt time.Time `json:"discarded_at,omitzero"`

	// Due is the time of the round that the record waits for, or has waited for. Rounds is how many its job had before.
	Due    time.Time `json:"due,omitzero"`
	Rounds int       `json:"rounds,omitempty"`
	// Job is the job's first record, as TOPIC/PARTITION/OFFSET. It is empty before the first round.
	Job string `json:"job,omitempty"`
	// JobTopic is Topic, or the source topic of that retry topic.
	JobTopic string `json:"-"`
	// NoRetry says why an open dead letter gets no round although the configuration has retries.
	NoRetry string `json:"no_retry,omitempty"`
	// AwaitsGroup says that it is overdue because its group is stopped, paused or behind. It needs no redrive.
	AwaitsGroup bool `json:"awaits_group,omitempty"`

	source        history.Entry
	openSince     time.Time
	noRetryHeader string
	writtenAt     time.Time
	isLimitKnown  bool // the reader knows the group's delivery limit; set only if the dead letter is uncertain
}

// Inspect reads a record from a dead-letter topic. chosen reports whether the filter selects it. Records that are not
// dead letters are always selected.
func Inspect(r *kgo.Record, f Filter, now time.Time) (l Letter, isDeadLetter, chosen bool) {
	return new(Inspector).Inspect(r, f, now)
}

// parseDeadLetterHeaders reads a dead letter's headers, and returns them, too. Dead letters from a broker have no time
// header, so the time of the record is used.
func parseDeadLetterHeaders(r *kgo.Record) (info letter.Info, headers []policy.RecordHeader, isDeadLetter bool) {
	headers = make([]policy.RecordHeader, len(r.Headers))
	for i, h := range r.Headers {
		headers[i] = policy.RecordHeader(h)
	}

	info, isDeadLetter = letter.Read(headers)
	lacksFailureHeaders := info.Topic == "" && info.Reason == "" && info.Payload == ""
	if info.ID != "" && lacksFailureHeaders {
		isDeadLetter = false // a replayed record, which keeps only the id and the hops
	}

	info.Key = string(r.Key)
	if info.Time.IsZero() {
		info.Time = r.Timestamp
	}
	return info, headers, isDeadLetter
}

func nullableLen(b []byte) int {
	if b == nil {
		return -1
	}
	return len(b)
}

// Read calls each for every record that the topics contain now, in order within each partition. It reports progress. If
// a topic does not exist, or is deleted meanwhile, Read still reads the others. IsTopicMissing recognises its error. It
// also reads all else if partitions have no leader, and then returns an error that names them.
func Read(
	ctx context.Context,
	opts []kgo.Opt,
	topics []string,
	each func(*kgo.Record),
	progress func(done, total int64),
) error {
	client, err := kafkaread.NewClient(opts)
	if err != nil {
		return err
	}
	defer client.Close()
	return readTopics(ctx, client, topics, each, progress)
}

func readTopics(
	ctx context.Context,
	client *kafkaread.Client,
	topics []string,
	each func(*kgo.Record),
	progress func(done, total int64),
) (err error) {
	var missing, offline error
	all := partitionSpans{}
	byTopic := map[string]partitionSpans{}
	for _, topic := range topics {
		byTopic[topic], err = listOnlineSpans(ctx, client, topic)
		if err != nil && !IsTopicMissing(err) {
			return err
		}
		missing = errors.Join(missing, err)
		maps.Copy(all, byTopic[topic])
	}

	visit := func(r *kgo.Record) error {
		each(r)
		return nil
	}

	report := func(_, _ int64) {
		if progress != nil {
			progress(all.progress())
		}
	}

	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		err := byTopic[topic].forEachRemainingRecord(ctx, client, visit, report)
		if err != nil && !IsTopicMissing(err) {
			return err
		}
		missing = errors.Join(missing, err)
		if read := byTopic[topic].singleTopic(); read != nil {
			offline = errors.Join(offline, read.Unread())
		}
	}

	return cmp.Or(offline, missing)
}

func listOnlineSpans(ctx context.Context, client *kafkaread.Client, name string) (partitionSpans, error) {
	topic, err := client.Describe(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", name, err)
	}
	topic.SkipOffline()
	return listSpansOfTopic(ctx, client, topic)
}

// IsTopicMissing reports whether an error says that a topic does not exist, or was deleted while it was in use.
func IsTopicMissing(err error) bool {
	return errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID) ||
		errors.Is(err, kafkaread.ErrTopicDeleted)
}
