package dlqname

import "strings"

// ScheduledPrefix begins the name of a topic whose dead letters wait for a retry. No dead-letter topic may have it.
const ScheduledPrefix = "ackproxy-scheduled."

// Scheduled returns the name of the scheduled topic that belongs to a dead-letter topic.
func Scheduled(dlqTopic string) string { return ScheduledPrefix + dlqTopic }

// CutScheduled returns the dead-letter topic that a scheduled topic belongs to. It returns any other topic as it is.
func CutScheduled(topic string) (dlqTopic string, isScheduled bool) {
	return strings.CutPrefix(topic, ScheduledPrefix)
}
