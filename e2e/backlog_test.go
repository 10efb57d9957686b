package e2e

import (
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// stuckGroup is a group that has settled the offsets 0 to 9 of 50, except for 4.
type stuckGroup struct{ group, topic, topicID string }

func newStuckGroup(t *testing.T, c *kafka.Cluster, login ...kgo.Opt) stuckGroup {
	t.Helper()
	ctx := within(t, 5*time.Minute)
	name := strings.ReplaceAll(t.Name(), "/", "-")
	s := stuckGroup{group: "alice-" + name, topic: "orders-" + name}
	id, err := c.CreateTopic(ctx, s.topic, 1)
	noError(t, err, c.ShareGroup(ctx, s.group, nil), c.Produce(ctx, s.topic, 1, 10))
	s.topicID = base64.RawURLEncoding.EncodeToString(id[:])

	member, err := kgo.NewClient(append(login, kgo.SeedBrokers(c.Bootstrap()), kgo.ShareGroup(s.group), kgo.ConsumeTopics(s.topic))...)
	noError(t, err)
	t.Cleanup(member.Close)
	var records []*kgo.Record
	for len(records) == 0 && ctx.Err() == nil {
		records = member.PollFetches(ctx).Records()
	}
	if len(records) != 10 {
		t.Fatalf("the first fetch has %d of 10 records", len(records))
	}
	// A broker stores the start offset from before each write, so only the second one has 4.
	for _, part := range [][]*kgo.Record{records[:4], records[5:]} {
		for _, r := range part {
			r.Ack(kgo.AckAccept)
		}
		noError(t, member.FlushAcks(ctx))
	}
	noError(t, c.Produce(ctx, s.topic, 1, 40))
	return s
}

// await waits until the broker describes the group's only partition as wanted.
func (s stuckGroup) await(t *testing.T, client *kgo.Client, done func(sharelag.Partition) bool) {
	t.Helper()
	var got []sharelag.Partition
	var err error
	defer func() { t.Logf("the last answer: %+v, %v", got, err) }()
	testkit.Within(t, time.Minute, "the offsets of "+s.group, func() bool {
		got, err = sharelag.Read(within(t, time.Minute), client, s.group, "alice-unknown")
		return err == nil && len(got) == 1 && got[0].Topic == s.topic && got[0].TopicID == s.topicID && done(got[0])
	})
}

// TestShareLag: start offsets and lag are right, and a login learns only those that it may describe.
func TestShareLag(t *testing.T) {
	c := exclusiveCluster(t, secured) // its topic and permissions would change the answers that TestAttack compares
	ctx := within(t, 5*time.Minute)
	noError(t, c.Allow(ctx, attackRights()...))
	s := newStuckGroup(t, c, as(alice))
	login := func(user string) *kgo.Client {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), as(user))
		noError(t, err)
		t.Cleanup(client.Close)
		return client
	}

	reader := login(alice)
	s.await(t, reader, func(p sharelag.Partition) bool { return p.Start == 4 && p.Lag != nil && *p.Lag == 41 })
	groups, err := sharelag.Groups(ctx, reader)
	if err != nil || !slices.Contains(groups, s.group) || slices.Contains(groups, "warm-up") {
		t.Errorf("alice lists %q, %v", groups, err)
	}

	got, err := sharelag.Read(ctx, reader, s.group, "warm-up")
	if len(got) != 1 || !errors.Is(err, kerr.GroupAuthorizationFailed) {
		t.Errorf("with a forbidden group: %+v, %v", got, err)
	}
	forbidden := sharelag.TakeSnapshot(ctx, reader, s.group, "warm-up").Groups["warm-up"]
	if forbidden.Described || forbidden.Config != nil || len(forbidden.Partitions) > 0 || !strings.Contains(forbidden.Problem, "Describe on the group") {
		t.Errorf("the survey of a forbidden group: %+v", forbidden)
	}

	noError(t, c.Allow(ctx, kadm.NewACLs().Allow("User:"+nobody).AllowHosts().Groups(s.group).
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpDescribe)))
	got, err = sharelag.Read(ctx, login(nobody), s.group)
	if len(got) != 0 {
		t.Errorf("without rights on the topic: %+v, %v", got, err)
	}
}

// olderLag checks the lag on an older broker. Kafka 4.1 has start offsets only.
func olderLag(t *testing.T, c *kafka.Cluster) {
	s := newStuckGroup(t, c)
	s.await(t, c.Client(), func(p sharelag.Partition) bool {
		if !kafka.AtLeast(c.Version, "4.2.0") {
			return p.Start == 4 && p.Lag == nil
		}
		return p.Start == 4 && p.Lag != nil && *p.Lag == 41
	})
}
