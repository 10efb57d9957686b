package frames

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

const (
	fetchVersion   = 17
	produceVersion = 11
)

// MetadataVersion is the only version of Metadata that the broker stand-in offers.
const MetadataVersion = 12

func fetch(client string) Pair {
	q := kmsg.NewPtrFetchRequest()
	q.Version, q.MaxWaitMillis, q.MinBytes, q.MaxBytes = fetchVersion, 500, 1, 50<<20
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = 3, 1100, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.TopicID, t.Partitions = topicID, []kmsg.FetchRequestTopicPartition{p}
	q.Topics = []kmsg.FetchRequestTopic{t}

	a := kmsg.NewPtrFetchResponse()
	a.Version, a.SessionID = fetchVersion, 7
	ap := kmsg.NewFetchResponseTopicPartition()
	ap.Partition, ap.HighWatermark, ap.LastStableOffset, ap.LogStartOffset = 3, 9999, 9999, 0
	ap.RecordBatches = batch(1100, 1<<10, 1<<10)
	at := kmsg.NewFetchResponseTopic()
	at.TopicID, at.Partitions = topicID, []kmsg.FetchResponseTopicPartition{ap}
	a.Topics = []kmsg.FetchResponseTopic{at}
	request := newFrame(q.AppendTo(newRequest(codec.KeyFetch, fetchVersion, client)), requestID)
	return Pair{Key: codec.KeyFetch, Version: fetchVersion, Request: request, Opening: request, Response: newFrame(a.AppendTo(newResponse()), responseID)}
}

func produce(client string) Pair {
	partition := kmsg.NewProduceRequestTopicPartition()
	partition.Partition = 3
	partition.Records = batch(0, 16, 1<<10)
	req := kmsg.NewPtrProduceRequest()
	req.Version = produceVersion
	req.Acks = -1
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: Topic, Partitions: []kmsg.ProduceRequestTopicPartition{partition}}}

	result := kmsg.NewProduceResponseTopicPartition()
	result.Partition = 3
	result.BaseOffset = 1100
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = produceVersion
	resp.Topics = []kmsg.ProduceResponseTopic{{Topic: Topic, Partitions: []kmsg.ProduceResponseTopicPartition{result}}}

	request := newFrame(req.AppendTo(newRequest(codec.KeyProduce, produceVersion, client)), requestID)
	response := newFrame(resp.AppendTo(newResponse()), responseID)
	return Pair{Key: codec.KeyProduce, Version: produceVersion, Request: request, Opening: request, Response: response}
}

// Versions returns the answer to ApiVersions v3. It offers what a proxy needs to ask for the name of the topic.
func Versions() Frame {
	a := kmsg.ApiVersionsResponse{Version: 3, FinalizedFeaturesEpoch: -1,
		ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: codec.KeyMetadata, MinVersion: MetadataVersion, MaxVersion: MetadataVersion}}}
	return newFrame(a.AppendTo(make([]byte, 8)), responseID) // its header has no tags
}

// Metadata returns the answer to Metadata, which names the topic. It lists no broker, so all clients stay on one port.
func Metadata() Frame {
	t := kmsg.NewMetadataResponseTopic()
	t.Topic = new(Topic)
	t.TopicID = topicID
	a := kmsg.NewPtrMetadataResponse()
	a.Version = MetadataVersion
	a.Topics = []kmsg.MetadataResponseTopic{t}
	return newFrame(a.AppendTo(newResponse()), responseID)
}
