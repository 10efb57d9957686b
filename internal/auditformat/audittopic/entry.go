// Package audittopic defines how an audit log is stored in Kafka, and writes it there. Start with Entry, and then
// Producer.
//
// The log topic has one record for each event. The index topic, TOPIC.index, lets a reader find the events about one
// record, and tells it which proxies are alive. Entry and the functions for partitions define its format.
package audittopic

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"time"
)

const (
	// IndexSuffix turns the name of a log topic into the name of its index.
	IndexSuffix = ".index"
	// Version is the version of index entries.
	Version = 1

	// HeartbeatEvery is how often a proxy says that all its lines are in the topic.
	HeartbeatEvery = 3 * time.Second
	// SilentAfter is how long after its last heartbeat a proxy counts as silent.
	SilentAfter = 10 * time.Second
	// StatusEvery is how often a proxy copies its latest status event to the index again.
	StatusEvery = time.Minute
)

// The kinds of Entry.
const (
	KindLayout    = "layout"    // how a proxy writes the index
	KindControl   = "control"   // a copy of an event that concerns all records
	KindHeartbeat = "heartbeat" // all earlier lines of the proxy are in the topic
	KindLimit     = "limit"     // a copy of an event about a pause or a limit of deliveries
	KindStatus    = "status"    // a copy of the latest line in which a proxy describes itself
	KindSpan      = "span"      // where the events about some offsets are; every event about a delivered record lies in a span
)

// Entry is the value of a record in the index topic.
type Entry struct {
	V      int    `json:"v"`
	Kind   string `json:"kind"`
	Stream string `json:"stream"`

	// layout: id of the log topic; a mirror has another id, and other offsets
	LogID      string `json:"log_id,omitempty"`
	Partitions int32  `json:"partitions,omitempty"` // layout: partitions of the index

	Line json.RawMessage `json:"line,omitempty"` // control, limit and status

	Groups []string `json:"groups,omitempty"` // heartbeat: the groups that the proxy serves; empty: any
	// heartbeat: the run whose journal this one has taken over after a crash
	Replaces string `json:"replaces,omitempty"`
	Stopped  bool   `json:"stopped,omitempty"` // heartbeat: it is the last one

	Span *Span `json:"span,omitempty"`
}

// Span says that events about the source offsets Low to High may be at the offsets First to Last of a log partition.
// Every line about a delivered record lies in a span. A span is written with its first line, and reaches ahead in both
// ranges. So nothing is left to write when a proxy dies, and no clock is involved.
type Span struct {
	Target
	Low          int64 `json:"low"`
	High         int64 `json:"high"`
	LogPartition int32 `json:"log_partition"`
	First        int64 `json:"first"`
	Last         int64 `json:"last"`
}

// Target is a source partition in a group.
type Target struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"` // empty if the proxy did not know the name yet
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
}

// Key returns the key of the events about t.
func (t Target) Key() string { return fmt.Sprintf("%s/%d", t.TopicID, t.Partition) }

// CommonPartition is the index partition for layouts, control events, and spans without a topic name.
const CommonPartition = 0

// HeartbeatPartition returns the partition for heartbeats in an index with n partitions.
func HeartbeatPartition(n int32) int32 { return min(n-1, 1) }

// SpanPartition returns the partition for the spans of a source partition, in an index with n partitions.
func SpanPartition(topic string, partition, n int32) int32 {
	if topic == "" || n < 3 {
		return CommonPartition
	}
	return 2 + int32(crc32.ChecksumIEEE(fmt.Appendf(nil, "%s/%d", topic, partition))%uint32(n-2))
}
