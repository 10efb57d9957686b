// Package topicname has the rule that the audit log and plugins share about waiting for the name of a topic.
package topicname

import "github.com/twmb/franz-go/pkg/kerr"

// Denied reports whether an error code says that a topic does not exist, or that the client may not use it. The broker
// will then not confirm the topic's id to that client, so nobody should wait for its name.
func Denied(code int16) bool {
	switch code {
	case kerr.UnknownTopicID.Code, kerr.UnknownTopicOrPartition.Code, kerr.TopicAuthorizationFailed.Code,
		kerr.GroupAuthorizationFailed.Code:
		return true
	}
	return false
}
