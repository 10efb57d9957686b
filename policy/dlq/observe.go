package dlq

import (
	"math"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// Brokers' responses to a Reject, as labels of verdicts_total.
const (
	brokerResultAccepted = "accepted"
	// the record comes again, or is already gone; so its dead letter may be a duplicate or the only copy
	brokerResultRefused = "refused"
	brokerResultUnknown = "unknown"
)

// Observe counts the brokers' responses to Rejects, and records Accepts of records that have a dead letter.
func (p *Policy) Observe(o *policy.Outcome) {
	// nothing was forwarded
	if o.Kind != policy.Acknowledgement || o.Decision == nil || o.Decision.Close == policy.CloseBefore {
		return
	}

	p.trackAcknowledgements(o) // a plugin gets no intents

	rejected := 0.0
	for i := range o.Decision.Partitions {
		decided := &o.Decision.Partitions[i]
		brokerResult := ""
		for j := range decided.Pieces {
			piece := &decided.Pieces[j]
			if piece.AlreadySettled() && piece.Asked == policy.Accept { // the work was done after all
				partition := owed.Partition{
					Group:       string(o.Request.GroupID),
					PartitionID: policy.PartitionID{Topic: decided.TopicID, Index: decided.Index},
				}
				p.queueCancellations(
					p.recent.recordLateAccept(partition, policy.Acquisition{First: piece.First, Last: piece.Last}))
			}

			if piece.Withheld {
				continue
			}
			if brokerResult == "" {
				brokerResult = brokerResultLabel(&o.Reply, decided.TopicID, decided.Index)
			}
			if o.Request.Carrier == policy.TxnShareAcknowledge { // it takes effect only at the commit
				continue
			}

			n := min(float64(piece.Last)-float64(piece.First)+1, policy.MostCounted)
			if piece.Forwarded == policy.Reject {
				p.metrics.verdicts.WithLabelValues(brokerResult).Add(n)
			}
			if piece.Forwarded == policy.Release && o.Decision.DelayForward > 0 && brokerResult != brokerResultRefused {
				p.recheckDelayedRelease(&o.Request, decided, piece)
			}
			if piece.Asked == policy.Accept && piece.Forwarded == policy.Accept {
				p.cancelDeadLettersOnAccept(&o.Request, decided, piece, brokerResult == brokerResultAccepted)
			}

			// A Reject that an earlier policy has made a Release needs no dead letter, so it must not open the breaker.
			neededLetter := piece.Forwarded == policy.Reject ||
				(piece.Forwarded == policy.Release && piece.Cause != policy.NoCause)
			if neededLetter && brokerResult == brokerResultAccepted {
				rejected += n
			}
		}
	}

	if rejected > 0 {
		p.breakers.recordRejects(string(o.Request.GroupID), p.deps.Now(), int(min(rejected, math.MaxInt32)))
	}
}

// brokerResultLabel classifies the broker's response to the acknowledgements for a partition.
func brokerResultLabel(r *policy.Reply, topic codec.UUID, partition int32) string {
	switch code, answered := r.Code(topic, partition); {
	case !answered:
		return brokerResultUnknown
	case code != 0:
		return brokerResultRefused
	}
	return brokerResultAccepted
}
