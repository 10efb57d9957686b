// Package dlqname recognises dead-letter topics by their names. Start with Scheme.
package dlqname

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
)

var (
	placeholders = strings.NewReplacer("{topic}", "?*", "{group}", "?*")
	endsWithHash = regexp.MustCompile(`-[0-9a-f]{16}$`)
)

// isShortened reports whether a name was cut to Kafka's maximum.
func isShortened(topic string) bool {
	return len(topic) == topicname.MaxLen && endsWithHash.MatchString(topic)
}

// Scheme is how a DLQ policy names its topics.
type Scheme struct {
	Prefix    string   // allowed_prefix
	Templates []string // the configured names, with {topic} and {group}; they match only if Prefix is empty
}

// Default is the scheme of a policy without settings.
var Default = Scheme{Prefix: "dlq.", Templates: []string{"dlq.{topic}"}}

// UsualTopics returns the names that the templates give the dead letters of a group and a topic. It leaves out
// patterns, and names that the policy would have to change.
func (s Scheme) UsualTopics(group, topic string) (names []string) {
	for _, template := range s.Templates {
		name := strings.NewReplacer("{topic}", topic, "{group}", group).Replace(template)
		if topicname.IsLegal(name) {
			names = append(names, name)
		}
	}
	return names
}

// Matches reports whether the policy may write dead letters to a topic. An application's topic can match too.
func (s Scheme) Matches(topic string) bool {
	if strings.HasPrefix(topic, ScheduledPrefix) {
		return false
	}
	if s.Prefix != "" {
		return strings.HasPrefix(topic, s.Prefix)
	}

	for _, template := range s.Templates {
		pattern := placeholders.Replace(template)
		if start, _, varies := strings.Cut(template, "{"); varies && isShortened(topic) {
			pattern = start + "*"
		}
		if matches, _ := path.Match(pattern, topic); matches { // topic names have no special characters
			return true
		}
	}
	return false
}

// String completes the sentence "no topic ...".
func (s Scheme) String() string {
	if s.Prefix != "" {
		return fmt.Sprintf("begins with %q", s.Prefix)
	}
	return "is named " + strings.Join(s.Templates, " or ")
}
