package sharelag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// Timeout is the time for a request about one group. It is short, because a report is useful without the response.
const Timeout = 10 * time.Second

// Snapshot is all that the brokers say about some share groups at one moment.
type Snapshot struct {
	At          time.Time
	Groups      map[string]*Group      // has every group that was asked for
	Topics      map[string]Config      // by name
	Replication map[string]Replication // by topic name
	// NoStateTopic says why the cluster cannot assign partitions, if a group waits for that and it is the reason.
	NoStateTopic string
	// Err is a failure that has left something unknown. The rest of the Snapshot is valid.
	Err error
	// Earlier is a Snapshot from some seconds before, which shows how fast the groups go on. See CompareWithEarlier.
	Earlier *Snapshot
	// History and Others are for a timeline. Others has the members of the share groups that were not asked for.
	History History
	Others  map[string]*Group
	// Ends has the partitions of the topics whose groups the brokers lack. See AddEnds.
	Ends []Partition

	older map[string]*Snapshot // see WithOlder
}

// WithOlder returns a copy that also has some groups from older snapshots, by the name of the group.
func (s *Snapshot) WithOlder(older map[string]*Snapshot) *Snapshot {
	all := *s
	all.older = maps.Clone(older)
	all.Groups = maps.Clone(s.Groups)
	all.Topics = map[string]Config{}
	all.Replication = map[string]Replication{}

	for group, snapshot := range older {
		all.Groups[group] = snapshot.Groups[group]
	}

	byAge := slices.SortedFunc(maps.Values(older), func(a, b *Snapshot) int { return a.At.Compare(b.At) })
	for _, snapshot := range append(byAge, s) {
		maps.Copy(all.Topics, snapshot.Topics)
		maps.Copy(all.Replication, snapshot.Replication)
	}
	return &all
}

// ForGroup returns the snapshot that has asked about a group. Only its At and Earlier give the group's rates.
func (s *Snapshot) ForGroup(group string) *Snapshot { return cmp.Or(s.older[group], s) }

// Group is a share group.
type Group struct {
	Described  bool   // State and Members are known
	Missing    bool   // the cluster has no such share group
	State      string // such as Stable or Empty
	Members    []Member
	Partitions []Partition // sorted; Start is -1 until the first acknowledgement
	Config     Config
	Problem    string // why something is unknown, with the permission that it would take
}

// Member is a member of a group.
type Member struct {
	ID, ClientID, Host string
	Subscribed         []string           // names of topics
	Assigned           map[string][]int32 // by the name of the topic
}

// Partition returns a partition of a group, or nil. The Snapshot may be nil.
func (s *Snapshot) Partition(group, topicID string, index int32) *Partition {
	if s == nil || s.Groups[group] == nil {
		return nil
	}
	partitions := s.Groups[group].Partitions
	for i := range partitions {
		if partitions[i].Partition == index && partitions[i].TopicID == topicID {
			return &partitions[i]
		}
	}
	return nil
}

// HasDroppedTopic reports whether a group has a member and no longer has a topic. The Snapshot may be nil.
func (s *Snapshot) HasDroppedTopic(group, memberID, topicID string) bool {
	isComplete := s != nil && s.Err == nil && s.NoStateTopic == ""
	if !isComplete || s.Groups[group] == nil || s.Groups[group].Problem != "" {
		return false
	}
	g := s.Groups[group]
	return slices.ContainsFunc(g.Members, func(m Member) bool { return m.ID == memberID }) &&
		!slices.ContainsFunc(g.Partitions, func(p Partition) bool { return p.TopicID == topicID })
}

// HasDescribedGroups reports whether the brokers have described any group.
func (s *Snapshot) HasDescribedGroups() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Groups)), func(g *Group) bool { return g.Described })
}

// HasBacklog reports whether some group has unsettled records that are older than the first of Ages.
func (s *Snapshot) HasBacklog() bool {
	for _, g := range s.Groups {
		for _, p := range g.Partitions {
			if p.HasLag() && p.Log.Arrived != nil && *p.Lag > p.Log.Arrived[0] {
				return true
			}
		}
	}
	return false
}

// withQueryTimeout limits a query. A client that keeps polling gives slow brokers more time, but no query exceeds a
// minute.
func withQueryTimeout(
	ctx context.Context,
	client *kgo.Client,
	timeout time.Duration,
) (context.Context, context.CancelFunc) {
	ctx, cancelLimit := failover.WithTimeout(ctx, time.Minute)
	ctx, cancelAttempt := kafkaclient.WithAttemptTimeout(ctx, client, timeout)
	return ctx, func() {
		cancelAttempt()
		cancelLimit()
	}
}

// TakeSnapshot queries the brokers about some groups. It needs Describe on them and their topics, and DescribeConfigs
// for their settings. It ends within a minute.
func TakeSnapshot(ctx context.Context, client *kgo.Client, groups ...string) *Snapshot {
	s := &Snapshot{
		At:          time.Now(),
		Groups:      map[string]*Group{},
		Topics:      map[string]Config{},
		Replication: map[string]Replication{},
	}

	for _, name := range groups {
		s.Groups[name] = &Group{}
	}

	if len(groups) == 0 {
		return s
	}

	// A coordinator can take a tenth of a second for the lag of each group.
	ctx, cancel := withQueryTimeout(ctx, client, Timeout+time.Duration(len(s.Groups)-1)*300*time.Millisecond)
	defer cancel()

	s.describeGroups(ctx, client)

	// A group that waits for its first assignment has no offsets, and its coordinator may not respond until it has.
	for _, g := range s.Groups {
		if len(g.Members) > 0 && !slices.ContainsFunc(g.Members, func(m Member) bool { return len(m.Assigned) > 0 }) {
			s.NoStateTopic = cmp.Or(s.NoStateTopic, explainMissingStateTopic(ctx, client))
		}
	}

	if s.NoStateTopic != "" {
		return s
	}

	// The health of the topics comes first, because a coordinator does not respond during their outage.
	var topics []string
	for _, g := range s.Groups {
		for _, m := range g.Members {
			topics = append(topics, m.Subscribed...)
		}
	}

	s.describeTopics(ctx, client, append(topics, stateTopic))
	groups = slices.DeleteFunc(slices.Clone(groups), s.markIfStateUnavailable)
	if len(groups) == 0 {
		return s
	}

	logs := map[topicPartition]*Log{}
	s.At = time.Now()
	s.queryLogsAndLag(ctx, client, groups, topics, logs)

	// Only that response names the topics to which no member subscribes.
	topics = nil
	var again []string
	for name, g := range s.Groups {
		for _, p := range g.Partitions {
			if _, described := s.Replication[p.Topic]; !described {
				topics = append(topics, p.Topic)
				again = append(again, name)
			}
		}
	}

	if len(again) > 0 {
		s.describeTopics(ctx, client, topics)
		s.queryLogsAndLag(ctx, client, again, topics, logs)
	}

	s.addGroupConfigs(ctx, client)
	return s
}

// queryLogsAndLag adds the logs of some topics, and then sets the partitions of some groups. In the other order, a
// record that arrives in between would seem to be settled.
func (s *Snapshot) queryLogsAndLag(
	ctx context.Context,
	client *kgo.Client,
	groups, topics []string,
	logs map[topicPartition]*Log,
) {
	var all []Partition
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		for index := range s.Replication[topic].Partitions {
			all = append(all, Partition{Topic: topic, Partition: index})
		}
	}

	maps.Copy(logs, queryPartitionLogs(ctx, client, slices.DeleteFunc(all, s.isLeaderless), time.Now(), Ages))
	result := describeShareGroupOffsets(ctx, client, groups)
	s.Err = cmp.Or(result.summaryError(), s.Err)

	for _, name := range groups {
		g := s.Groups[name]
		g.Partitions = nil
		if err := result.failures[name]; err != nil {
			g.Problem = cmp.Or(g.Problem, err.Error())
		}
	}

	partitions := s.partitionsIncludingUnlisted(result)
	attachLogsAndAdjustLag(partitions, logs)
	for _, p := range partitions {
		if g := s.Groups[p.Group]; g != nil {
			g.Partitions = append(g.Partitions, p)
		}
	}
}

// markIfStateUnavailable reports whether the brokers cannot read the state of a group, and then sets its Problem.
// Asking for it would hold up the other groups.
func (s *Snapshot) markIfStateUnavailable(group string) (isUnavailable bool) {
	g := s.Groups[group]
	for _, m := range g.Members {
		if slices.ContainsFunc(m.Subscribed, func(topic string) bool { return s.StateOutages(group, topic) != nil }) {
			g.Problem = stateTopic + " is not available"
			return true
		}
	}
	return false
}

// CompareWithEarlier sets Earlier, and compares the producers' timestamps with the offsets that have moved since. Where
// more has arrived than they say, the ages of records are estimated from that rate.
func (s *Snapshot) CompareWithEarlier(earlier *Snapshot) {
	s.Earlier = earlier
	interval := s.At.Sub(earlier.At)
	covering := slices.IndexFunc(Ages, func(age time.Duration) bool { return age >= interval })
	if covering < 0 || interval < time.Second {
		return
	}

	for _, g := range s.Groups {
		for _, p := range g.Partitions {
			then := earlier.Partition(p.Group, p.TopicID, p.Partition)
			if p.Log == nil || p.Log.Arrived == nil || then == nil || then.Log == nil {
				continue
			}
			if moved := p.Log.End - then.Log.End; moved > p.Log.Arrived[covering] {
				for i, age := range Ages {
					p.Log.Arrived[i] = max(p.Log.Arrived[i],
						int64(float64(moved)*max(age, interval).Seconds()/interval.Seconds()))
				}
			}
		}
	}
}

func (s *Snapshot) describeGroups(ctx context.Context, client *kgo.Client) {
	request := kmsg.NewPtrShareGroupDescribeRequest()
	request.GroupIDs = slices.Sorted(maps.Keys(s.Groups))
	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			s.Err = cmp.Or(s.Err, shard.Err)
			for _, name := range shard.Req.(*kmsg.ShareGroupDescribeRequest).GroupIDs {
				s.Groups[name].Problem = explainDescribeError(shard.Err, nil)
			}
			continue
		}

		for _, resp := range shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups {
			if g := s.Groups[resp.GroupID]; g != nil {
				g.fillFromResponse(&resp)
			}
		}
	}
}

func (g *Group) fillFromResponse(resp *kmsg.ShareGroupDescribeResponseGroup) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		g.Problem = explainDescribeError(err, resp.ErrorMessage)
		g.Missing = errors.Is(err, kerr.GroupIDNotFound)
		return
	}

	g.Described = true
	g.State = resp.GroupState
	for _, m := range resp.Members {
		member := Member{
			ID:         m.MemberID,
			ClientID:   m.ClientID,
			Host:       m.ClientHost,
			Subscribed: m.SubscribedTopicNames,
			Assigned:   map[string][]int32{},
		}

		for _, topic := range m.Assignment.TopicPartitions {
			if len(topic.Partitions) > 0 {
				member.Assigned[topic.Topic] = topic.Partitions
			}
		}
		g.Members = append(g.Members, member)
	}
}

func explainDescribeError(err error, message *string) string {
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return "the user lacks Describe on the group"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "the user lacks Describe on a topic of the group"
	case errors.Is(err, kerr.GroupIDNotFound) && message != nil: // it tells a group of another type from none
		return fmt.Sprintf("the cluster has no such share group (%q)", *message)
	case errors.Is(err, kerr.GroupIDNotFound):
		return "the cluster has no such share group"
	}
	return err.Error()
}
