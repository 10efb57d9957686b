package frames

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// learner counts what a response teaches, and hides broker 2.
type learner struct {
	names   int
	cluster string
}

func (*learner) LearnBroker(int32, string, int32)    {}
func (l *learner) LearnTopicName(codec.UUID, string) { l.names++ }

func (*learner) AdvertisedAddress(id int32, _ string, _ int32) (string, int32, bool) {
	return "proxy", 19100 + id, id != 2
}

func (l *learner) VerifyCluster(cluster string, _ map[int32]string) error {
	l.cluster = cluster
	return nil
}

const metadataBody = 8

func metadataFrame(version int16, topics int, brokers ...kmsg.MetadataResponseBroker) []byte {
	m := kmsg.MetadataResponse{
		Version:   version,
		ClusterID: new("c"),
		Brokers:   brokers,
		Topics:    testkit.MetadataTopics(topics),
	}
	m.UnknownTags.Set(7, []byte("new"))
	return setSizePrefix(m.AppendTo(make([]byte, metadataBody)))
}

func TestMetadataInEachVersion(t *testing.T) {
	for version := range codec.MaxVersion(codec.KeyMetadata) + 1 {
		frame := metadataFrame(version, 2, kmsg.MetadataResponseBroker{NodeID: 2, Host: "b"},
			kmsg.MetadataResponseBroker{NodeID: 1, Host: "a", Rack: new("r")})
		want := metadataFrame(version, 2, kmsg.MetadataResponseBroker{
			NodeID: 1,
			Host:   "proxy",
			Port:   19101,
			Rack:   new("r"),
		})

		var learned learner
		a := Response{Key: codec.KeyMetadata, Version: version, Cluster: &learned}
		longer := append(bytes.Clone(frame), 0)
		for size := metadataBody; size <= len(longer); size++ {
			if size == len(frame) {
				continue
			}
			if _, err := a.Edit(longer[:size], metadataBody); err == nil || learned != (learner{}) {
				t.Fatalf("v%d, %d of %d bytes: %v, learned %+v, want an error and nothing learned",
					version, size, len(frame), err, learned)
			}
		}

		if got, err := a.Edit(frame, metadataBody); err != nil || !bytes.Equal(got, want) {
			t.Errorf("v%d: %v\n%x, want\n%x", version, err, got, want)
		}
		if version >= 10 && learned != (learner{2, "c"}) {
			t.Errorf("v%d: learned %+v, want two names and the cluster id", version, learned)
		}
	}
}

func TestLargeMetadataIsCopiedOnce(t *testing.T) {
	frame := metadataFrame(12, 9000, kmsg.MetadataResponseBroker{NodeID: 1, Host: "a"})
	a := Response{Key: codec.KeyMetadata, Version: 12, Cluster: new(learner)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := a.Edit(frame, metadataBody)
	runtime.ReadMemStats(&after)
	if allocated := int(after.TotalAlloc - before.TotalAlloc); err != nil || allocated > len(frame)*11/10 {
		t.Errorf("%v, %d bytes allocated for a frame of %d, want about one copy", err, allocated, len(frame))
	}
}
