package proxystatus

import (
	"fmt"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/shell"
)

// The kinds of TopicProblem.
const (
	TopicCompacted        = "compacted"
	TopicDefaultRetention = "default_retention" // nobody has chosen it
	TopicOtherRetention   = "other_retention"   // it differs from create.retention
	TopicLongSegments     = "long_segments"     // dead letters outlast create.retention by more than its margin
)

// TopicProblem says that a dead-letter topic does not keep dead letters for as long as it should.
type TopicProblem struct {
	Topic     string `json:"topic"`
	Bootstrap string `json:"bootstrap"`
	Kind      string `json:"kind"`
	Value     string `json:"value"` // of the setting that Kind is about

	// The values that repair the topic; 0 if the setting can stay.
	SetRetentionMs int64 `json:"set_retention_ms,omitempty"`
	SetSegmentMs   int64 `json:"set_segment_ms,omitempty"`
}

// Describe says what is wrong with the topic, without its name.
func (p TopicProblem) Describe() string {
	switch p.Kind {
	case TopicCompacted:
		return "cleanup.policy=" + p.Value + " keeps only the last dead letter of each key, and none without a key"
	case TopicDefaultRetention:
		return "retention.ms=" + p.Value + " is only the brokers' default, and deletes dead letters that are still open"
	case TopicOtherRetention:
		return "retention.ms=" + p.Value + " differs from create.retention, which applies only to new topics"
	case TopicLongSegments:
		return "segment.ms=" + p.Value + " lets dead letters stay that much longer than create.retention"
	}
	return p.Kind + ": " + p.Value // from a later release
}

// Command returns the command line that repairs the topic.
func (p TopicProblem) Command() string {
	var settings []string
	if p.Kind == TopicCompacted {
		settings = append(settings, "cleanup.policy=delete")
	}
	if p.SetRetentionMs != 0 {
		settings = append(settings, fmt.Sprint("retention.ms=", p.SetRetentionMs))
	}
	if p.SetSegmentMs != 0 {
		settings = append(settings, fmt.Sprint("segment.ms=", p.SetSegmentMs))
	}

	return fmt.Sprintf("kafka-configs.sh --bootstrap-server %s --alter --topic %s --add-config %s",
		shell.Quote(p.Bootstrap), shell.Quote(p.Topic), strings.Join(settings, ","))
}
