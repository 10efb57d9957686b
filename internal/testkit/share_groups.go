package testkit

import (
	"crypto/rand"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// JoinShareGroups gives each group a member that subscribes to a topic, and never fetches.
func JoinShareGroups(t testing.TB, cluster *kfake.Cluster, topic string, groups ...string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for _, group := range groups {
		join := kmsg.ShareGroupHeartbeatRequest{
			GroupID:              group,
			MemberID:             rand.Text(),
			SubscribedTopicNames: []string{topic},
		}
		response, err := join.RequestWith(t.Context(), client)
		if err != nil || response.ErrorCode != 0 {
			t.Fatalf("joining %s: %+v, %v", group, response, err)
		}
	}
}

// CountLagRequests returns a function that says for how many groups with a prefix the cluster was asked for the start
// offsets.
func CountLagRequests(cluster *kfake.Cluster) func(prefix string) int {
	var asked sync.Map
	cluster.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		for _, group := range request.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
			asked.Store(group.GroupID, nil)
		}
		return nil, nil, false
	})

	return func(prefix string) (n int) {
		for group := range asked.Range {
			if strings.HasPrefix(group.(string), prefix) {
				n++
			}
		}
		return n
	}
}
