package frames

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// ErrDecision means that a decision does not belong to this request. That is a bug in the proxy. The request must not
// reach a broker.
var ErrDecision = errors.New("a decision does not fit its request")

// RewriteRequest returns the frame to forward instead of frame, with the acknowledgements that d allows. The header,
// the session epoch, the member, and all partitions that d does not edit stay as they are. So the broker's share
// session advances as the client expects (KIP-932). A partition that has no acknowledgements left is removed from a
// ShareAcknowledge. In a ShareFetch it stays, because records are still fetched from it.
//
// If a request names a partition twice, brokers apply only the last entry, and d is about that one. If the last entry
// has no batches, d does not name the partition. If d edits the partition, the earlier entries lose their batches.
// Otherwise they could take effect when the last entry is removed.
//
// RewriteRequest does not change frame. It returns an error if the request cannot be read, or if d does not fit the
// request.
func RewriteRequest(
	frame []byte,
	bodyOffset int,
	version int16,
	carrier policy.Carrier,
	d *policy.Decision,
) ([]byte, error) {
	s := requestScratchPool.Get().(*requestScratch)
	defer requestScratchPool.Put(s)

	m, topics, renew := s.messageForCarrier(carrier)
	if err := requireReadable(m.Decode(frame[bodyOffset:], bodyOffset, version)); err != nil {
		return nil, fmt.Errorf("rewrite %s: %w", carrier, err)
	}

	r := &rewriter{decision: d, keepEmpty: carrier == policy.ShareFetch}
	renewed := carrier == policy.ShareAcknowledge && *renew && hasRenewAck(*topics)
	if err := r.rewriteTopics(topics, *renew); err != nil {
		return nil, fmt.Errorf("rewrite %s: %w", carrier, err)
	}
	if renewed {
		*renew = hasRenewAck(*topics)
	}

	out := m.Append(append(make([]byte, 0, len(frame)+256), frame[:bodyOffset]...), version)
	// cutting batches may exceed a limit of the broker, and the broker would close the connection
	if o, p := m.Decode(out[bodyOffset:], bodyOffset, version); o != codec.Exact {
		return nil, fmt.Errorf("rewrite %s: the result is %v: %w", carrier, o, p)
	}
	return setSizePrefix(out), nil
}

// hasRenewAck reports whether any offset is renewed. Brokers reject type 4 without the flag IsRenewAck (KIP-1222), so
// the flag is cleared only with the last such type. Entries that a later entry replaces count, too, because brokers
// check them.
func hasRenewAck(topics codec.Array[codec.AckTopic]) bool {
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			for b := range p.Batches.All() {
				if bytes.IndexByte(b.Types, byte(policy.Renew)) >= 0 {
					return true
				}
			}
		}
	}
	return false
}

// rewriter builds new topics for one request.
type rewriter struct {
	decision  *policy.Decision
	keepEmpty bool // keep partitions without batches, because they are fetched from
	decided   map[policy.PartitionID]*partitionDecision
	splitter  batchSplitter
}

// partitionDecision is one partition of the decision, with its entries in the request.
type partitionDecision struct {
	*policy.Decided
	edited      bool
	entriesLeft int // entries with batches that are not processed yet
}

// rewriteTopics replaces topics by what the decision leaves of them. renew says whether the request may renew locks.
func (r *rewriter) rewriteTopics(topics *codec.Array[codec.AckTopic], renew bool) error {
	if err := r.matchDecisionToRequest(*topics); err != nil {
		return err
	}

	r.splitter.allowsRenew = renew
	var out codec.Array[codec.AckTopic]
	for topic := range topics.All() {
		var err error
		before := topic.Partitions.Len()
		if topic.Partitions, err = r.rewritePartitions(topic.TopicID, topic.Partitions); err != nil {
			return fmt.Errorf("topic %s: %w", topic.TopicID, err)
		}
		if before == 0 || topic.Partitions.Len() > 0 {
			out.Append(topic)
		}
	}

	*topics = out
	return nil
}

// matchDecisionToRequest finds the entries of each partition, and checks that the request and the decision name the
// same partitions.
func (r *rewriter) matchDecisionToRequest(topics codec.Array[codec.AckTopic]) error {
	all := r.decision.Partitions
	r.decided = make(map[policy.PartitionID]*partitionDecision, len(all))
	for i := range all {
		id := policy.PartitionID{Topic: all[i].TopicID, Index: all[i].Index}
		if r.decided[id] != nil || (all[i].Malformed && len(all[i].Pieces) > 0) {
			return fmt.Errorf("%w: partition %d of topic %s twice, or malformed with pieces",
				ErrDecision, id.Index, id.Topic)
		}
		r.decided[id] = &partitionDecision{Decided: &all[i], edited: all[i].Edited()}
	}

	// partitions that the decision lacks; an empty entry later in the request removes them again
	found := 0
	undecided := map[policy.PartitionID]bool{}
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			id := policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex}
			if p.Batches.Len() == 0 {
				delete(undecided, id)
				continue
			}

			e := r.decided[id]
			if e == nil {
				undecided[id] = true
				continue
			}

			e.entriesLeft++
			if e.entriesLeft == 1 {
				found++
			}
		}
	}

	for id := range undecided {
		return fmt.Errorf("%w: nothing about partition %d of topic %s", ErrDecision, id.Index, id.Topic)
	}

	if found < len(all) {
		return fmt.Errorf("%w: %d partitions, and the request acknowledges %d", ErrDecision, len(all), found)
	}
	return nil
}

func (r *rewriter) rewritePartitions(
	topic codec.UUID,
	in codec.Array[codec.AckPartition],
) (out codec.Array[codec.AckPartition], err error) {
	for p := range in.All() {
		had := p.Batches.Len() > 0
		if had {
			if p.Batches, err = r.rewriteBatches(policy.PartitionID{Topic: topic, Index: p.PartitionIndex},
				p.Batches); err != nil {
				return out, fmt.Errorf("partition %d: %w", p.PartitionIndex, err)
			}
		}
		if !had || p.Batches.Len() > 0 || r.keepEmpty {
			out.Append(p)
		}
	}

	return out, nil
}

// rewriteBatches returns what is left of one entry.
func (r *rewriter) rewriteBatches(
	id policy.PartitionID,
	in codec.Array[codec.AckBatch],
) (codec.Array[codec.AckBatch], error) {
	e := r.decided[id]
	if e == nil { // a later, empty entry replaces this one
		return in, nil
	}

	e.entriesLeft--
	switch {
	case !e.edited:
		return in, nil
	case e.entriesLeft > 0: // a later entry replaces this one
		return codec.Array[codec.AckBatch]{}, nil
	}
	return r.splitter.splitBatches(in, e.Pieces)
}

func isPieceEdited(p *policy.Piece) bool { return p.Withheld || p.Forwarded != p.Asked }
