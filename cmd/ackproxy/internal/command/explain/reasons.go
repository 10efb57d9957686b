package explain

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// reasons has the message of a record's latest dead letter, by group. It is no part of a story, because the web UI
// shows stories to people who may not read dead letters.
type reasons map[string]reason

type reason struct {
	message string
	at      time.Time
}

func (r reasons) add(info *letter.Info) {
	if info.Message != "" && !info.Time.Before(r[info.Group].at) {
		r[info.Group] = reason{message: info.Message, at: info.Time}
	}
}

func (r reasons) print(out io.Writer) {
	for _, group := range slices.Sorted(maps.Keys(r)) {
		ofGroup := ""
		if group != "" { // Kafka Connect names none
			ofGroup = " of group " + english.Quote(group)
		}
		fmt.Fprintf(out, "The dead letter%s gives this reason: %s\n", ofGroup, term.Visible(r[group].message))
	}
}

// messageFor returns "" if a group has no reason. Without a group, it returns the reasons of all.
func (r reasons) messageFor(group string) string {
	if group != "" {
		return r[group].message
	}

	var messages []string
	for _, group := range slices.Sorted(maps.Keys(r)) {
		messages = append(messages, r[group].message)
	}
	return strings.Join(messages, "\n")
}

// period is where the dead letters of some stories are in their topic. A zero end is open.
type period struct {
	since, until time.Time
}

// periodOfDeadLetter ends with the story, unless a round or a spool may have added a dead letter later.
func periodOfDeadLetter(s *story.Story, recordTime time.Time) period {
	p := period{since: s.Events[0].At().Add(-maxClockSkew)}
	if recordTime.Before(p.since) { // with "timestamp: original", the dead letter has the record's
		p.since = recordTime
	}
	if s.Job == nil && s.DeadLetter.State != event.LetterSpooled {
		p.until = s.Events[len(s.Events)-1].At().Add(maxClockSkew)
	}
	return p
}

func (p period) join(other period) period {
	if other.since.Before(p.since) {
		p.since = other.since
	}
	if other.until.IsZero() || (!p.until.IsZero() && other.until.After(p.until)) {
		p.until = other.until
	}
	return p
}

// addReasons reads the dead letters of the records that a search has found in their own topic. Records without a dead
// letter cost no request.
func (e *explainer) addReasons(ctx context.Context, results []*explanation) {
	periods := map[string]period{}
	addPeriod := func(topic string, p period) {
		if known, ok := periods[topic]; ok {
			p = p.join(known)
		}
		periods[topic] = p
	}

	var wanted []*explanation
	for _, a := range results {
		if a.key == nil || a.deadLetter != "" {
			continue
		}

		a.reasons = reasons{}
		wanted = append(wanted, a)
		for _, s := range a.stories {
			if s.DeadLetter == nil || s.DeadLetter.Topic == "" {
				continue
			}

			dlqTopic, isScheduled := dlqname.CutScheduled(s.DeadLetter.Topic)
			p := periodOfDeadLetter(s, a.timestamp)
			addPeriod(dlqTopic, p)
			if isScheduled || s.Job != nil {
				addPeriod(dlqname.Scheduled(dlqTopic), p)
			}
		}
	}

	for topic, p := range periods {
		e.readDeadLetters(ctx, topic, p.since, p.until, func(_ *kgo.Record, info *letter.Info) {
			for _, a := range wanted {
				if a.hasDeadLetter(info) {
					a.reasons.add(info)
				}
			}
		})
	}
}

// hasDeadLetter reports whether a dead letter belongs to one of the record's stories.
func (e *explanation) hasDeadLetter(info *letter.Info) bool {
	records := recordsOfDeadLetter(info)
	isOfEarlierTopic := records[1] == e.Record && info.TopicID.String() != e.topicID
	return slices.Contains(records[:], e.Record) && !isOfEarlierTopic && e.hasStory(info.Group)
}
