package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// FetchError fails the fetch of one partition in the response to a ShareFetch. It has no message, as a broker's has
// none: librdkafka would show it to the application.
type FetchError struct {
	Partition policy.PartitionID
	Code      int16
	// Acknowledged says that the request has acknowledgements for the partition. If the response lacks the partition,
	// it is then not added, because that would report their success.
	Acknowledged bool
}

// WithFetchErrors returns a Merge that also applies these errors. m may be nil. The results of acknowledgements stay,
// and so do the errors and records of the broker.
func (m *Merge) WithFetchErrors(all []FetchError) *Merge {
	if m == nil {
		m = &Merge{carrier: policy.ShareFetch}
	}

	m.fetchErrors = &Merge{index: make(map[policy.PartitionID]int, len(all))}
	for _, e := range all {
		m.fetchErrors.addResultOverride(partitionResultOverride{
			PartitionID:  e.Partition,
			code:         e.Code,
			addIfMissing: !e.Acknowledged,
		})
	}
	return m
}

// fetchErrorRows is like fetchRows, for the error of the fetch itself.
var fetchErrorRows = rowAccessors[codec.FetchResultTopic, codec.FetchResult]{
	topic: fetchRows.topic,
	row: func(p *codec.FetchResult) (int32, *int16, *[]byte) {
		if p.AcquiredRecords.Len() > 0 { // a client would drop these records with an error, so the error goes nowhere
			return p.PartitionIndex, new(int16), new([]byte)
		}
		return p.PartitionIndex, &p.ErrorCode, &p.ErrorMessage
	},
	newRow: func(partition int32, code int16) codec.FetchResult {
		result := codec.NewFetchResult(partition, 0)
		result.ErrorCode = code
		return result
	},
}
