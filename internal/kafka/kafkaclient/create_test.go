package kafkaclient

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func clientOf(t *testing.T, bootstrap ...string) *kgo.Client {
	t.Helper()
	options, err := (&Cluster{Bootstrap: bootstrap}).Options("test")
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func TestReplicasOfNewTopics(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		alive, down, usual, most int16 // of the cluster: its brokers, its default, and what its policy allows
		refusesConfigs           bool
		settings                 map[string]string // of the brokers
		set, want                int16
		says                     string
	}{
		"three brokers": {alive: 3, usual: 1, most: 9, want: 3},
		"one is down":   {alive: 2, down: 1, usual: 1, most: 9, want: 3},
		"two brokers":   {alive: 2, usual: 1, most: 9, want: 2},
		"one broker":    {alive: 1, usual: 1, most: 9, want: 1},
		"one of three has started": {
			alive: 1,
			usual: 3,
			most:  9,
			want:  1,
			says:  "only 1 replica, although the brokers' default.replication.factor",
		},
		"two of three have started": {alive: 2, usual: 3, most: 9, want: 2, says: "only 2 replicas, although"},
		"groups need three": {
			alive:    1,
			usual:    1,
			most:     9,
			settings: map[string]string{"offsets.topic.replication.factor": "3"},
			want:     1,
			says:     "offsets.topic.replication.factor asks for more",
		},
		"two must be in sync": {
			alive:    1,
			usual:    1,
			most:     9,
			settings: map[string]string{"min.insync.replicas": "2"},
			want:     1,
			says:     "min.insync.replicas asks for more",
		},
		"groups need two": {
			alive:    2,
			usual:    1,
			most:     9,
			settings: map[string]string{"offsets.topic.replication.factor": "2"},
			want:     2,
		},
		"higher default":     {alive: 5, usual: 4, most: 9, want: 4},
		"user wants one":     {alive: 3, usual: 2, most: 9, set: 1, want: 1},
		"user wants default": {alive: 3, usual: 2, most: 9, set: BrokersDefault, want: 2},
		"user is refused":    {alive: 3, usual: 1, most: 2, set: 3},
		"we are refused":     {alive: 3, usual: 1, most: 2, want: 2, says: "without 3 replicas"},
		"setting is refused": {
			alive:          3,
			usual:          1,
			most:           9,
			refusesConfigs: true,
			want:           3,
			says:           "without segment.ms=1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := testkit.Broker(t, kfake.NumBrokers(int(c.alive)), kfake.BrokerConfigs(c.settings))
			var got atomic.Int32
			cluster.ControlKey(int16(kmsg.CreateTopics), func(q kmsg.Request) (kmsg.Response, error, bool) {
				cluster.KeepControl()
				asked := q.(*kmsg.CreateTopicsRequest).Topics[0]
				made := kmsg.CreateTopicsResponseTopic{Topic: asked.Topic, ReplicationFactor: asked.ReplicationFactor}
				if made.ReplicationFactor == BrokersDefault {
					made.ReplicationFactor = c.usual
				}

				switch {
				case made.ReplicationFactor > c.alive+c.down:
					made.ErrorCode = kerr.InvalidReplicationFactor.Code
				case made.ReplicationFactor > c.most, c.refusesConfigs && len(asked.Configs) > 0:
					made.ErrorCode = kerr.PolicyViolation.Code
				default:
					got.Store(int32(made.ReplicationFactor))
				}

				return &kmsg.CreateTopicsResponse{
					Version: q.GetVersion(),
					Topics:  []kmsg.CreateTopicsResponseTopic{made},
				}, nil, true
			})

			topic := NewTopic{
				Name:       "audit",
				Partitions: 1,
				Replicas:   c.set,
				Settings:   []Setting{{Key: "segment.ms", Values: []string{"1"}}},
			}

			made, err := topic.Create(t.Context(), clientOf(t, cluster.ListenAddrs()...), false)
			if got.Load() != int32(c.want) || (err != nil) != (c.want == 0) {
				t.Errorf("replicas: got %d, %v, want %d", got.Load(), err, c.want)
			}
			if !strings.Contains(made.Fallback, c.says) || c.says == "" && made.Fallback != "" {
				t.Errorf("Fallback: got %q, want %q", made.Fallback, c.says)
			}
		})
	}
}

func TestReplicaRisk(t *testing.T) {
	t.Parallel()
	client := clientOf(t, testkit.Broker(t, kfake.NumBrokers(3)).ListenAddrs()...)
	for replicas, want := range map[int16]string{1: "only one replica", 2: "min.insync.replicas=2", 3: ""} {
		topic := NewTopic{Name: fmt.Sprint("audit-", replicas), Partitions: 2, Replicas: replicas}
		if _, err := topic.Create(t.Context(), client, false); err != nil {
			t.Fatal(err)
		}
		problem, _ := ReplicaRisk(t.Context(), client, topic.Name, map[string]string{"min.insync.replicas": "2"})
		if !strings.Contains(problem, want) || want == "" && problem != "" {
			t.Errorf("risk with %d replicas: got %q, want %q", replicas, problem, want)
		}
	}
}

func TestAvailability(t *testing.T) {
	t.Parallel()
	for want, p := range map[string]kmsg.MetadataResponseTopicPartition{
		"no leader":     {Leader: -1},
		"has 1 in sync": {Replicas: []int32{1, 2, 3}, ISR: []int32{1}},
		"<nil>":         {Replicas: []int32{1}, ISR: []int32{1}}, // brokers ask for no more replicas than there are
	} {
		if err := checkPartitionsWritable([]kmsg.MetadataResponseTopicPartition{p},
			2); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
