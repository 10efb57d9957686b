package topics

import (
	"fmt"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
)

// risk is a setting of a dead-letter topic that loses dead letters after they were written, or keeps them too long.
type risk struct {
	problem, hint string
	isSevere      bool // it loses dead letters in normal operation
}

// findProblem compares how long a topic keeps dead letters with what the user wants. It returns nil if they agree, or
// if the settings are not known.
func (c *Config) findProblem(bootstrap, topic string, settings topicSettings) *proxystatus.TopicProblem {
	problem := &proxystatus.TopicProblem{Topic: topic, Bootstrap: bootstrap}
	found := func(kind, key string) {
		problem.Kind = kind
		problem.Value = settings.values[key]
	}

	// Each finding replaces a lesser one as the kind, and the command repairs them all.
	limitMs := c.retentionLimit().Milliseconds()
	if segmentMs, _ := settings.number(keySegmentAge); limitMs != 0 && segmentMs > c.segmentAge().Milliseconds() {
		found(proxystatus.TopicLongSegments, keySegmentAge)
		problem.SetSegmentMs = c.segmentAge().Milliseconds()
	}

	switch retentionMs, isKnown := settings.number(keyRetention); {
	case !isKnown:
	case limitMs != 0 && retentionMs != limitMs:
		found(proxystatus.TopicOtherRetention, keyRetention)
		problem.SetRetentionMs = limitMs
	case limitMs == 0 && retentionMs >= 0 && settings.hasDefaultRetention:
		found(proxystatus.TopicDefaultRetention, keyRetention)
		problem.SetRetentionMs = unlimitedRetention
	}

	if strings.Contains(settings.values[keyCleanup], "compact") {
		found(proxystatus.TopicCompacted, keyCleanup)
	}

	if problem.Kind == "" {
		return nil
	}
	return problem
}

// findRisks returns the problem of a topic, and its lesser risks.
func (c *Config) findRisks(bootstrap, topic string, settings topicSettings) (risks []risk) {
	problem := c.findProblem(bootstrap, topic, settings)
	if problem != nil {
		risks = append(risks, risk{
			problem:  problem.Describe(),
			hint:     "run: " + problem.Command(),
			isSevere: problem.Kind == proxystatus.TopicCompacted,
		})
	}

	if settings.values["unclean.leader.election.enable"] == "true" {
		risks = append(risks, risk{
			problem: "unclean.leader.election.enable=true can lose dead letters when a broker fails",
			hint:    "set it to false",
		})
	}
	if !strings.Contains(settings.values[keyCleanup], "delete") {
		return risks
	}

	if maxBytes, ok := settings.number("retention.bytes"); ok && maxBytes >= 0 {
		risks = append(risks, risk{
			problem: fmt.Sprintf("retention.bytes=%d deletes dead letters before their time when many arrive", maxBytes),
			hint:    "set it to -1",
		})
	}

	retentionMs, ok := settings.number(keyRetention)
	if !ok || retentionMs < 0 {
		return risks
	}

	isCovered := c.retentionLimit() != 0 || settings.hasDefaultRetention // it is wanted, or the problem names it
	if !isCovered && retentionMs < day.Milliseconds() {
		risks = append(risks, risk{
			problem: fmt.Sprintf("retention.ms=%d deletes dead letters within a day", retentionMs),
			hint:    "raise it",
		})
	}

	if c.OriginalTimestamp && settings.values["message.timestamp.type"] != "LogAppendTime" {
		risks = append(risks, risk{
			problem: "with timestamp: original, the dead letter of a record that is older than retention.ms is deleted at once",
			hint:    "write timestamp: now, or set retention.ms=-1",
		})
	}
	return risks
}
