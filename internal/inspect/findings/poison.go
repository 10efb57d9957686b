package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// findPoisonRecords finds the records that nobody has acknowledged in several deliveries, while others succeeded. It
// also counts those deliveries by member.
func findPoisonRecords(
	v *ledger.View,
	t *ledger.Topic,
	overloads []*expiredBatchStreak,
) (all []Finding, deliveries map[*ledger.Member]int64) {
	deliveries = map[*ledger.Member]int64{}
	const maxItems = 60 // more than that is an outage, and each costs a pass over the deliveries
	for _, account := range v.Accounts[t] {
		// A delivery that has ended with its proxy says nothing about its records.
		suspicious := slices.DeleteFunc(slices.Clone(v.Abandoned[account.Partition]), func(d ledger.Abandoned) bool {
			return d.Cause == ledger.CauseEndNotLogged
		})
		worst := repeatedlyAbandonedRanges(account, suspicious)
		for _, records := range worst[:min(len(worst), maxItems/max(len(v.Accounts[t]), 3)+1)] {
			own := slices.DeleteFunc(slices.Clone(suspicious), func(d ledger.Abandoned) bool {
				return d.Last < records.First || d.First > records.First
			})
			slices.SortFunc(own, func(a, b ledger.Abandoned) int {
				return cmp.Compare(a.Batch.Acquired, b.Batch.Acquired)
			})
			first := own[0].Batch
			last := own[len(own)-1]

			// time for other records to succeed
			around := ledger.Span{From: first.Acquired, To: last.End.Add(2 * micros.Minute)}
			others := countAbandonedBatchesWithout(v, account, records.First, around)
			if allExpiredDuringOverloads(overloads, own) || !failedMoreThanOtherRecords(v, t, own, around, others) {
				continue
			}

			for _, d := range own {
				deliveries[d.Batch.Member]++
			}

			f := newPoisonFinding(v, account, records, own,
				spanOfEvents(v, t, first.Acquired, last.End, int64(len(own))))
			f.addEvidence("For comparison, %s without this record went unacknowledged in the same period or the next "+
				"two minutes. The fewer there are, the likelier this record is the cause.",
				english.GroupedCount(others, "batch"))

			if account.Archived.At(records.First, records.First).Value {
				f.span.Ongoing = v.End.Sub(last.End) < micros.Minute
			} else if account.AwaitsDelivery(records.First) { // no member may be left to get it
				f.span.Ongoing = true
			}
			suggestSmallerBatches(v, &f, own)
			all = append(all, f)
		}
	}

	return all, deliveries
}

// repeatedlyAbandonedRanges returns the records that were abandoned at least twice and never accepted. Of neighbours it
// returns those with the most deliveries, because the others have only shared some batches with them.
func repeatedlyAbandonedRanges(account *ledger.Account, deliveries []ledger.Abandoned) (worst []ranges.Run[int]) {
	var times ranges.Map[int]
	for _, one := range deliveries {
		for r := range times.Within(one.First, one.Last) {
			times.Set(r.First, r.Last, r.Value+1)
		}
	}

	end := int64(-2)
	for r := range times.All() {
		for first := r.First; r.Value > 1 && first <= r.Last; {
			h := account.History.At(first, r.Last)
			accepted := account.Accepted(first, h.Last)
			run := ranges.Run[int]{First: first, Last: accepted.Last, Value: r.Value}
			first = run.Last + 1

			if accepted.Value || h.Value.Highest == 0 {
				continue
			}

			switch n := len(worst) - 1; {
			case run.First != end+1:
				worst = append(worst, run)
			case run.Value > worst[n].Value:
				worst[n] = run
			case run.Value == worst[n].Value && run.First == worst[n].Last+1:
				worst[n].Last = run.Last
			}
			end = run.Last
		}
	}

	slices.SortStableFunc(worst, func(a, b ranges.Run[int]) int { return b.Value - a.Value })
	return worst
}

// abandonedBatches returns the end time of each batch that was delivered in a period and never acknowledged.
func abandonedBatches(v *ledger.View, t *ledger.Topic, during ledger.Span) map[*ledger.Batch]micros.Time {
	all := map[*ledger.Batch]micros.Time{}
	for _, account := range v.Accounts[t] {
		for _, d := range v.Abandoned[account.Partition] {
			if during.From <= d.Batch.Acquired && d.Batch.Acquired <= during.To {
				all[d.Batch] = d.End
			}
		}
	}
	return all
}

func countAbandonedBatchesWithout(v *ledger.View, account *ledger.Account, offset int64, during ledger.Span) int64 {
	batches := abandonedBatches(v, account.Topic, during)
	for _, d := range v.Abandoned[account.Partition] {
		if d.First <= offset && offset <= d.Last {
			delete(batches, d.Batch)
		}
	}
	return int64(len(batches))
}

// failedMoreThanOtherRecords reports whether other records have fared better at that time, and with those members.
func failedMoreThanOtherRecords(
	v *ledger.View,
	t *ledger.Topic,
	deliveries []ledger.Abandoned,
	around ledger.Span,
	otherAbandonedBatches int64,
) bool {
	first := deliveries[0].Batch.Member
	all := t.Work().SumStartingIn(around.From, around.To)
	switch {
	case len(deliveries) < 3 && deliveries[len(deliveries)-1].Batch.Member == first:
		return false
	case 2*all.Late > all.Expired: // the members may still acknowledge
		return false
	case !slices.ContainsFunc(deliveries, func(d ledger.Abandoned) bool {
		return d.Batch.Member.Subject != first.Subject || d.Cause != ledger.CauseLockExpired
	}):
		ofPod := v.WorkOn(t).Without(func(s *ledger.Series) bool { return s.Member.Client != first.Client })
		return ofPod.SumStartingIn(around.From, around.To.Add(t.Width)).Samples[ledger.Slowness].Batches > 0 &&
			all.Samples[ledger.Slowness].Batches > otherAbandonedBatches
	}

	return otherAbandonedBatches <= 0 || all.Samples[ledger.Slowness].Batches > otherAbandonedBatches
}

func newPoisonFinding(
	v *ledger.View,
	account *ledger.Account,
	records ranges.Run[int],
	deliveries []ledger.Abandoned,
	during ledger.Span,
) Finding {
	record := account.Record(records.First)
	subject := "Record " + bareName(record.String())
	if records.Size() > 1 {
		subject = fmt.Sprint("One of the records ", bareName(record.String()), " to ", records.Last)
	}

	f := newTopicFinding(Poison, account.Topic, during,
		"%s may be a poison record: %s ended without an acknowledgement.",
		subject, english.GroupedCount(int64(len(deliveries)), "delivery"))
	f.Basis = Inferred // that it has to do with the record
	f.Example = record
	f.Partition = &record.Partition

	f.Records = records.Size()
	if f.Records == 1 {
		f.Offset = &record.Offset
	}

	var ends []string
	for _, d := range deliveries {
		ends = append(ends, fmt.Sprintf("%s (%s after %s)",
			clientDisplayName(v, d.Batch.Member.Client.ClientKey), strings.ReplaceAll(string(d.Cause), "_", " "),
			formatMicros(d.End.Sub(d.Batch.Acquired))))
	}

	f.addEvidence("The deliveries went to %s.", joinFirstFew(ends))
	f.Advice = "Check the consumers' logs: the record may have made them hang or crash."
	return f
}

// suggestSmallerBatches offers a limit if a poison record has taken many neighbours with it.
func suggestSmallerBatches(v *ledger.View, f *Finding, deliveries []ledger.Abandoned) {
	const maxRecords = 10
	if slices.ContainsFunc(deliveries, func(d ledger.Abandoned) bool { return d.Last-d.First >= maxRecords }) {
		suggestFetchRules(v, f, "limits batches to 10 records, so that fewer neighbours of such a record run again.",
			fetchRule{name: "cap", maxRecords: maxRecords})
	}
}

// findUnackedBatchStreak returns a finding if batches have kept ending without an acknowledgement since the latest
// Accept.
func findUnackedBatchStreak(v *ledger.View, t *ledger.Topic) ruleResult {
	var accepted micros.Time
	for _, account := range v.Accounts[t] {
		accepted = max(accepted, account.LastAccept)
	}

	during := ledger.Span{Ongoing: true}
	batches := int64(0)
	expired := int64(0)
	for b, end := range abandonedBatches(v, t, ledger.Span{To: v.End}) {
		if end > accepted {
			during = during.With(ledger.Span{From: max(b.Acquired, accepted), To: end})
			batches++
			if end >= b.Acquired.Add(cmp.Or(b.Lock, ledger.DefaultLock)) {
				expired++
			}
		}
	}

	if batches < minFaultyBatches || during.Length() < ledger.MinTroubleDuration ||
		t.Work().SumOverlapping(during.From, v.End.Add(1)).Late > 0 {
		return ruleResult{}
	}

	f := newTopicFinding(Failing, t, during,
		"Since the last accepted record, %s from %s have ended without an acknowledgement.",
		english.GroupedCount(batches, "batch"), topicName(t.Title()))
	if 2*expired < batches { // the members crash
		suggestPause(v, t, &f)
	} else {
		suggestRemedyForExpiredLocks(v, t, &f, during)
	}
	return resultWithFindings(f)
}
