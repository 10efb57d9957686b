package explain

import (
	"bytes"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// maxGroups limits the memory for groups, which clients can invent.
const maxGroups = 1000

// groupPartition is a partition in a group.
type groupPartition struct {
	group, topicID string
	partition      int32
}

// groupProgress collects how far groups have come in some partitions of one topic.
type groupProgress struct {
	topic      string // its name or id
	partitions []int32
	wants      func(group string) bool

	ids    map[string]bool // all ids that the topic has had
	groups map[groupPartition]*story.Progress
}

func newGroupProgress(subjects []recordToExplain, wants func(group string) bool) *groupProgress {
	p := &groupProgress{
		topic:  subjects[0].Topic,
		wants:  wants,
		ids:    map[string]bool{subjects[0].Topic: true},
		groups: map[groupPartition]*story.Progress{},
	}
	for _, s := range subjects {
		p.partitions = append(p.partitions, s.Partition)
	}
	return p
}

// matchEventTarget returns the target of an event, if it may be one of the partitions.
func (p *groupProgress) matchEventTarget(line []byte) (target auditline.Target, ok bool) {
	scanned := auditline.Scan(line)
	target, ok = scanned.Target()
	if !ok || !slices.Contains(p.partitions, target.Partition) {
		return target, false
	}
	return target, target.Topic == nil || string(target.Topic) == p.topic || string(target.TopicID) == p.topic
}

// addEvent takes an event of any kind.
func (p *groupProgress) addEvent(line []byte) {
	target, ok := p.matchEventTarget(line)
	if !ok {
		return
	}

	key := groupPartition{
		group:     auditline.Unquote(target.Group),
		topicID:   string(target.TopicID),
		partition: target.Partition,
	}
	if target.Topic != nil {
		p.ids[key.topicID] = true
	}
	if !p.wants(key.group) {
		return
	}

	e, err := story.Parse(line)
	if err != nil {
		return // the search for the record has reported it
	}

	e.Line = nil // the caller reuses its buffer
	if p.groups[key] == nil {
		if len(p.groups) == maxGroups ||
			(len(e.Lease.Ranges)+len(e.Ack.Delivery) == 0 && e.Verdict.State != "accepted") {
			return
		}
		p.groups[key] = &story.Progress{}
	}
	p.groups[key].Add(e)
}

func (p *groupProgress) addEvents(lines []byte) {
	for line := range bytes.Lines(lines) {
		p.addEvent(line)
	}
}

// latestTopicID returns the id that the topic had at the latest delivery from a partition, or "".
func (p *groupProgress) latestTopicID(partition int32) (id string) {
	var latest story.Mark
	for key, g := range p.groups {
		isSamePartition := key.partition == partition && p.ids[key.topicID]
		if isSamePartition && g.Started() && g.Highest.At.After(latest.At) {
			id = key.topicID
			latest = g.Highest
		}
	}
	return id
}

// groupsInPartition returns the groups that have had a delivery from a partition.
func (p *groupProgress) groupsInPartition(topicID string, partition int32) map[string]*story.Progress {
	groups := map[string]*story.Progress{}
	for key, g := range p.groups {
		if key.topicID == topicID && key.partition == partition && g.Started() {
			groups[key.group] = g
		}
	}
	return groups
}
