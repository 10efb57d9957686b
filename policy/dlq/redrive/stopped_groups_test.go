package redrive

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakeShareGroup is the only group of a cluster.
type fakeShareGroup struct {
	name         string
	subscribed   []string         // the topics of its member; nil: it has none
	isUnassigned bool             // the member has no partitions yet
	started      map[string]int32 // by topic: how many partitions have a start offset
	offsetReset  string
	configErr    *kerr.Error
	offsetsErr   *kerr.Error // for each partition without a start offset
}

func (g fakeShareGroup) install(cluster *kfake.Cluster) {
	respond := func(key kmsg.Key, fill func(kmsg.Request, kmsg.Response) bool) {
		cluster.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			resp := req.ResponseKind()
			return resp, nil, fill(req, resp)
		})
	}
	code := func(err *kerr.Error) int16 { return cmp.Or(err, &kerr.Error{}).Code }
	described := kmsg.ShareGroupDescribeResponseGroup{GroupID: g.name, GroupState: "Empty"}
	if g.subscribed != nil {
		member := kmsg.ShareGroupDescribeResponseGroupMember{SubscribedTopicNames: g.subscribed}
		for _, topic := range g.subscribed {
			if !g.isUnassigned {
				member.Assignment.TopicPartitions = append(member.Assignment.TopicPartitions,
					kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{Topic: topic})
			}
		}
		described.GroupState, described.Members = "Stable", append(described.Members, member)
	}

	respond(kmsg.ListGroups, func(_ kmsg.Request, resp kmsg.Response) bool {
		resp.(*kmsg.ListGroupsResponse).Groups = []kmsg.ListGroupsResponseGroup{
			{Group: g.name, GroupType: "share", GroupState: described.GroupState},
		}
		return true
	})
	respond(kmsg.ShareGroupDescribe, func(_ kmsg.Request, resp kmsg.Response) bool {
		resp.(*kmsg.ShareGroupDescribeResponse).Groups = []kmsg.ShareGroupDescribeResponseGroup{described}
		return true
	})
	respond(kmsg.DescribeShareGroupOffsets, func(_ kmsg.Request, resp kmsg.Response) bool {
		group := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.name}
		for name, started := range g.started {
			topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: name}
			for p := range int32(3) {
				partition := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p, Lag: -1}
				if p >= started {
					partition.StartOffset, partition.ErrorCode = -1, code(g.offsetsErr)
				}
				topic.Partitions = append(topic.Partitions, partition)
			}
			group.Topics = append(group.Topics, topic)
		}
		resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{group}
		return true
	})
	respond(kmsg.DescribeConfigs, func(req kmsg.Request, resp kmsg.Response) bool {
		resp.(*kmsg.DescribeConfigsResponse).Resources = []kmsg.DescribeConfigsResponseResource{{
			ErrorCode: code(g.configErr),
			Configs:   []kmsg.DescribeConfigsResponseResourceConfig{{Name: offsetResetKey, Value: new(cmp.Or(g.offsetReset, "latest"))}},
		}}
		return req.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceType == kmsg.ConfigResourceTypeGroupConfig
	})
}

func TestRedriveToTheTopicOfAStoppedGroup(t *testing.T) {
	t.Parallel()
	const replays, refuses, fails = "replays", "refuses", "fails"
	started := func(partitions int32) map[string]int32 { return map[string]int32{"retry": partitions} }
	for name, c := range map[string]struct {
		group fakeShareGroup
		o     Options
		want  string
	}{
		"one of three partitions":    {group: fakeShareGroup{started: started(1)}, want: refuses},
		"by duration":                {group: fakeShareGroup{started: started(1), offsetReset: "by_duration:PT1H"}, want: refuses},
		"busy with another topic":    {group: fakeShareGroup{started: started(1), subscribed: []string{"orders"}}, want: refuses},
		"another group is named":     {fakeShareGroup{started: started(1)}, Options{IgnoredGroups: []string{"mail"}}, refuses},
		"settings are unavailable":   {group: fakeShareGroup{started: started(1), configErr: kerr.RequestTimedOut}, want: fails},
		"offsets are unavailable":    {group: fakeShareGroup{started: started(0), offsetsErr: kerr.CoordinatorLoadInProgress}, want: fails},
		"unused, and an outage":      {group: fakeShareGroup{started: started(0), configErr: kerr.RequestTimedOut}, want: refuses},
		"all partitions":             {group: fakeShareGroup{started: started(3)}, want: replays},
		"all partitions, and busy":   {group: fakeShareGroup{started: started(3), subscribed: []string{"orders"}}, want: replays},
		"earliest":                   {group: fakeShareGroup{started: started(1), offsetReset: "earliest"}, want: replays},
		"running":                    {group: fakeShareGroup{started: started(1), subscribed: []string{"retry"}}, want: replays},
		"running, on a fresh topic":  {group: fakeShareGroup{started: started(0), subscribed: []string{"retry"}}, want: replays},
		"settings may not be read":   {group: fakeShareGroup{started: started(1), configErr: kerr.GroupAuthorizationFailed}, want: replays},
		"the group is named":         {fakeShareGroup{started: started(1)}, Options{IgnoredGroups: []string{"billing"}}, replays},
		"all ignored, and an outage": {fakeShareGroup{started: started(1), configErr: kerr.RequestTimedOut}, Options{IgnoreGroups: true}, replays},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster, opts, client := broker(t, "orders", "retry", "dlq.orders")
			putLetters(t, client, 6)
			c.group.name = "billing"
			c.group.install(cluster)

			c.o.Client, c.o.Topic, c.o.To, c.o.DryRun = opts, "dlq.orders", "retry", true
			result, err := Run(t.Context(), c.o)
			got := map[string]bool{
				fails:   err != nil && result.Redriven == 0,
				replays: err == nil && result.Redriven == 6,
				refuses: err == nil && result.Skipped.NoGroup == 6 && slices.Equal(result.UnsubscribedGroups["retry"], []string{"billing"}),
			}
			if !got[c.want] {
				t.Errorf("got %+v, %v; want that it %s", result, err, c.want)
			}
			if explains := strings.Contains(strings.Join(result.Warnings, ""), offsetResetKey); explains != (c.want == refuses && c.group.started["retry"] > 0) {
				t.Errorf("got the warnings %q, want %s in them only for a group that would skip records", result.Warnings, offsetResetKey)
			}
		})
	}
}

func TestOldOffsetOfABusyShareGroupBlocksNoRedrive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		group       fakeShareGroup
		ignored     []string
		wantBlocked bool
	}{
		"moved off":            {group: fakeShareGroup{subscribed: []string{"retry"}}},
		"stopped, and named":   {ignored: []string{"mail"}},
		"stopped":              {wantBlocked: true},
		"another one is named": {ignored: []string{"archive"}, wantBlocked: true},
		"reading":              {group: fakeShareGroup{subscribed: []string{"retry", "orders"}}, wantBlocked: true},
		"just started":         {group: fakeShareGroup{subscribed: []string{"orders"}, isUnassigned: true}, wantBlocked: true},
	} {
		cluster, opts, client := broker(t, "orders", "retry", "dlq.orders")
		putLetters(t, client, 1)
		c.group.name, c.group.started = "mail", map[string]int32{"orders": 3}
		c.group.install(cluster)

		result, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", IgnoredGroups: c.ignored, DryRun: true})
		if err != nil || (result.Skipped.OtherGroups == 1) != c.wantBlocked || (result.Redriven == 0) != c.wantBlocked {
			t.Errorf("%s: got %+v, %v; want it blocked: %t", name, result, err, c.wantBlocked)
		}
	}
}

func TestOldOffsetOfABusyConsumerGroupBlocksNoRedrive(t *testing.T) {
	t.Parallel()
	opts, client := brokers(t, "orders", "mails", "dlq.orders")
	put(t, client, dead(0, nil), &kgo.Record{Topic: "mails"})
	commitOffset(t, client, "mail", "orders")
	o := Options{Client: opts, Topic: "dlq.orders", DryRun: true}
	if result, err := Run(t.Context(), o); err != nil || result.Skipped.OtherGroups != 1 {
		t.Errorf("while it is stopped: got %+v, %v; want 1 skipped", result, err)
	}

	member, err := kgo.NewClient(append(opts, kgo.ConsumerGroup("mail"), kgo.ConsumeTopics("mails"))...)
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	member.PollFetches(t.Context())
	if result, err := Run(t.Context(), o); err != nil || result.Redriven != 1 {
		t.Errorf("while it reads another topic: got %+v, %v; want 1 replayed", result, err)
	}
}

func TestUnreadTargetIsRefusedWithDeleteOnAllGroups(t *testing.T) {
	t.Parallel()
	const aiven = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDelete
	type group = kmsg.DescribeGroupsResponseGroup
	for name, c := range map[string]struct {
		unusedGroup group
		wantSkipped int64
	}{
		"Delete on all groups":    {group{AuthorizedOperations: aiven}, 1},
		"Describe on some groups": {group{ErrorCode: kerr.GroupAuthorizationFailed.Code}, 0},
	} {
		cluster, opts, client := broker(t, "orders", "retry", "dlq.orders")
		put(t, client, dead(0, nil))
		fakeShareGroup{name: "billing", subscribed: []string{"orders"}}.install(cluster)
		for _, resp := range []kmsg.Response{
			&kmsg.DescribeClusterResponse{}, &kmsg.DescribeGroupsResponse{Groups: []group{c.unusedGroup}},
		} {
			cluster.ControlKey(resp.Key(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				cluster.KeepControl()
				resp.SetVersion(req.GetVersion())
				return resp, nil, true
			})
		}

		result, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", To: "retry", DryRun: true})
		if err != nil || result.Skipped.NoGroup != c.wantSkipped || result.Redriven != 1-c.wantSkipped {
			t.Errorf("%s: got %+v, %v; want %d skipped", name, result, err, c.wantSkipped)
		}
	}
}
