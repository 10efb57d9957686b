package fleet

import (
	"bytes"
	"context"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// The logs in testdata were recorded with Kafka 4.4.0 and real clients. No log has what brokers tell, so the test adds
// that.
var alertCases = []struct {
	log, series string
	brokers     func(s *sharelag.Snapshot, topic string)
}{
	{log: "record-renewed-for-ever", series: `blocked_seconds{`},
	{log: "bad-deploy-goes-on", series: `ongoing_findings{.*kind="failing"`},
	{log: "read-permission-revoked", series: `ongoing_findings{.*kind="failing"`},
	{log: "poison-hang", series: `ongoing_findings{.*kind="poison"`},
	{log: "all-pods-slow", series: `ongoing_findings{.*kind="slow"`},
	{log: "bypass", series: `findings{.*kind="unseen"`},
	{log: "state-topic-below-min-isr", series: `ongoing_findings{cause="acks_fail"`},
	{log: "quota", series: `ongoing_findings{cause="throttled"`},
	{log: "letters-wait", series: `ongoing_findings{cause="dead_letter_topic"`},
	{log: "spool-lost", series: `lost_records{cause="letter_lost"`},
	{log: "reject-without-letter", series: `lost_records{cause="rejected"`},
	{log: "killed-at-last-delivery", series: `lost_records{cause="end_not_logged"`},
	{log: "slow-records", series: `lost_records{cause="accepted_late"`},
	{log: "outage-limit-3", series: `lost_records{cause="delivery_limit"`},
	{log: "topic-recreated", series: `lost_records{cause="topic_deleted"`},
	{"read-permission-revoked", `ongoing_findings{.*kind="behind"`, func(*sharelag.Snapshot, string) {}},
	{"state-topic-below-min-isr", `ongoing_findings{cause="state_topic"`, func(s *sharelag.Snapshot, _ string) {
		s.Replication["__share_group_state"] = sharelag.Replication{
			Partitions:  1,
			BelowMinISR: []sharelag.Outage{{InSync: 1, Needed: 2}},
		}
	}},
	{"state-topic-below-min-isr", `ongoing_findings{cause="below_min_isr"`, func(s *sharelag.Snapshot, topic string) {
		s.Replication[topic] = sharelag.Replication{
			Partitions:  1,
			BelowMinISR: []sharelag.Outage{{InSync: 1, Needed: 2}},
		}
	}},
	{"state-topic-below-min-isr", `ongoing_findings{cause="no_leader"`, func(s *sharelag.Snapshot, topic string) {
		s.Replication[topic] = sharelag.Replication{Partitions: 1, Leaderless: []sharelag.Outage{{}}}
	}},
}

func TestEachSelectorOfAnAlertHasALog(t *testing.T) {
	rules, err := os.ReadFile("../../../../../deploy/prometheus/rules.yaml")
	selectors := regexp.MustCompile(`ackproxy_fleet_\w+\{(kind|cause)[=!]~?"([\w|]+)"`).
		FindAllStringSubmatch(string(rules), -1)
	if err != nil || len(selectors) == 0 {
		t.Fatal("no selectors: ", err)
	}

	var tested string
	for _, c := range alertCases {
		tested += c.series
	}

	for _, selector := range selectors {
		for value := range strings.SplitSeq(selector[2], "|") {
			if label := selector[1] + `="` + value + `"`; !strings.Contains(tested, label) {
				t.Errorf("no recorded log raises %s", label)
			}
		}
	}
}

func TestRecordedLogsRaiseTheSeriesOfAlerts(t *testing.T) {
	for _, c := range alertCases {
		t.Run(c.log, func(t *testing.T) {
			if !regexp.MustCompile(`ackproxy_fleet_` + c.series + `.*} [1-9]`).
				MatchString(replay(t, c.log, c.brokers)) {
				t.Errorf("no scrape has %s", c.series)
			}
		})
	}

	if found := regexp.MustCompile(`ackproxy_fleet_findings{.*} [1-9]`).
		FindString(replay(t, "healthy-uneven-partitions", nil)); found != "" {
		t.Errorf("a healthy group: %s", found)
	}
}

// playback gives each line at its time.
type playback struct {
	emptyLog
	events []*story.Event
}

func (p *playback) Next() (source.Batch, error) {
	if len(p.events) == 0 {
		return p.emptyLog.Next()
	}
	e := p.events[0]
	p.events = p.events[1:]
	<-time.After(time.Until(e.At()))
	return source.Batch{Lines: e.Line, CaughtUp: true}, nil
}

func recorded(t *testing.T, name string) (events []*story.Event) {
	file := source.Files([]string{"testdata/" + name + ".jsonl.zst"}, nil, func(string) {})
	defer file.Close()

	err := source.Each(file, func(b source.Batch) error {
		for line := range bytes.Lines(bytes.Clone(b.Lines)) {
			e, err := story.Parse(line)
			if err != nil {
				return err
			}
			events = append(events, e)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	slices.SortStableFunc(events, func(a, b *story.Event) int { return a.At().Compare(b.At()) })
	return events
}

// abandonedBacklog returns a survey in which old records wait in each partition of a log, and the group has no member.
func abandonedBacklog(events []*story.Event, change func(*sharelag.Snapshot, string)) *sharelag.Snapshot {
	g := &sharelag.Group{Described: true, State: "Empty"}
	s := &sharelag.Snapshot{
		At:          time.Now(),
		Groups:      map[string]*sharelag.Group{},
		Replication: map[string]sharelag.Replication{},
	}

	for _, e := range events {
		if at := e.Target; at.TopicID != "" && s.Partition(at.Group, at.TopicID, at.Partition) == nil {
			log := &sharelag.Log{End: 10_000, Arrived: make([]int64, len(sharelag.Ages))}
			g.Partitions = append(g.Partitions, sharelag.Partition{
				Group:     at.Group,
				Topic:     at.Topic,
				TopicID:   at.TopicID,
				Partition: at.Partition,
				Lag:       &log.End,
				Log:       log,
			})

			s.Groups[at.Group] = g
			s.Replication[at.Topic] = sharelag.Replication{Partitions: 1}
			change(s, at.Topic)
		}
	}

	return s
}

// replay lets a page follow a log on a simulated clock, and returns all its scrapes.
func replay(t *testing.T, name string, brokers func(*sharelag.Snapshot, string)) string {
	events := recorded(t, name)
	scrapes := httptest.NewRecorder()
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(events[0].At()))
		p := &Page{}
		p.live = live.New(live.Config{
			Open: func(ctx context.Context) source.Source { return &playback{emptyLog{ctx: ctx}, events} },
			Sink: roster.TopicSinkPrefix, Brokers: p.lag.Latest,
		})

		go p.Run(t.Context())
		handler := p.Handler(false)
		for end := events[len(events)-1].At().Add(30 * time.Second); time.Now().Before(end); {
			<-time.After(30 * time.Second)
			if brokers != nil {
				p.lag.Store(abandonedBacklog(events, brokers))
			}
			handler.ServeHTTP(scrapes, httptest.NewRequest("GET", "/metrics", nil))
		}
	})
	return scrapes.Body.String()
}
