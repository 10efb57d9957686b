package findings

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file compares an outlier with its peers as they are now. A fault that is common to all reaches one of them
// first.

func (d *deviationFromPeers) peerSeries() []*ledger.Series {
	return slices.DeleteFunc(slices.Clone(d.compared), func(s *ledger.Series) bool {
		return slices.Contains(d.series, s)
	})
}

// havePeersDegradedToo reports whether the peers have become as bad as the suspect, since the time in which it differed
// most.
func (d *deviationFromPeers) havePeersDegradedToo() bool {
	since := func(all []*ledger.Series) (sum ledger.Sample) {
		for _, s := range all {
			sum.Add(new(s.During(ledger.Span{From: d.To, Ongoing: true}).Samples[d.fault]))
		}
		return sum
	}

	subject := since(d.series)
	peers := since(d.peerSeries())
	if subject.AllBatches == 0 {
		subject = d.subject
	}

	differs := isFarHigherRate(subject.Rate(), peers.Rate())
	if d.fault == ledger.Slowness {
		differs = subject.TimePerRecord() > 2*peers.TimePerRecord()
	}
	return !differs && sampleDifferenceEvidence(d.fault, &peers, &d.peers) >= minEvidence
}

// doPeersHoldBatchesTooLong reports whether most peers have had a batch for far longer than they used to. Its time is
// not known yet, so no comparison has it.
func (d *deviationFromPeers) doPeersHoldBatchesTooLong(v *ledger.View) bool {
	if d.fault != ledger.Slowness {
		return false
	}

	t := d.series[0].Topic
	long := micros.Duration(
		max(int64(minSlowdown*d.peers.TimePerBatch()+maxClientAckDelay(v, t)), int64(d.subject.TimePerBatch()/2)))
	present := map[*ledger.Member]bool{}
	heldUp := map[*ledger.Member]bool{}

	for _, s := range d.peerSeries() {
		if v.IsGone(s.Member) {
			continue
		}

		present[s.Member] = true
		for _, h := range v.Held[s.Partition] {
			heldUp[s.Member] = heldUp[s.Member] ||
				(h.Batch.Member == s.Member && v.LogCompleteUntil(t).Sub(h.Batch.Acquired) > long)
		}

		for _, a := range v.Abandoned[s.Partition] { // its lock has expired meanwhile
			expiredRecently := a.Cause == ledger.CauseLockExpired && a.End >= s.Member.LastSeen.Add(-t.Lock)
			heldUp[s.Member] = heldUp[s.Member] || (a.Batch.Member == s.Member && expiredRecently)
		}
	}

	count := 0
	for _, is := range heldUp {
		if is {
			count++
		}
	}
	return count > 0 && 2*count >= len(present)
}
