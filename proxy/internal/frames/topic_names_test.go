package frames

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

type confirmedTopics map[codec.UUID]bool

func (c confirmedTopics) Confirm(id codec.UUID) { c[id] = true }

func TestErrorConfirmsNoTopic(t *testing.T) {
	id := codec.UUID{1}
	produce := func(code int16) kmsg.Response {
		partitions := []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}
		return &kmsg.ProduceResponse{Version: 13, Topics: []kmsg.ProduceResponseTopic{{TopicID: id, Partitions: partitions}}}
	}
	shareFetch := func(p kmsg.ShareFetchResponseTopicPartition) kmsg.Response {
		topic := kmsg.ShareFetchResponseTopic{TopicID: id, Partitions: []kmsg.ShareFetchResponseTopicPartition{p}}
		return &kmsg.ShareFetchResponse{Version: 1, Topics: []kmsg.ShareFetchResponseTopic{topic}}
	}

	for code, want := range map[int16]bool{
		0:                                  true,
		kerr.NotLeaderForPartition.Code:    true,
		kerr.UnknownTopicID.Code:           false,
		kerr.TopicAuthorizationFailed.Code: false,
	} {
		for name, sent := range map[string]kmsg.Response{
			"Produce":            produce(code),
			"a fetch":            shareFetch(kmsg.ShareFetchResponseTopicPartition{ErrorCode: code}),
			"an acknowledgement": shareFetch(kmsg.ShareFetchResponseTopicPartition{AcknowledgeErrorCode: code}),
		} {
			confirmed := confirmedTopics{}
			response := &Response{Key: sent.Key(), Version: sent.GetVersion(), Topics: confirmed}
			if err := response.scanUpToEndpoints(&scanner{buf: sent.AppendTo(nil)}); err != nil || confirmed[id] != want {
				t.Errorf("%s with the code %d: got confirmed=%t and error %v, want %t", name, code, confirmed[id], err, want)
			}
		}
	}
}
