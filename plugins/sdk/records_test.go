package sdk

import (
	"errors"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// recordHost sends records of one size. Like the proxy, it stops once it has sent EnoughBytes.
type recordHost struct {
	grpc.BidiStreamingServer[policyv1.DecideRequest, policyv1.DecideResponse]
	fetcher          *recordFetcher
	recordBytes      int // 0: it has no records
	roundTrips, sent int
}

func (h *recordHost) Send(m *policyv1.DecideResponse) error {
	var all policyv1.Records
	for _, r := range m.GetRecords().GetRanges() {
		for offset := r.First; offset <= r.Last && h.recordBytes > 0; offset++ {
			if len(all.Records)*h.recordBytes >= int(m.GetRecords().GetEnoughBytes()) {
				break
			}
			all.Records = append(all.Records, &policyv1.Record{Offset: offset, Value: make([]byte, h.recordBytes)})
		}
	}

	h.roundTrips++
	h.sent += len(all.Records)
	data, err := proto.Marshal(&all)
	h.fetcher.deliverChunk(&policyv1.RecordsChunk{Data: data, Last: true})
	return err
}

type readingPolicy struct{ policy.Policy }

func (readingPolicy) Traits() policy.Traits { return policy.Traits{Records: true} }

func TestReadAheadIsBounded(t *testing.T) {
	for name, c := range map[string]struct{ recordBytes, first, step, reads, maxRoundTrips, maxSent int }{
		"in order":       {recordBytes: 100, step: 1, reads: 500, maxRoundTrips: 4, maxSent: 500},
		"every other":    {recordBytes: 100, step: 2, reads: 250, maxRoundTrips: 4, maxSent: 500},
		"only one":       {recordBytes: 100, reads: 1, maxRoundTrips: 1, maxSent: 1},
		"not kept":       {step: 1, reads: 500, maxRoundTrips: 4},
		"backwards":      {recordBytes: 100, first: 499, step: -1, reads: 500, maxRoundTrips: 500, maxSent: 500},
		"large":          {recordBytes: 1 << 20, step: 1, reads: 3, maxRoundTrips: 3, maxSent: 3},
		"few among many": {recordBytes: 10_000, step: 50, reads: 10, maxRoundTrips: 10, maxSent: 50},
	} {
		proxy := &recordHost{recordBytes: c.recordBytes}
		stream := &decisionStream{stream: proxy, policy: readingPolicy{}, fetchers: map[uint64]*recordFetcher{}}
		partition := &policyv1.Partition{TopicId: make([]byte, 16), Ranges: []*policyv1.Range{
			{Last: 499, Type: policyv1.AcknowledgeType_ACKNOWLEDGE_TYPE_REJECT},
			{First: 500, Last: 1<<63 - 1, Type: policyv1.AcknowledgeType_ACKNOWLEDGE_TYPE_ACCEPT},
		}}
		request := &policyv1.DecideRequest{Request: &policyv1.Request{Partitions: []*policyv1.Partition{partition}}}
		proxy.fetcher = stream.newRecordFetcher(t.Context(), request).(*recordFetcher)

		for i := range c.reads {
			offset := int64(c.first + i*c.step)
			got, err := proxy.fetcher.Record(codec.UUID{}, 0, offset)
			if errors.Is(err, policy.ErrNotKept) != (c.recordBytes == 0) || (c.recordBytes > 0 && got.Offset != offset) {
				t.Fatalf("%s: got the offset %d and the error %v, want %d", name, got.Offset, err, offset)
			}
		}
		if proxy.roundTrips > c.maxRoundTrips || proxy.sent > c.maxSent {
			t.Errorf("%s: got %d records in %d round trips, want at most %d in %d",
				name, proxy.sent, proxy.roundTrips, c.maxSent, c.maxRoundTrips)
		}
	}
}
