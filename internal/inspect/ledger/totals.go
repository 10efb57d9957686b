package ledger

import (
	"cmp"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// totalKey says which classifications are added up.
type totalKey struct {
	Topic  *Topic
	Kind   Outcome
	Cause  Cause
	Client *Client
	period micros.Time // its start, so that old totals can be forgotten
}

// Total is the sum of classifications.
type Total struct {
	Records, Ranges int64
	Since           micros.Time
	Latest          recordExample
	// Until is like Latest.At, but includes the further repeats of a record.
	Until        micros.Time
	Partition    *Partition // nil if there are several
	AssumedLimit int
}

// Add adds another total.
func (t *Total) Add(o *Total) {
	if t.Records == 0 {
		*t = *o
		return
	}

	t.Records += o.Records
	t.Ranges += o.Ranges

	t.Since = min(t.Since, o.Since)
	t.Until = max(t.Until, o.Until)
	t.AssumedLimit = max(t.AssumedLimit, o.AssumedLimit)

	if t.Partition != o.Partition {
		t.Partition = nil
	}

	newer := cmp.Or(cmp.Compare(o.Latest.At, t.Latest.At),
		cmp.Compare(t.Latest.Partition.Index, o.Latest.Partition.Index), cmp.Compare(t.Latest.Offset, o.Latest.Offset))
	if newer > 0 {
		t.Latest = o.Latest
	}
}

// AddTotal adds to the total of a key, which may be new.
func AddTotal[K comparable](all map[K]*Total, key K, t *Total) {
	if all[key] == nil {
		all[key] = new(Total)
	}
	all[key].Add(t)
}

func (l *ledgerState) addOutcomesToTotals(totals map[totalKey]*Total, classifications []rangeOutcome) {
	previous := map[totalKey]*rangeOutcome{}
	for i, item := range classifications {
		key := totalKey{Topic: item.partition.Topic, Kind: item.kind, Cause: item.cause, Client: item.member.Client}
		if width := l.periodWidth(); width > 0 {
			key.period = item.at.Truncate(width)
		}

		// Where a range is cut into pieces depends on the order in which the events were read.
		newRanges := int64(1)
		if p := previous[key]; p != nil && p.partition == item.partition && p.at == item.at && p.last+1 == item.first {
			newRanges = 0
		}
		previous[key] = &classifications[i]

		AddTotal(totals, key, &Total{
			Records: item.last - item.first + 1,
			Ranges:  newRanges,

			Since: item.at,
			Until: max(item.at, item.lastRepeatAt),
			Latest: recordExample{
				Partition: item.partition,
				Offset:    item.first,
				At:        item.at,
			},
			Partition:    item.partition,
			AssumedLimit: item.assumedLimit,
		})
	}
}

// allTotals returns the totals of all deliveries, including evicted ones.
func (v *View) allTotals(classifications []rangeOutcome) map[totalKey]*Total {
	all := map[totalKey]*Total{}
	for key, t := range v.totals {
		if v.IsSelected(key.Topic) {
			AddTotal(all, key, t)
		}
	}
	v.addOutcomesToTotals(all, classifications)
	return all
}
