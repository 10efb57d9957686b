package findings

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// findLargeBatchOutliers finds a pod that takes most records of the partitions that it shares, in far larger batches
// than its peers.
func (o *outlierSearch) findLargeBatchOutliers() {
	const minShare, minFactor, minHold = 2.0 / 3, 8, 5 * micros.Second
	first := map[*ledger.Partition]*ledger.Client{}
	shared := map[*ledger.Partition]bool{}
	for _, s := range o.view.Series[o.topic] {
		first[s.Partition] = cmp.Or(first[s.Partition], s.Member.Client)
		shared[s.Partition] = shared[s.Partition] || first[s.Partition] != s.Member.Client
	}

	all := slices.DeleteFunc(slices.Clone(o.view.Series[o.topic]), func(s *ledger.Series) bool {
		return !shared[s.Partition]
	})
	total := sumSeries(all)
	_, seriesOf := groupSeriesBySuspect(all, clientOf)

	for pod, series := range seriesOf {
		own := sumSeries(series)
		latest := series[len(series)-1].Member
		peerBatches := total.Batches - own.Batches

		share := float64(own.Delivered) / float64(max(total.Delivered, 1))
		tooFewBatches := min(own.Batches, peerBatches) < minFaultyBatches
		hasOtherProblem := own.Late > 0 || o.outlierSpans[latest] != nil
		if share < minShare || tooFewBatches || hasOtherProblem {
			continue
		}

		size := own.Delivered / own.Batches
		peerSize := (total.Delivered - own.Delivered) / peerBatches
		hold := own.Busy.Per(own.Batches)
		peerHold := (total.Busy - own.Busy).Per(peerBatches)
		if size < minFactor*peerSize ||
			hold < max(minFactor*peerHold, minHold, 2*micros.Duration(maxClientAckDelay(o.view, o.topic))) {
			continue
		}

		limitedPeer := func(s *ledger.Series) bool {
			return !slices.Contains(series, s) && len(o.view.LimitsOn(s.Member, ledger.Span{Ongoing: true})) > 0
		}
		if slices.ContainsFunc(all, limitedPeer) {
			continue
		}

		f := o.newBaseFinding(suspectWithCommonNames(series))
		f.Records = own.Delivered - own.Redelivered
		f.span = spanOfEvents(o.view, o.topic, own.Samples[ledger.Slowness].First, latest.LastSeen, own.Batches)
		f.Text = fmt.Sprintf("%s %s %s of the deliveries from %s, in far larger batches than its peers.",
			english.Capitalize(o.suspectDisplayName(pod)), presentOrPast(f.span, "is taking", "took"),
			formatPercent(share),
			topicName(f.Topic))
		f.addEvidence("Batch size: %s (peers: %s). Hold time per batch: %s (peers: %s).",
			english.GroupedCount(size, "record"), english.GroupDigits(peerSize), formatMicros(hold),
			formatMicros(peerHold))

		hasSmallBatches := func(m *ledger.Member) bool {
			isOfAnother := func(s *ledger.Series) bool { return s.Member != m }
			its := sumSeries(slices.DeleteFunc(slices.Clone(series), isOfAnother))
			return its.Batches > 0 && its.Delivered/its.Batches <= 2*peerSize
		}
		suggestFetchRules(o.view, &f, "limits the client's batches to the size of its peers' batches.", fetchRule{
			name:       "cap",
			maxRecords: max(peerSize, 1),
			members:    slices.DeleteFunc(membersInSeries(series), hasSmallBatches),
		})
		o.merge(resultWithFindings(f))
	}
}
