// Package dlqname recognises dead-letter topics by their names. Start with Scheme.
package dlqname

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

var (
	placeholders = strings.NewReplacer("{topic}", "?*", "{group}", "?*")
	legal        = regexp.MustCompile(`^[\w.-]{1,249}$`)
	// shortened matches a name that was cut to Kafka's maximum of 249 bytes, and ends with a hash.
	shortened = regexp.MustCompile(`^.{232}-[0-9a-f]{16}$`)
)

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
		if legal.MatchString(name) {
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
		if start, _, varies := strings.Cut(template, "{"); varies && shortened.MatchString(topic) {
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
