package dlq

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/source"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	archivedChunkTimeout = 10 * time.Second
	// archivedChunkSize limits how many owed letters are written at a time.
	archivedChunkSize = 1000
)

// writeDueLetters is the work of Policy.firstAttempts. Partitions take turns, so a long backlog delays no other.
func (p *Policy) writeDueLetters() {
	for p.tasks.Context().Err() == nil && p.owed.Count(owed.Due) != 0 {
		for _, partition := range p.owed.Partitions(owed.Due) {
			p.writeOwedChunk(partition, owed.Due, archivedChunkSize)
		}
	}
}

// retryUnplacedLetters is the work of Policy.retries. It tries the dead letters of each group and source topic, until
// one still has no place.
func (p *Policy) retryUnplacedLetters() {
	p.retryLetters(owed.Unplaced)
	p.retryLetters(owed.Denied)
}

func (p *Policy) retryLetters(state owed.State) {
	type route struct {
		group string
		topic codec.UUID
	}

	isBlocked := map[route]bool{}
	for _, partition := range p.owed.Partitions(state) {
		key := route{group: partition.Group, topic: partition.Topic}
		maxLetters := 1 // most attempts meet the same outage
		for !isBlocked[key] {
			attempt := p.writeOwedChunk(partition, state, maxLetters)
			if attempt.isEmpty {
				break
			}
			isBlocked[key] = attempt.lacksPlace
			maxLetters = archivedChunkSize
		}
	}
}

// chunkResult is what became of the first owed letters of a partition.
type chunkResult struct{ isEmpty, lacksPlace bool }

// owedChunk writes some owed letters of one partition together.
type owedChunk struct {
	writeJob
	partition  owed.Partition
	topicName  string // from the source, if the proxy has not seen it
	reader     *source.Reader
	produceCtx context.Context
	maxLetters int
	parts      []owedPart
	items      []*deadLetterItem
	denied     int64 // records with the result NoAccess
}

// owedPart is some offsets of a chunk: one with an item, or any number that get no dead letter.
type owedPart struct {
	owed.Run
	item   *deadLetterItem
	result owed.Result
}

// writeOwedChunk makes one attempt for the first records of a partition that are in a state, and tells the table the
// results.
func (p *Policy) writeOwedChunk(partition owed.Partition, state owed.State, maxLetters int) chunkResult {
	runs := p.owed.Runs(partition, state, maxLetters)
	if len(runs) == 0 || p.tasks.Context().Err() != nil {
		return chunkResult{isEmpty: true}
	}

	c := &owedChunk{
		writeJob:   writeJob{policy: p},
		partition:  partition,
		reader:     p.source.Reader(partition.Topic, partition.Index),
		maxLetters: min(maxLetters, p.config.MaxLetters),
	}
	defer c.reader.Close()

	c.lookUpGroupAndTopic(runs)
	c.writeRuns(runs)
	c.recordDeadLetters()
	return chunkResult{lacksPlace: c.applyResults()}
}

func (c *owedChunk) lookUpGroupAndTopic(runs []owed.Run) {
	ctx, cancel := context.WithTimeout(c.policy.tasks.Context(), archivedChunkTimeout)
	defer cancel()

	if slices.ContainsFunc(runs, func(run owed.Run) bool { return run.Value.Letter.Topic == "" }) {
		c.policy.sourceUrgency.RetryNowDuring(ctx)
		c.topicName = c.reader.Name(ctx)
	}
	c.group = c.policy.groups.Get(ctx, c.partition.Group)
}

// writeRuns writes the dead letters of as many records as fit into the chunk.
func (c *owedChunk) writeRuns(runs []owed.Run) {
	p := c.policy
	for _, run := range runs {
		c.reader.Expect(run.First, run.Last)
	}

	fetchTimeout := p.sourceOutage.fetchTimeout(c.partition.PartitionID, time.Now())
	var cancel context.CancelFunc
	c.produceCtx, cancel = c.startArchivedTimers(fetchTimeout)
	defer cancel()

	c.resetProduceResults()
	c.startedAt = time.Now()
	for _, run := range runs {
		c.startRun(run)
	}
	fetchTime := time.Since(c.startedAt)
	hasUsedFetchTimeout := c.refetchCtx.Err() != nil

	c.partitions = []partitionItems{{items: c.items}}
	c.awaitProduceResults(c.produceCtx)
	c.spoolUnproduced(c.decisionCtx)
	switch {
	case fetchTimeout == 0 || !slices.ContainsFunc(c.items, p.hasWaitedInVain):
	case hasUsedFetchTimeout:
		p.sourceOutage.addFailure(c.partition.PartitionID, time.Now())
	default:
		p.sourceOutage.addEarlyFailure(c.partition.PartitionID, fetchTime, time.Now())
	}
}

// hasWaitedInVain reports whether the fetch of an item's payload has failed, and waiting for the next one has no use:
// the spool repeats the fetch, or a shutdown has no time for it.
func (p *Policy) hasWaitedInVain(it *deadLetterItem) bool {
	return it.mayGetPayloadLater && (it.state == stateSpooled || p.sourceUrgency.SkipsBackoff())
}

// isFull leaves time for writing: the last record needs nearly as much of it as the first.
func (c *owedChunk) isFull() bool {
	return len(c.items) >= c.maxLetters || (len(c.parts) > 0 && time.Since(c.startedAt) > archivedChunkTimeout/20)
}

func (c *owedChunk) newLetter(entry *owed.Entry, offset int64) *letter.Letter {
	deadLetter := entry.Letter
	deadLetter.Topic = cmp.Or(deadLetter.Topic, c.topicName)
	deadLetter.Offset = offset
	return &deadLetter
}

// startRun starts to produce the dead letters of a run, until the chunk is full.
func (c *owedChunk) startRun(run owed.Run) {
	config := &c.policy.config
	entry := run.Value
	if config.StandDown && c.group.BrokerQueue.WorksForTopic(cmp.Or(entry.Letter.Topic, c.topicName)) {
		c.addWithoutLetter(run, owed.Done) // the broker has written the dead letters
		return
	}

	src := &recordSource{
		cached:         entry.Records,
		reader:         c.reader,
		recordsExisted: entry.IsDense,
		newLetter:      func(it *deadLetterItem) *letter.Letter { return c.newLetter(entry, it.offset) },
	}
	wantsAll := config.Infer || entry.Letter.Reason != letter.LockExpiredAtLimit
	unwanted := 0 // offsets since the last dead letter
	for offset := run.First; offset <= run.Last && !c.isFull(); offset++ {
		one := owed.Run{First: offset, Last: offset, Value: entry}
		switch {
		case unwanted >= config.MaxLetters: // a compacted topic can have a huge range
			c.addWithoutLetter(owed.Run{First: offset, Last: run.Last, Value: entry}, owed.GivenUp)
			return
		case c.isWrittenOrMarker(entry, offset):
			c.addWithoutLetter(one, owed.Done)
		case wantsAll || c.mayBeRetried(entry, offset):
			unwanted = 0
			c.startItem(one, src)
		case entry.IsDense || c.readRecord(entry, offset).isRecord:
			unwanted++
			c.addWithoutLetter(one, owed.GivenUp)
		default:
			c.addWithoutLetter(one, owed.Done)
		}
	}
}

func (c *owedChunk) startItem(one owed.Run, src *recordSource) {
	it := &deadLetterItem{
		offset:        one.First,
		deliveryCount: one.Value.Letter.DeliveryCount,
		acquiredAt:    one.Value.AcquiredAt,
		ifGivenUp:     one.Value.IfGivenUp,
		isUnsure:      one.Value.IsUnsure(),
	}
	c.items = append(c.items, it)
	c.parts = append(c.parts, owedPart{Run: one, item: it})
	c.buildAndStartProducingItem(c.produceCtx, it, src)
}

func (c *owedChunk) addWithoutLetter(run owed.Run, result owed.Result) {
	c.parts = appendPart(c.parts, owedPart{Run: run, result: result})
}

// appendPart appends a part, or extends the last one if neither has an item and the table is told the same about both.
func appendPart(parts []owedPart, part owedPart) []owedPart {
	if n := len(parts) - 1; n >= 0 {
		last := &parts[n]
		isAlike := last.item == nil && part.item == nil && last.Value == part.Value && last.result == part.result
		if isAlike && last.Last+1 == part.First {
			last.Last = part.Last
			return parts
		}
	}
	return append(parts, part)
}

func (c *owedChunk) isWrittenOrMarker(entry *owed.Entry, offset int64) bool {
	known := c.policy.written.lookupRange(c.partition, offset, offset)[0].Value
	isWritten := (entry.MayBeWritten && known.isOfDelivery(entry.Letter.DeliveryCount)) ||
		known.coversDelivery(entry.Letter.Principal, entry.Letter.DeliveryCount, entry.Letter.Time)
	return isWritten ||
		c.policy.markers.Contains(txnMarker{topic: c.partition.Topic, partition: c.partition.Index, offset: offset})
}

// foundRecord is what an offset has. Without record, the payload is not available.
type foundRecord struct {
	isRecord bool
	record   *policy.Record
}

func (c *owedChunk) readRecord(entry *owed.Entry, offset int64) foundRecord {
	deadLetter := c.newLetter(entry, offset)
	isRecord, _ := c.policy.loadPayload(c.refetchCtx, entry.Records, deadLetter, c.reader, entry.IsDense)
	return foundRecord{isRecord: isRecord, record: deadLetter.Source}
}

// mayBeRetried reports whether a rule may have retried a record, which then gets its dead letter even without infer.
func (c *owedChunk) mayBeRetried(entry *owed.Entry, offset int64) bool {
	return c.policy.mayHaveRetried != nil && c.policy.mayHaveRetried(wiring.RetryRecord{
		Group:     c.partition.Group,
		Topic:     cmp.Or(entry.Letter.Topic, c.topicName),
		TopicID:   c.partition.Topic,
		Partition: c.partition.Index,
		Offset:    offset,
		Read:      func() *policy.Record { return c.readRecord(entry, offset).record },
	})
}

// recordDeadLetters sets the result of each item, and remembers, counts and reports its dead letter.
func (c *owedChunk) recordDeadLetters() {
	p := c.policy
	var reports partitionItems // for one entry
	for i := range c.parts {
		part := &c.parts[i]
		if it := part.item; it != nil {
			it.freeRecord()
			part.result = c.judgeItem(it, part.Value)
			if part.result == owed.Done || part.result == owed.GivenUp {
				reports.appendOrMerge(it)
			}
		}

		if i == len(c.parts)-1 || c.parts[i+1].Value != part.Value {
			for _, it := range reports.items {
				p.reportDeadLetter(it, c.newLetter(part.Value, it.offset))
			}
			reports = partitionItems{}
		}
	}
}

func (c *owedChunk) judgeItem(it *deadLetterItem, entry *owed.Entry) owed.Result {
	p := c.policy
	switch {
	case it.state == stateSkipped:
		return owed.Done
	case it.state == statePending && p.tasks.Context().Err() != nil: // closeOwed saves or counts it
		return owed.NoPlace
	case it.state == statePending && !it.isHopeless() && !p.config.forwardsOnFailure():
		if !it.isUnsure || !p.outbox.IsDenied(it.destination().record(), it.err) {
			p.logUnplaced(&entry.Letter, it.err)
			return owed.NoPlace
		}
		if entry.State == owed.Denied || c.denied < p.owed.RoomForDenied() {
			c.denied++
			return owed.NoAccess
		}
		it.state = stateForwarded
	case it.state == statePending:
		it.state = stateForwarded
	}

	p.rememberDeadLetter(c.partition, it, entry.Letter.Time)
	if it.isDurable() || !it.isUnsure { // an unsure record has a counter of its own
		p.metrics.offsetsByState[it.state].Inc()
	}
	if !it.isDurable() {
		return owed.GivenUp
	}
	if entry.IsWithheld {
		p.written.setItemRange(c.partition, it,
			newLetterAwaitingRetry(entry.Letter.Principal, entry.Letter.DeliveryCount, entry.Letter.Time))
	}
	return owed.Done
}

func (p *Policy) logUnplaced(deadLetter *letter.Letter, cause error) {
	p.notices.Send(p.log.Error().Str("source_topic", deadLetter.Topic).Str("group", deadLetter.Group), time.Minute,
		"dead letters wait in memory until their topic or the spool takes them: "+notices.Cause(cause))
}

// applyResults tells the table what became of the chunk, and reports whether a dead letter lacks a place.
func (c *owedChunk) applyResults() (lacksPlace bool) {
	p := c.policy
	var results []owedPart
	hasFailed := false
	for _, part := range c.parts {
		hasFailed = hasFailed || (part.item != nil && part.result != owed.Done)
		results = appendPart(results, owedPart{Run: part.Run, result: part.result})
	}
	p.archivedWritesFail.Store(hasFailed)

	for _, part := range results {
		attempt := owed.Attempted{Entry: part.Value, Result: part.result}
		switch part.result {
		case owed.NoPlace, owed.NoAccess:
			lacksPlace = true
			attempt.Records, _ = p.copyRecords(part.Run) // the source has those that do not fit
		case owed.GivenUp:
			attempt.Until = p.lossDueAt(part.Run)
		}
		p.owed.Apply(c.partition, part.First, part.Last, attempt)
	}

	p.reviews.wake()
	return lacksPlace
}
