package policy

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

const (
	maxEdits = 1 << 17 // edits and reply edits in one verdict
	// maxPieceEdits limits how often one verdict changes a piece. Edits may overlap, so maxEdits does not limit the work.
	maxTouches = 1 << 20
)

// fold adds a policy's verdict to the decision of the policies before it. If it returns an error, nothing of the
// verdict is applied.
func (d *Decision) fold(policy string, r *Request, v *Verdict) error {
	if err := v.check(r); err != nil {
		return err
	}
	if len(v.Edits) > 0 {
		if err := d.edit(policy, v); err != nil {
			return err
		}
	}
	for _, l := range v.DeadLetters {
		l.Policy = policy
		d.DeadLetters = append(d.DeadLetters, l)
	}
	for _, run := range v.DryRuns {
		run.Policy = policy
		d.DryRuns = append(d.DryRuns, run)
	}
	if len(v.Rules) > 0 {
		if d.Rules == nil {
			d.Rules = map[string][]string{}
		}
		d.Rules[policy] = v.Rules[:min(len(v.Rules), MaxRules)]
	}
	d.foldReplies(v.Replies)
	d.DelayForward, d.DelayReply = addDelays(d.DelayForward, v.DelayForward), addDelays(d.DelayReply, v.DelayReply)
	d.foldClose(v)
	return nil
}

func (v *Verdict) check(r *Request) error {
	if n := len(v.Edits) + len(v.Replies); n > maxEdits {
		return fmt.Errorf("%d edits, more than %d", n, maxEdits)
	}
	for i := range v.Edits {
		if err := v.Edits[i].check(r); err != nil {
			return fmt.Errorf("edit %d: %w", i, err)
		}
	}
	for i := range v.Replies {
		if v.Replies[i].ErrorCode == 0 {
			return fmt.Errorf("reply edit %d: error code 0", i)
		}
	}
	for i := range v.DeadLetters {
		if l := &v.DeadLetters[i]; l.First > l.Last {
			return fmt.Errorf("dead letter %d: first offset %d, last %d", i, l.First, l.Last)
		}
	}
	for i := range v.DryRuns {
		if err := v.DryRuns[i].check(); err != nil {
			return fmt.Errorf("dry run %d: %w", i, err)
		}
	}
	switch {
	case len(v.DryRuns) > maxEdits:
		return fmt.Errorf("%d ranges of dry runs, more than %d", len(v.DryRuns), maxEdits)
	case len(v.DeadLetters) > maxEdits:
		return fmt.Errorf("%d ranges of dead letters, more than %d", len(v.DeadLetters), maxEdits)
	case v.DelayForward < 0 || v.DelayReply < 0:
		return errors.New("a negative delay")
	case v.Close > CloseTruncated:
		return fmt.Errorf("close %d is not known", v.Close)
	case v.Close == CloseTruncated && v.CloseAfter < 0:
		return fmt.Errorf("close after %d bytes", v.CloseAfter)
	}
	return nil
}

func (e *Edit) check(r *Request) error {
	switch {
	case e.First > e.Last:
		return fmt.Errorf("first offset %d, last %d", e.First, e.Last)
	case e.Action > Withhold:
		return fmt.Errorf("action %d is not known", e.Action)
	case e.Action == Withhold:
		return nil
	case e.Type < Gap || e.Type > Renew:
		return fmt.Errorf("acknowledgement type %d is not known", e.Type)
	case e.Type > highestType(r):
		return errors.New("the request cannot carry Renew")
	case e.Type == Release && r.Carrier == TxnShareAcknowledge:
		return errors.New("a transaction cannot carry Release") // KIP-1289: aborting the transaction releases the records
	}
	return nil
}

// edit applies a verdict's edits. Within each partition, they are applied in order. The new pieces replace the old ones
// only after all edits have succeeded.
func (d *Decision) edit(policy string, v *Verdict) error {
	type target struct{ partition, edit int }
	targets := make([]target, 0, len(v.Edits))
	at := placesOf(d.Partitions, len(v.Edits))
	for i := range v.Edits {
		if p := at(v.Edits[i].TopicID, v.Edits[i].Partition); p >= 0 && len(d.Partitions[p].Pieces) > 0 {
			targets = append(targets, target{p, i})
		}
	}
	slices.SortStableFunc(targets, func(a, b target) int { return cmp.Compare(a.partition, b.partition) })

	type change struct {
		partition int
		pieces    []Piece
	}
	var changes []change
	e := editor{policy: policy, reason: v.Reason, room: MaxPieces}
	for i := range d.Partitions {
		e.room -= len(d.Partitions[i].Pieces)
	}
	for len(targets) > 0 {
		p := targets[0].partition
		e.edits = e.edits[:0]
		for len(targets) > 0 && targets[0].partition == p {
			e.edits = append(e.edits, &v.Edits[targets[0].edit])
			targets = targets[1:]
		}
		pieces, err := e.apply(d.Partitions[p].Pieces)
		if err != nil {
			return err
		}
		changes = append(changes, change{p, pieces})
	}
	for _, c := range changes {
		d.Partitions[c.partition].Pieces = c.pieces
	}
	return nil
}

// newPartitionIndexLookup returns a function that finds the index of a partition, or -1.
func placesOf(in []Decided, lookers int) func(topic codec.UUID, index int32) int {
	if len(in) <= fewPartitions || lookers == 1 {
		return func(topic codec.UUID, index int32) int { return find(in, topic, index) }
	}
	places := make(map[PartitionID]int, len(in))
	for i := range in {
		places[PartitionID{in[i].TopicID, in[i].Index}] = i
	}
	return func(topic codec.UUID, index int32) int {
		if i, ok := places[PartitionID{topic, index}]; ok {
			return i
		}
		return -1
	}
}

// foldReplies keeps the first error for each partition, and for the top level. A later policy cannot see that error, so it cannot know that its own error would hide it.
func (d *Decision) foldReplies(edits []ReplyEdit) {
	if len(edits) == 0 {
		return
	}
	type place struct {
		top bool
		key PartitionID
	}
	where := func(e *ReplyEdit) place {
		if e.TopLevel {
			return place{top: true}
		}
		return place{key: PartitionID{e.TopicID, e.Partition}}
	}
	taken := make(map[place]bool, len(d.Replies)+len(edits))
	for i := range d.Replies {
		taken[where(&d.Replies[i])] = true
	}
	for i := range edits {
		if w := where(&edits[i]); !taken[w] {
			taken[w] = true
			d.Replies = append(d.Replies, edits[i])
		}
	}
}

// addDelays adds two delays. The result is at most the longest Duration.
func addDelays(a, b time.Duration) time.Duration {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// foldClose keeps the earliest point at which any policy closes the connection.
func (d *Decision) foldClose(v *Verdict) {
	rank := [...]int{CloseBefore: 0, CloseAfter: 1, CloseTruncated: 2, CloseReplied: 3, CloseNever: 4}
	earlier := rank[v.Close] < rank[d.Close]
	bothTruncate := v.Close == CloseTruncated && d.Close == CloseTruncated
	if earlier || (bothTruncate && v.CloseAfter < d.CloseAfter) {
		d.Close = v.Close
		d.CloseAfter = 0
		if v.Close == CloseTruncated {
			d.CloseAfter = v.CloseAfter
		}
	}
}
