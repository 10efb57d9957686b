package proxy

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/flow/gate"
)

// If a policy changes the response to a fetch, that answer must fit in memory. Other fetches pass as they are.
func TestEditedAnswersFit(t *testing.T) {
	t.Parallel()
	withhold := edit(0, 0, policy.Withhold, 0)
	for name, c := range map[string]struct {
		verdict  policy.Verdict
		buffered int64
		want     int32
	}{
		"withheld, little memory": {withhold, 8 << 20, 512 << 10},
		"withheld, the default":   {withhold, 0, gate.DefaultFetchBytes},
		"passed, little memory":   {policy.Verdict{}, 8 << 20, gate.DefaultFetchBytes},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, src source) {
				forwarded := make(chan []byte, 1)
				broker := script(t, func(c peer) {
					frame, _ := readFrame(c)
					forwarded <- frame
				})

				chain := chainOf(t, policy.FailClose, fixed{
					decide: func(context.Context, *policy.Request) (policy.Verdict, error) { return c.verdict, nil },
				})
				s := start(t, Config{Upstream: []string{broker}, Policies: chain, MaxBuffered: c.buffered}, src)
				q := kmsg.NewPtrShareFetchRequest()
				q.GroupID, q.MemberID = new("g"), new("m")
				q.ShareSessionEpoch = 1
				q.MaxRecords = 500
				q.MaxBytes = gate.DefaultFetchBytes
				q.Topics = []kmsg.ShareFetchRequestTopic{
					{TopicID: withhold.Edits[0].TopicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{
						Partition:              withhold.Edits[0].Partition,
						AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{policy.Accept}}}}}},
				}

				sent := request(q, 2, 1)
				if _, err := dial(t, s).Write(sent); err != nil {
					t.Fatal(err)
				}

				body := len(sent) - len(q.AppendTo(nil))
				if err := q.ReadFrom((<-forwarded)[body:]); err != nil || q.MaxBytes != c.want {
					t.Errorf("the broker is asked for %d bytes, want %d; %v", q.MaxBytes, c.want, err)
				}
			})
		})
	}
}
