package policy

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
)

const (
	maxEdits = 1 << 17 // edits and reply edits in one verdict
	// maxPieceEdits limits how often one verdict changes a piece. Edits may overlap, so maxEdits does not limit the
	// work.
	maxPieceEdits = 1 << 20
)

// mergeVerdict adds a policy's verdict to the decision of the policies before it. If it returns an error, nothing of
// the verdict is applied.
func (d *Decision) mergeVerdict(policyName string, r *Request, verdict *Verdict) error {
	if err := verdict.validateForRequest(r); err != nil {
		return err
	}
	if len(verdict.Edits) > 0 {
		if err := d.applyEdits(policyName, verdict); err != nil {
			return err
		}
	}

	for _, deadLetter := range verdict.DeadLetters {
		deadLetter.Policy = policyName
		d.DeadLetters = append(d.DeadLetters, deadLetter)
	}

	for _, dryRun := range verdict.DryRuns {
		dryRun.Policy = policyName
		d.DryRuns = append(d.DryRuns, dryRun)
	}

	if len(verdict.Rules) > 0 {
		if d.Rules == nil {
			d.Rules = map[string][]string{}
		}
		d.Rules[policyName] = verdict.Rules[:min(len(verdict.Rules), MaxRules)]
	}

	d.mergeReplyEdits(verdict.Replies)
	d.DelayForward, d.DelayReply = addDelaysSaturating(d.DelayForward, verdict.DelayForward),
		addDelaysSaturating(d.DelayReply, verdict.DelayReply)
	d.keepEarliestClose(verdict)
	return nil
}

func (verdict *Verdict) validateForRequest(r *Request) error {
	if n := len(verdict.Edits) + len(verdict.Replies); n > maxEdits {
		return fmt.Errorf("%d edits, more than %d", n, maxEdits)
	}

	for i := range verdict.Edits {
		if err := verdict.Edits[i].validateForRequest(r); err != nil {
			return fmt.Errorf("edit %d: %w", i, err)
		}
	}

	for i := range verdict.Replies {
		if verdict.Replies[i].ErrorCode == 0 {
			return fmt.Errorf("reply edit %d: error code 0", i)
		}
	}

	for i := range verdict.DeadLetters {
		if deadLetter := &verdict.DeadLetters[i]; deadLetter.First > deadLetter.Last {
			return fmt.Errorf("dead letter %d: first offset %d, last %d", i, deadLetter.First, deadLetter.Last)
		}
	}

	for i := range verdict.DryRuns {
		if err := verdict.DryRuns[i].validate(); err != nil {
			return fmt.Errorf("dry run %d: %w", i, err)
		}
	}

	switch {
	case len(verdict.DryRuns) > maxEdits:
		return fmt.Errorf("%d ranges of dry runs, more than %d", len(verdict.DryRuns), maxEdits)
	case len(verdict.DeadLetters) > maxEdits:
		return fmt.Errorf("%d ranges of dead letters, more than %d", len(verdict.DeadLetters), maxEdits)
	case verdict.DelayForward < 0 || verdict.DelayReply < 0:
		return errors.New("a negative delay")
	case verdict.Close > CloseTruncated:
		return fmt.Errorf("close %d is not known", verdict.Close)
	case verdict.Close == CloseTruncated && verdict.CloseAfter < 0:
		return fmt.Errorf("close after %d bytes", verdict.CloseAfter)
	}

	return nil
}

func (e *Edit) validateForRequest(r *Request) error {
	switch {
	case e.First > e.Last:
		return fmt.Errorf("first offset %d, last %d", e.First, e.Last)
	case e.Action > Withhold:
		return fmt.Errorf("action %d is not known", e.Action)
	case e.Action == Withhold:
		return nil
	case e.Type == Gap && (e.Action != Change || e.ErrorCode != 0 || e.Reason == ""):
		return chainhook.ErrUnintendedGap
	case e.Type < Gap || e.Type > Renew:
		return fmt.Errorf("acknowledgement type %d is not known", e.Type)
	case e.Type > maxAllowedAckType(r):
		return errors.New("the request cannot carry Renew")
	case e.Type == Release && r.Carrier == TxnShareAcknowledge:
		// KIP-1289: aborting the transaction releases the records
		return errors.New("a transaction cannot carry Release")
	}

	return nil
}

// applyEdits applies a verdict's edits. Within each partition, they are applied in order. The new pieces replace the
// old ones only after all edits have succeeded.
func (d *Decision) applyEdits(policyName string, verdict *Verdict) error {
	type target struct{ partition, edit int }
	targets := make([]target, 0, len(verdict.Edits))
	indexOf := newPartitionIndexLookup(d.Partitions, len(verdict.Edits))
	for i := range verdict.Edits {
		if p := indexOf(verdict.Edits[i].TopicID, verdict.Edits[i].Partition); p >= 0 &&
			len(d.Partitions[p].Pieces) > 0 {
			targets = append(targets, target{partition: p, edit: i})
		}
	}

	slices.SortStableFunc(targets, func(a, b target) int { return cmp.Compare(a.partition, b.partition) })

	type change struct {
		partition int
		pieces    []Piece
	}

	var changes []change
	e := pieceEditor{policy: policyName, reason: verdict.Reason, remainingPieces: MaxPieces}
	for i := range d.Partitions {
		e.remainingPieces -= len(d.Partitions[i].Pieces)
	}

	for len(targets) > 0 {
		p := targets[0].partition
		e.edits = e.edits[:0]
		for len(targets) > 0 && targets[0].partition == p {
			e.edits = append(e.edits, &verdict.Edits[targets[0].edit])
			targets = targets[1:]
		}
		pieces, err := e.applyEdits(d.Partitions[p].Pieces)
		if err != nil {
			return err
		}
		changes = append(changes, change{partition: p, pieces: pieces})
	}

	for _, c := range changes {
		d.Partitions[c.partition].Pieces = c.pieces
	}
	return nil
}

// newPartitionIndexLookup returns a function that finds the index of a partition, or -1.
func newPartitionIndexLookup(partitions []Decided, expectedLookups int) func(topic codec.UUID, index int32) int {
	if len(partitions) <= maxPartitionsToScan || expectedLookups == 1 {
		return func(topic codec.UUID, index int32) int { return indexOfPartition(partitions, topic, index) }
	}

	indexes := make(map[PartitionID]int, len(partitions))
	for i := range partitions {
		indexes[PartitionID{Topic: partitions[i].TopicID, Index: partitions[i].Index}] = i
	}

	return func(topic codec.UUID, index int32) int {
		if i, ok := indexes[PartitionID{Topic: topic, Index: index}]; ok {
			return i
		}
		return -1
	}
}

// mergeReplyEdits keeps the first error for each partition, and for the top level. A later policy cannot see that
// error, so it cannot know that its own error would hide it.
func (d *Decision) mergeReplyEdits(edits []ReplyEdit) {
	if len(edits) == 0 {
		return
	}

	type scope struct {
		top bool
		key PartitionID
	}

	scopeOf := func(e *ReplyEdit) scope {
		if e.TopLevel {
			return scope{top: true}
		}
		return scope{key: PartitionID{Topic: e.TopicID, Index: e.Partition}}
	}

	taken := make(map[scope]bool, len(d.Replies)+len(edits))
	for i := range d.Replies {
		taken[scopeOf(&d.Replies[i])] = true
	}

	for i := range edits {
		if w := scopeOf(&edits[i]); !taken[w] {
			taken[w] = true
			d.Replies = append(d.Replies, edits[i])
		}
	}
}

// addDelaysSaturating adds two delays. The result is at most the longest Duration.
func addDelaysSaturating(a, b time.Duration) time.Duration {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// keepEarliestClose keeps the earliest point at which any policy closes the connection.
func (d *Decision) keepEarliestClose(verdict *Verdict) {
	rank := [...]int{CloseBefore: 0, CloseAfter: 1, CloseTruncated: 2, CloseReplied: 3, CloseNever: 4}
	earlier := rank[verdict.Close] < rank[d.Close]
	bothTruncate := verdict.Close == CloseTruncated && d.Close == CloseTruncated
	if earlier || (bothTruncate && verdict.CloseAfter < d.CloseAfter) {
		d.Close = verdict.Close
		d.CloseAfter = 0
		if verdict.Close == CloseTruncated {
			d.CloseAfter = verdict.CloseAfter
		}
	}
}
