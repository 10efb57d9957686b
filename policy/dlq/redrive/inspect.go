package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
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

	// Open counts the records with an open dead letter, or is -1 if that is not known. A record of a group counts once,
	// in the row of its first open dead letter. The commands print it only if it is known.
	Open       int       `json:"-"`
	OldestOpen time.Time `json:"oldest_open,omitzero"` // when the oldest of these records was dead-lettered
	// OldestOpenWritten is the earliest Kafka timestamp of these dead letters, from which retention counts.
	OldestOpenWritten time.Time `json:"-"`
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

	// Uncertain says that the group's delivery limit was not known, so that the record may have been delivered again.
	Uncertain bool `json:"uncertain"`

	// State is open, unconfirmed, replayed, discarded or accepted. It is empty if the history was not read.
	State string `json:"state,omitempty"`
	// Cause says how the last delivery has ended, if it had no acknowledgement.
	Cause       string `json:"cause,omitempty"`
	DiscardNote string `json:"discard_note,omitempty"`
	// Copies has the records that replays have written, as TOPIC/PARTITION/OFFSET, separated by commas.
	Copies string `json:"copies,omitempty"`

	source    history.Entry
	writtenAt time.Time
}

// Summary counts dead letters.
type Summary struct {
	Others int // records that are not dead letters
	rows   map[Row]*rowTotals

	openRecords *recordIndex // with the group and the place as the target
	// bareRows has the rows of dead letters whose payload is unavailable, because a whole one may follow.
	bareRows map[failureKey]*rowTotals

	message, template string // cached from the latest dead letter, because the next often has the same message
}

// failureKey is a hash of what a dead letter without payload shares with its whole copy.
type failureKey uint64

func (l *Letter) failureKey() failureKey {
	return failureKey(maphash.Comparable(idSeed, struct {
		dlq, id  string
		failedAt int64
	}{dlq: l.DLQ, id: l.ID, failedAt: l.Time.UnixMilli()}))
}

// maxRows is the number of rows from which on a new template gets no row of its own. Messages can contain any text.
const maxRows = 1000

type rowTotals struct {
	Row
	ids map[uint64]struct{} // hashes of the ids, because there may be millions; a collision makes the count one too low
}

var idSeed = maphash.MakeSeed()

// Add counts a record from a dead-letter topic, or an entry from a spool.
func (s *Summary) Add(r Letter, isDeadLetter bool) {
	if !isDeadLetter {
		s.Others++
		return
	}
	if s.rows == nil {
		s.rows = make(map[Row]*rowTotals)
		s.openRecords = newRecordIndex()
		s.bareRows = map[failureKey]*rowTotals{}
	}

	key := Row{
		DLQ:     r.DLQ,
		Where:   r.Where,
		Cluster: r.Cluster,
		Refused: r.Refused,
		Topic:   r.Topic,
		Group:   r.Group,
		Reason:  r.Reason,
		Payload: r.Payload,
	}

	if r.Message != s.message {
		s.message, s.template = r.Message, messageTemplate(r.Message)
	}

	key.Template = s.template
	if s.rows[key] == nil && len(s.rows) >= maxRows {
		key.Template = ""
		key.Mixed = true
	}

	totals := s.rows[key]
	if totals == nil {
		totals = &rowTotals{Row: key, ids: make(map[uint64]struct{})}
		totals.Oldest = r.Time
		totals.Newest = r.Time
		s.rows[key] = totals
	}

	if bare := s.takeBareRow(&r, totals); bare != nil { // the whole dead letter takes its place
		bare.count(&r, -1)
		bare.removeID(r.ID)
		if r.IsOpen() && bare.Open > 0 {
			bare.Open--
			totals.addRecord(&r)
		} else if r.IsUnconfirmed() && bare.Unconfirmed > 0 {
			bare.Unconfirmed--
			totals.addRecord(&r)
		}
	}
	totals.count(&r, 1)
	s.countIfOpen(&r, totals)

	if r.ReturnedTo != "" {
		topics := strings.Split(strings.TrimPrefix(totals.ReturnedTo+","+r.ReturnedTo, ","), ",")
		slices.Sort(topics)
		totals.ReturnedTo = strings.Join(slices.Compact(topics), ",")
	}

	before := len(totals.ids)
	if r.ID != "" {
		totals.ids[maphash.String(idSeed, r.ID)] = struct{}{}
	}
	if r.ID == "" || len(totals.ids) > before {
		totals.IDs++
	}

	totals.Bytes += int64(max(r.KeyBytes, 0) + max(r.ValueBytes, 0))
	totals.MaxHops = max(totals.MaxHops, r.Hops)
	if r.Time.Before(totals.Oldest) {
		totals.Oldest = r.Time
	}
	if r.Time.After(totals.Newest) {
		totals.Newest = r.Time
	}
}

// takeBareRow returns the row of the dead letter without payload that l completes, or nil. totals is the row of l.
func (s *Summary) takeBareRow(l *Letter, totals *rowTotals) *rowTotals {
	if l.ID == "" || l.Where != InTopic {
		return nil
	}
	if l.Payload == string(letter.Unavailable) {
		s.bareRows[l.failureKey()] = totals
		return nil
	}
	if len(s.bareRows) == 0 {
		return nil
	}

	bare := s.bareRows[l.failureKey()]
	delete(s.bareRows, l.failureKey())
	return bare
}

// count adds n times a dead letter to the counts that follow from its state.
func (t *rowTotals) count(l *Letter, n int) {
	t.Letters += n
	if l.Accepted {
		t.Accepted += n
	}
	if l.Discarded {
		t.Discarded += n
	}
	if l.AcceptedLate {
		t.AcceptedLate += n
	}
	if l.ReturnedTo != "" {
		t.Returned += n
	}
	if l.Uncertain && !l.Accepted && !l.Discarded && l.ReturnedTo == "" {
		t.Uncertain += n
	}
}

func (t *rowTotals) removeID(id string) {
	before := len(t.ids)
	delete(t.ids, maphash.String(idSeed, id))
	t.IDs -= before - len(t.ids)
}

// addRecord counts a record that is not closed.
func (t *rowTotals) addRecord(l *Letter) {
	if l.IsUnconfirmed() {
		t.Unconfirmed++
		return
	}
	t.Open++
	t.OldestOpen = earlier(t.OldestOpen, l.Time)
	t.OldestOpenWritten = earlier(t.OldestOpenWritten, l.writtenAt)
}

// countIfOpen takes a dead letter in a spool for open, because nobody can replay or discard it yet.
func (s *Summary) countIfOpen(l *Letter, totals *rowTotals) {
	if l.State == "" && l.Where != InSpool {
		totals.Open = -1
		return
	}
	if l.Where != InSpool && !l.IsOpen() && !l.IsUnconfirmed() {
		return
	}

	record := l.source
	record.Target = string(l.Where) + " " + l.Group
	if _, isNew := s.openRecords.add(&record); isNew {
		totals.addRecord(l)
	}
}

// Rows returns the counts. The row with the most dead letters comes first.
func (s *Summary) Rows() []Row {
	var rows []Row
	for _, t := range s.rows {
		if t.Open == 0 {
			t.OldestOpen, t.OldestOpenWritten = time.Time{}, time.Time{}
		}
		if t.Letters > 0 {
			rows = append(rows, t.Row)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.Letters, a.Letters), cmp.Compare(a.DLQ, b.DLQ), cmp.Compare(b.Where, a.Where),
			cmp.Compare(a.Cluster, b.Cluster),
			cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group),
			cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Payload, b.Payload), cmp.Compare(a.Template, b.Template))
	})
	return rows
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
	return listSpansOfTopic(ctx, client, topic, nil)
}

// IsTopicMissing reports whether an error says that a topic does not exist, or was deleted while it was in use.
func IsTopicMissing(err error) bool {
	return errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID) ||
		errors.Is(err, kafkaread.ErrTopicDeleted)
}
