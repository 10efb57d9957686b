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
)

// Survey is all that the brokers say about some share groups at one moment.
type Survey struct {
	At     time.Time
	Groups map[string]*Group // has every group that was asked for
	Topics map[string]Config // by name
	// NoStateTopic says why the cluster cannot assign partitions, if a group waits for that and it is the reason.
	NoStateTopic string
	// Err is a failure that has left something unknown. The rest of the Survey is valid.
	Err error
	// Earlier is a Survey from some seconds before, which shows how fast the groups go on. The caller sets it.
	Earlier *Survey
}

// Group is a share group.
type Group struct {
	Described  bool   // State and Members are known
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

// Partition returns a partition of a group, or nil. The Survey may be nil.
func (s *Survey) Partition(group, topicID string, index int32) *Partition {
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

// Dropped reports whether a group has a member and no longer has a topic. The Survey may be nil.
func (s *Survey) Dropped(group, memberID, topicID string) bool {
	if s == nil || s.Err != nil || s.NoStateTopic != "" || s.Groups[group] == nil {
		return false
	}
	g := s.Groups[group]
	return slices.ContainsFunc(g.Members, func(m Member) bool { return m.ID == memberID }) &&
		!slices.ContainsFunc(g.Partitions, func(p Partition) bool { return p.TopicID == topicID })
}

// Answered reports whether the brokers have described any group.
func (s *Survey) Answered() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Groups)), func(g *Group) bool { return g.Described })
}

// HasBacklog reports whether some group has unsettled records that are older than the first of Ages.
func (s *Survey) HasBacklog() bool {
	for _, g := range s.Groups {
		for _, p := range g.Partitions {
			if p.Lag != nil && p.Log != nil && p.Log.Arrived != nil && *p.Lag > p.Log.Arrived[0] {
				return true
			}
		}
	}
	return false
}

// Ask surveys groups. It needs Describe on them and their topics, and DescribeConfigs for their settings. ctx should
// have a deadline, as for Read.
func Ask(ctx context.Context, client *kgo.Client, groups ...string) *Survey {
	s := &Survey{At: time.Now(), Groups: map[string]*Group{}, Topics: map[string]Config{}}
	for _, name := range groups {
		s.Groups[name] = &Group{}
	}
	if len(groups) == 0 {
		return s
	}
	s.describeGroups(ctx, client)

	// A group that waits for its first assignment has no offsets, and its coordinator may not answer until it has.
	for _, g := range s.Groups {
		if len(g.Members) > 0 && !slices.ContainsFunc(g.Members, func(m Member) bool { return len(m.Assigned) > 0 }) {
			s.NoStateTopic = cmp.Or(s.NoStateTopic, stateTopicProblem(ctx, client))
		}
	}
	if s.NoStateTopic != "" {
		return s
	}

	result := describeOffsets(ctx, client, groups)
	s.At = time.Now()
	logs := readLogs(ctx, client, result.partitions, s.At, Ages)
	// The lag is read after the ends. Otherwise a record that arrives in between would seem to be settled.
	if len(logs) > 0 {
		result = describeOffsets(ctx, client, groups)
	}
	s.Err = cmp.Or(result.err(), s.Err)
	for name, err := range result.failures {
		if g := s.Groups[name]; g != nil {
			g.Problem = cmp.Or(g.Problem, err.Error())
		}
	}
	addLogs(result.partitions, logs)
	for _, p := range result.partitions {
		if g := s.Groups[p.Group]; g != nil {
			g.Partitions = append(g.Partitions, p)
			s.Topics[p.Topic] = nil
		}
	}
	s.describeConfigs(ctx, client)
	return s
}

func (s *Survey) describeGroups(ctx context.Context, client *kgo.Client) {
	request := kmsg.NewPtrShareGroupDescribeRequest()
	request.GroupIDs = slices.Sorted(maps.Keys(s.Groups))
	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			s.Err = cmp.Or(s.Err, shard.Err)
			for _, name := range shard.Req.(*kmsg.ShareGroupDescribeRequest).GroupIDs {
				s.Groups[name].Problem = describeProblem(shard.Err, nil)
			}
			continue
		}
		for _, answer := range shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups {
			if g := s.Groups[answer.GroupID]; g != nil {
				g.describe(&answer)
			}
		}
	}
}

func (g *Group) describe(answer *kmsg.ShareGroupDescribeResponseGroup) {
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		g.Problem = describeProblem(err, answer.ErrorMessage)
		return
	}
	g.Described = true
	g.State = answer.GroupState
	for _, m := range answer.Members {
		member := Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Subscribed: m.SubscribedTopicNames, Assigned: map[string][]int32{}}
		for _, topic := range m.Assignment.TopicPartitions {
			if len(topic.Partitions) > 0 {
				member.Assigned[topic.Topic] = topic.Partitions
			}
		}
		g.Members = append(g.Members, member)
	}
}

func describeProblem(err error, message *string) string {
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return "the login lacks Describe on the group"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "the login lacks Describe on a topic of the group"
	case errors.Is(err, kerr.GroupIDNotFound) && message != nil: // it tells a group of another type from none
		return fmt.Sprintf("the cluster has no such share group (%q)", *message)
	case errors.Is(err, kerr.GroupIDNotFound):
		return "the cluster has no such share group"
	}
	return err.Error()
}
