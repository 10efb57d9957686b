package redrive

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Summary counts dead letters, and their records.
type Summary struct {
	Others int // records that are not dead letters

	rows      []*rowTotals
	rowsByKey map[rowKey]*rowTotals
	// records has the group as the target. Its value is the number of the row times urgencyCount, plus the urgency.
	records *recordIndex
	// bareRows has the rows of dead letters whose payload is unavailable, because a whole one may follow.
	bareRows  map[failureKey]*rowTotals
	templates templateCache
	// lastRounds has the latest round of each job that has rounds, by a hash of its group and first record.
	lastRounds map[uint64]countedRound
}

// rowKey has the properties that the dead letters of a Row share.
type rowKey struct {
	where                                                 Where
	dlq, cluster, topic, group, reason, payload, template string
	noRetry                                               string
	isRefused, isMixed, awaitsGroup                       bool
}

// failureKey is a hash of what a dead letter without payload shares with its whole copy.
type failureKey uint64

func (l *Letter) failureKey() failureKey {
	return failureKey(maphash.Comparable(idSeed, struct {
		dlq, id  string
		failedAt int64
	}{dlq: strings.TrimPrefix(l.DLQ, dlqname.ScheduledPrefix), id: l.ID, failedAt: l.Time.UnixMilli()}))
}

// maxRows is the number of rows from which on a new template gets no row of its own. Messages can contain any text.
const maxRows = 1000

type rowTotals struct {
	Row
	number         uint32 // in Summary.rows
	records        [urgencyCount]int
	isStateUnknown bool // of one of its dead letters, even if the record counts in another row
	ids            idCounter
	isPresumed     bool // a killed proxy has not seen how its deliveries ended
}

var idSeed = maphash.MakeSeed()

// Add counts a record from a dead-letter topic, or an entry from a spool.
func (s *Summary) Add(l Letter, isDeadLetter bool) {
	if !isDeadLetter {
		s.Others++
		return
	}
	if s.rowsByKey == nil {
		s.rowsByKey = map[rowKey]*rowTotals{}
		s.records = newRecordIndex()
		s.lastRounds = map[uint64]countedRound{}
		s.bareRows = map[failureKey]*rowTotals{}
	}

	row := s.findOrAddRow(&l)
	bare := s.takeBareRow(&l, row)
	if bare != nil { // the whole dead letter takes its place
		bare.count(&l, -1)
		bare.ids.remove(l.ID)
	}
	row.addLetter(&l)
	key := s.countRecord(&l, row, bare)
	if !l.Due.IsZero() || l.Job != "" {
		s.countJobOnce(&l, key)
	}
}

type countedRound struct {
	key    indexKey
	rounds int32
}

// countJobOnce takes a replayed round out of the counts if its job has a later one. So no header can hide a record
// that is not closed.
func (s *Summary) countJobOnce(l *Letter, key indexKey) {
	hash := hashJob(l.Group, l.Job, letter.Place{Topic: l.Topic, Partition: l.SourcePartition, Offset: l.SourceOffset})

	earlierRound := countedRound{key: key, rounds: int32(l.Rounds)}
	last, isKnown := s.lastRounds[hash]
	if !isKnown || earlierRound.rounds > last.rounds {
		last, earlierRound = earlierRound, last
		s.lastRounds[hash] = last
	}
	if !isKnown || earlierRound.rounds == last.rounds {
		return
	}

	state := s.records.states[earlierRound.key]
	if row, counted := s.decodeCount(state); counted == urgencyReplayed {
		row.records[urgencyReplayed]--
		row.records[urgencyEarlierRound]++
		state.value = row.encodeCount(urgencyEarlierRound)
		s.records.states[earlierRound.key] = state
	}
}

func (t *rowTotals) encodeCount(u urgency) uint32 { return t.number*uint32(urgencyCount) + uint32(u) }

func (s *Summary) decodeCount(state recordState) (*rowTotals, urgency) {
	return s.rows[state.value/uint32(urgencyCount)], urgency(state.value) % urgencyCount
}

func (s *Summary) findOrAddRow(l *Letter) *rowTotals {
	dlqTopic, _ := dlqname.CutScheduled(l.DLQ)
	key := rowKey{
		dlq:         dlqTopic,
		noRetry:     l.NoRetry,
		awaitsGroup: l.AwaitsGroup,
		where:       l.Where,
		cluster:     l.Cluster,
		isRefused:   l.Refused,
		topic:       cmp.Or(l.JobTopic, l.Topic),
		group:       l.Group,
		reason:      l.Reason,
		payload:     l.Payload,
		template:    s.templates.templateOf(l.Message),
	}

	row := s.rowsByKey[key]
	if row == nil && len(s.rows) >= maxRows {
		key.template = ""
		key.noRetry = ""
		key.isMixed = true
		row = s.rowsByKey[key]
	}
	if row != nil {
		return row
	}

	row = &rowTotals{number: uint32(len(s.rows)), Row: Row{
		DLQ:         key.dlq,
		NoRetry:     key.noRetry,
		AwaitsGroup: key.awaitsGroup,
		Where:       l.Where,
		Cluster:     l.Cluster,
		Refused:     l.Refused,
		Topic:       key.topic,
		Group:       l.Group,
		Reason:      l.Reason,
		Payload:     l.Payload,
		Template:    key.template,
		Mixed:       key.isMixed,
		Oldest:      l.Time,
		Newest:      l.Time,
	}}
	row.isPresumed = l.Cause == letter.CauseEndNotLogged
	s.rows = append(s.rows, row)
	s.rowsByKey[key] = row
	return row
}

// takeBareRow returns the row of the dead letter without payload that l completes, or nil. row is the row of l.
func (s *Summary) takeBareRow(l *Letter, row *rowTotals) *rowTotals {
	if l.ID == "" || l.Where != InTopic {
		return nil
	}
	if l.Payload == string(letter.Unavailable) {
		s.bareRows[l.failureKey()] = row
		return nil
	}
	if len(s.bareRows) == 0 {
		return nil
	}

	bare := s.bareRows[l.failureKey()]
	delete(s.bareRows, l.failureKey())
	return bare
}

// countRecord counts the record of a dead letter in row, unless an earlier dead letter is as urgent. bare is the row
// that the dead letter has left, or nil.
func (s *Summary) countRecord(l *Letter, row, bare *rowTotals) indexKey {
	source := l.source
	source.Target = l.Group
	key, state, isCounted := s.records.lookupState(&source)

	current := l.urgency()
	row.isStateUnknown = row.isStateUnknown || current == urgencyUnknown
	if isCounted {
		countedIn, counted := s.decodeCount(state)
		isBetterWitness := countedIn.isPresumed && !row.isPresumed && counted == current
		if countedIn != bare && counted >= current && !isBetterWitness {
			s.records.states[key] = state // the dead letter may have added to the record's identity
			return key
		}
		countedIn.records[counted]--
		current = max(current, counted)
	}

	state.value = row.encodeCount(current)
	s.records.states[key] = state
	row.records[current]++
	if current.isOpen() {
		row.OldestOpen = earlier(row.OldestOpen, cmp.Or(l.openSince.In(l.Time.Location()), l.Time))
		row.OldestOpenWritten = earlier(row.OldestOpenWritten, l.writtenAt)
	}
	if current == urgencyScheduled {
		row.NextDue = earlier(row.NextDue, l.Due)
	}
	return key
}

func (t *rowTotals) addLetter(l *Letter) {
	t.count(l, 1)
	if l.ReturnedTo != "" && l.ReturnedTo != t.ReturnedTo {
		topics := strings.Split(strings.TrimPrefix(t.ReturnedTo+","+l.ReturnedTo, ","), ",")
		slices.Sort(topics)
		t.ReturnedTo = strings.Join(slices.Compact(topics), ",")
	}

	t.ids.add(l.ID)
	t.Bytes += int64(max(l.KeyBytes, 0) + max(l.ValueBytes, 0))
	t.MaxHops = max(t.MaxHops, l.Hops)
	t.MaxRounds = max(t.MaxRounds, l.Rounds)
	if l.Time.Before(t.Oldest) {
		t.Oldest = l.Time
	}
	if l.Time.After(t.Newest) {
		t.Newest = l.Time
	}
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

// Rows returns the counts. The row with the most dead letters comes first.
func (s *Summary) Rows() []Row {
	var rows []Row
	for _, t := range s.rows {
		row := t.Row
		row.IDs = t.ids.count()
		row.Records = newRecordCounts(t.records)
		row.Open = row.Records.Open
		row.Unconfirmed = row.Records.Unconfirmed
		row.Scheduled = row.Records.Scheduled
		if row.Scheduled == 0 {
			row.NextDue = time.Time{}
		}
		if row.Open == 0 {
			row.OldestOpen, row.OldestOpenWritten = time.Time{}, time.Time{}
		}
		if t.isStateUnknown {
			row.Open = -1
		}
		if row.Letters > 0 {
			rows = append(rows, row)
		}
	}

	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.Letters, a.Letters), cmp.Compare(a.DLQ, b.DLQ), cmp.Compare(b.Where, a.Where),
			cmp.Compare(a.Cluster, b.Cluster),
			cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group),
			cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Payload, b.Payload), cmp.Compare(a.Template, b.Template),
			cmp.Compare(a.NoRetry, b.NoRetry))
	})
	return rows
}
