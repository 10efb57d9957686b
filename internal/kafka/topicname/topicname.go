// Package topicname says which names a topic can have, and when nobody should wait for the name of one.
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
