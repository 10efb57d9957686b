package sink

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// withoutLeader lets the cluster say that a topic has no leader.
func withoutLeader(cluster *kfake.Cluster, topic string) {
	cluster.ControlKey(int16(kmsg.Metadata), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		asked := request.(*kmsg.MetadataRequest).Topics
		if len(asked) != 1 || asked[0].Topic == nil || *asked[0].Topic != topic {
			return nil, nil, false
		}
		answer := request.ResponseKind().(*kmsg.MetadataResponse)
		answer.Topics = []kmsg.MetadataResponseTopic{
			{Topic: &topic, Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: -1}}},
		}
		return answer, nil, true
	})
}

func TestWhenAStopGivesUp(t *testing.T) {
	for name, c := range map[string]struct {
		leaderless string
		waited     time.Duration
		want       bool
	}{
		"a send is under way":     {},
		"it has hung for long":    {waited: 2 * time.Hour, want: true},
		"the log has no leader":   {leaderless: "audit", want: true},
		"the index has no leader": {leaderless: "audit.index", want: true},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := testkit.Broker(t, kfake.SeedTopics(1, "audit", "audit.index"))
			withoutLeader(cluster, c.leaderless)
			producer := &audittopic.Producer{
				Topics:  audittopic.Topics{Name: "audit"},
				Options: []kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...)},
			}

			k := &Kafka{Producer: producer, FlushTimeout: time.Hour}
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
			defer cancel()

			if k.isSendStuck(ctx) {
				t.Error("the send counts as stuck although nothing is being sent")
			}

			k.waitingSince.Store(new(time.Now().Add(-c.waited)))
			if got := k.isSendStuck(ctx); got != c.want || ctx.Err() != nil {
				t.Errorf("stuck: %v (%v), want %v", got, ctx.Err(), c.want)
			}
		})
	}
}
