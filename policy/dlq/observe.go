package dlq

import (
	"math"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Brokers' responses to a Reject, as labels of verdicts_total.
const (
	answerAccepted = "accepted"
	answerRefused  = "refused" // the record comes again, or is already gone; so its dead letter may be a duplicate or the only copy
	answerUnknown  = "unknown"
)

// Observe counts the brokers' responses to Rejects, and records Accepts of records that have a dead letter.
func (p *Policy) Observe(o *policy.Outcome) {
	if o.Kind != policy.Acknowledgement || o.Decision == nil || o.Decision.Close == policy.CloseBefore { // nothing was forwarded
		return
	}
	rejected := 0.0
	for i := range o.Decision.Partitions {
		d := &o.Decision.Partitions[i]
		answer := ""
		for j := range d.Pieces {
			piece := &d.Pieces[j]
			if piece.AlreadySettled() && piece.Asked == policy.Accept { // the work was done after all
				at := sharePartition{string(o.Request.GroupID), policy.PartitionID{Topic: d.TopicID, Index: d.Index}}
				p.cancel(p.recent.acceptedLate(at, policy.Acquisition{First: piece.First, Last: piece.Last}))
			}
			if piece.Withheld {
				continue
			}
			if answer == "" {
				answer = answerOf(&o.Reply, d.TopicID, d.Index)
			}
			if o.Request.Carrier == policy.TxnShareAcknowledge { // it takes effect only at the commit
				continue
			}
			n := min(float64(piece.Last)-float64(piece.First)+1, policy.MostCounted)
			if piece.Forwarded == policy.Reject {
				p.metrics.verdicts.WithLabelValues(answer).Add(n)
			}
			if piece.Forwarded == policy.Release && o.Decision.DelayForward > 0 && answer != answerRefused {
				p.recheckDelayed(&o.Request, d, piece)
			}
			if piece.Asked == policy.Accept && piece.Forwarded == policy.Accept {
				p.observeAccept(&o.Request, d, piece, answer == answerAccepted)
			}
			// A Reject that an earlier policy has made a Release needs no dead letter, so it must not open the breaker.
			neededLetter := piece.Forwarded == policy.Reject || piece.Forwarded == policy.Release && piece.Cause != policy.NoCause
			if neededLetter && answer == answerAccepted {
				rejected += n
			}
		}
	}
	if rejected > 0 {
		p.brakes.count(string(o.Request.GroupID), p.deps.Now(), int(min(rejected, math.MaxInt32)))
	}
}

// brokerResultLabel classifies the broker's response to the acknowledgements for a partition.
func answerOf(r *policy.Reply, topic codec.UUID, partition int32) string {
	switch code, answered := r.Code(topic, partition); {
	case !answered:
		return answerUnknown
	case code != 0:
		return answerRefused
	}
	return answerAccepted
}
