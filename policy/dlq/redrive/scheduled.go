package redrive

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file decides which dead letters wait for a round, and why the others of a scheduled topic are open.

// maxOverdue is how long after its due time a dead letter still counts as scheduled.
const maxOverdue = 10 * time.Minute

// Why a dead letter with a due time is open, unless a scheduler has said more.
const (
	noRetryOverdue      = "it is overdue: no scheduler has sent it"
	noRetryAcceptedLate = "its job has finished, and was accepted late"
	noRetryTooLate      = "its due time is more than a day away"
)

// round is the next round of a record. The zero value stands for none.
type round struct {
	dueMs int64
	count int16 // of the delivery that has failed, as in failedDelivery
	// isTooLate says that the due time was beyond letter.MaxDelay when it was read, which no proxy's clock explains.
	isTooLate bool
}

func (r round) due() time.Time {
	if r.dueMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(r.dueMs).UTC()
}

// routeKey names the dead letters that a scheduler holds back together.
type routeKey struct{ dlqTopic, group, sourceTopic string }

// obstacle is why a scheduler does not send dead letters.
type obstacle struct {
	cause string
	// awaitsGroup says that the group is stopped, paused or behind. That passes by itself, so the dead letters stay
	// scheduled until they are overdue.
	awaitsGroup bool
}

// schedule has what the scheduled topics and the schedulers say. The zero value knows nothing.
type schedule struct {
	rounds map[uint64]round // by roundHash
	// anyRounds is for the broker's own dead letters, which may be in any topic. It is by siblingHash.
	anyRounds    map[uint64]round
	sourceTopics map[groupTopic]string // by retry topic
	obstacles    map[routeKey]obstacle
	refusals     map[uint64]string // by roundHash

	readTopics   map[string]bool              // the dead-letter topics whose scheduled topic was read
	otherWriters map[groupTopic]bool          // of the dead letters that are not closed, and not ackproxy's
	origins      map[history.RoundOrigin]bool // of the rounds in the history
}

func newSchedule() schedule {
	return schedule{
		rounds:       map[uint64]round{},
		anyRounds:    map[uint64]round{},
		sourceTopics: map[groupTopic]string{},
		obstacles:    map[routeKey]obstacle{},
		refusals:     map[uint64]string{},
		readTopics:   map[string]bool{},
		otherWriters: map[groupTopic]bool{},
		origins:      map[history.RoundOrigin]bool{},
	}
}

// roundHash has the dead-letter topic, whose writers cannot be trusted with other topics.
func (dead *deadLetter) roundHash() uint64 {
	return dead.siblingHash() ^ maphash.String(idSeed, dead.dlqTopic)
}

// ownRound returns the round that a dead letter of a scheduled topic asks for.
func (dead *deadLetter) ownRound() round {
	if !dead.isInScheduledTopic || dead.Due.IsZero() || dead.payloadRank == 0 {
		return round{}
	}
	return round{
		dueMs:     max(dead.Due.UnixMilli(), 1),
		count:     dead.failedCount(),
		isTooLate: time.Until(dead.Due) > letter.MaxDelay+maxOverdue,
	}
}

// addLetter reports whether the state of other dead letters may change.
func (s *schedule) addLetter(dead *deadLetter) (changesOthers bool) {
	at := groupTopic{group: dead.Group, topic: dead.Topic}
	if dead.SourceTopic != "" && len(s.sourceTopics) < maxRoutes {
		s.sourceTopics[at] = dead.SourceTopic
	}
	if dead.isClosed() {
		return false
	}

	if dead.isFromOtherWriter && dead.Group != "" && len(s.otherWriters) < maxRoutes {
		s.otherWriters[at] = true
	}
	own := dead.ownRound()
	if own == (round{}) {
		return false
	}

	s.readTopics[dead.dlqTopic] = true
	if known := s.rounds[dead.roundHash()]; own.count >= known.count {
		s.rounds[dead.roundHash()] = own
		s.anyRounds[dead.siblingHash()] = own
	}
	return true
}

// forget is for a reader that goes on for long, once a dead letter of a scheduled topic is closed or deleted.
func (s *schedule) forget(dead *deadLetter) {
	delete(s.rounds, dead.roundHash())
	delete(s.anyRounds, dead.siblingHash())
}

func (s *schedule) addHistoryEntry(entry *history.Entry) {
	dlqTopic := strings.Clone(entry.Target)
	if entry.Kind == history.RoundRefused {
		dead := deadLetter{Group: entry.Group, source: *entry, dlqTopic: dlqTopic}
		s.refusals[dead.roundHash()] = entry.Note
		return
	}

	key := routeKey{dlqTopic: dlqTopic, group: strings.Clone(entry.Group), sourceTopic: strings.Clone(entry.Topic)}
	if entry.Note == "" {
		delete(s.obstacles, key)
	} else {
		s.obstacles[key] = obstacle{cause: entry.Note, awaitsGroup: entry.Value == history.AwaitsGroup}
	}
}

// sourceTopicOf returns the source topic of a group's retry topic, and any other topic as it is.
func (s *schedule) sourceTopicOf(group, topic string) string {
	if len(s.sourceTopics) == 0 {
		return topic
	}
	return cmp.Or(s.sourceTopics[groupTopic{group: group, topic: topic}], topic)
}

// setRound follows the other parts of a dead letter's state. Another dead letter of a scheduled record is scheduled
// too, unless it is about a later delivery.
func (c *catalog) setRound(dead *deadLetter) {
	s := &c.schedule
	dead.round = dead.ownRound()
	dead.obstacle = obstacle{}
	if len(s.rounds) > 0 && dead.isFromOtherWriter {
		dead.round = s.anyRounds[dead.siblingHash()]
	} else if len(s.rounds) > 0 && dead.round == (round{}) {
		dead.round = s.rounds[dead.roundHash()]
	}

	isSuperseded := !dead.isFromOtherWriter && dead.round != (round{}) && dead.round.count < c.limits.lastFailure(dead).count
	if isSuperseded {
		dead.round = round{}
	}
	if dead.round != (round{}) && !dead.isClosed() {
		dead.obstacle = s.findObstacle(dead)
	}
}

func (s *schedule) findObstacle(dead *deadLetter) obstacle {
	held := s.obstacles[routeKey{dlqTopic: dead.dlqTopic, group: dead.Group, sourceTopic: s.sourceTopicOf(dead.Group, dead.Topic)}]
	refusal := s.refusals[dead.roundHash()]
	switch {
	case dead.acceptedLate:
		return obstacle{cause: noRetryAcceptedLate}
	case dead.round.isTooLate:
		return obstacle{cause: noRetryTooLate}
	case refusal != "":
		return obstacle{cause: refusal}
	case held.cause != "" && !held.awaitsGroup:
		return held
	case time.Since(dead.round.due()) > maxOverdue:
		return cmp.Or(held, obstacle{cause: noRetryOverdue})
	}
	return obstacle{}
}

// completeStates follows the reading of dead letters, and asks the brokers for what else decides their states.
func (c *catalog) completeStates(ctx context.Context, client *kafkaread.Client) error {
	if _, err := c.limits.readFromBrokers(ctx, client.Client); err != nil {
		return err
	}

	// The broker's own DLQ gets a dead letter for each round.
	for topic := range c.topicIDs {
		dlqTopic, isScheduled := dlqname.CutScheduled(topic)
		if !isScheduled || c.schedule.readTopics[dlqTopic] || !c.schedule.mayHaveRoundsOfOtherWriters(dlqTopic) {
			continue
		}
		c.schedule.readTopics[dlqTopic] = true
		spans, err := listOnlineSpans(ctx, client, topic)
		if err == nil {
			err = spans.forEachRemainingRecord(ctx, client, c.addRoundOf, nil)
		}
		if err != nil && !isMissingOrDenied(err) {
			return err
		}
	}
	return nil
}

// mayHaveRoundsOfOtherWriters spares the reading of other teams' scheduled topics. One whose name says nothing is found
// from its group's first round on. Until then, the broker's dead letter is open, and its replay ends that round.
func (s *schedule) mayHaveRoundsOfOtherWriters(dlqTopic string) bool {
	for at := range s.otherWriters {
		isNamed := strings.Contains(dlqTopic, at.group) || strings.Contains(dlqTopic, at.topic)
		if isNamed || s.origins[history.RoundOrigin{DLQTopic: dlqTopic, Group: at.group}] {
			return true
		}
	}
	return false
}

func (s *schedule) addOrigin(origin history.RoundOrigin) {
	if origin.DLQTopic != "" && !s.origins[origin] && len(s.origins) < maxRoutes {
		s.origins[history.RoundOrigin{DLQTopic: strings.Clone(origin.DLQTopic), Group: strings.Clone(origin.Group)}] = true
	}
}

func (c *catalog) addRoundOf(record *kgo.Record) error {
	if dead := c.parseDeadLetter(record, ""); dead != nil && !dead.isNote() {
		c.schedule.addLetter(dead)
	}
	return nil
}

// hasScheduledTopic reports whether the user can see the scheduled topic of a dead-letter topic. It goes by the list of
// all topics, since the brokers log each refused name, even of a topic that does not exist.
func (c *catalog) hasScheduledTopic(dlqTopic string) bool {
	return c.topicIDs[dlqname.Scheduled(dlqTopic)] != ""
}

// listLetterSpans returns what a dead-letter topic and its scheduled topic contain now.
func (c *catalog) listLetterSpans(ctx context.Context, client *kafkaread.Client, dlqTopic string) (partitionSpans, error) {
	spans, err := listSpans(ctx, client, dlqTopic)
	if err != nil || !c.hasScheduledTopic(dlqTopic) {
		return spans, err
	}
	scheduled, err := listSpans(ctx, client, dlqname.Scheduled(dlqTopic))
	maps.Copy(spans, scheduled)
	return spans, err
}

// withScheduledTopics returns some dead-letter topics and their scheduled topics, each once.
func (c *catalog) withScheduledTopics(topics []string) (all []string) {
	for _, topic := range topics {
		dlqTopic, _ := dlqname.CutScheduled(topic)
		all = append(all, dlqTopic)
		if c.hasScheduledTopic(dlqTopic) {
			all = append(all, dlqname.Scheduled(dlqTopic))
		}
	}
	return sortedSet(all)
}

func isScheduledTopic(topic string) bool { return strings.HasPrefix(topic, dlqname.ScheduledPrefix) }
