package apierror

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

func TestStringsTooLongToEncode(t *testing.T) {
	const version, body = 9, 15
	long := strings.Repeat("x", 40_000)
	produce := &kmsg.ProduceRequest{
		Version: version,
		Topics:  []kmsg.ProduceRequestTopic{{Topic: "name", Partitions: make([]kmsg.ProduceRequestTopicPartition, 1)}},
	}
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, produce, 1)

	longName := strings.Replace(string(frame), "\x05name",
		string(binary.AppendUvarint(nil, uint64(len(long)+1)))+long, 1)
	if _, ok := Read(codec.KeyProduce, version, []byte(longName), body); ok {
		t.Error("a request that cannot be encoded again is not left to the broker")
	}

	request, _ := Read(codec.KeyProduce, version, frame, body)
	edit, _ := request.Fail(map[int]policy.TargetError{0: {Code: 6, Message: long, Withhold: true}})
	if got := edit.Reply(edit.Refusal(1)[9:]); got.ErrorCode != 6 {
		t.Errorf("reply with a long message: got %+v, want code 6", got)
	}
}
