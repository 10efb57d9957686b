// Package fleet combines all proxies that write to one audit topic. It provides the history of a record, the web UI,
// and metrics about proxies that are gone. Start with Page; Find searches for one record.
package fleet

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// pageBacklog is how many old records of each partition the page begins with.
const pageBacklog = 10_000

// Page is the web UI of a fleet. It is also the collector of the fleet's metrics.
type Page struct {
	topic   *kafkalog.Topic
	live    *live.Live
	monitor *monitor // nil without a topic
	lag     lagWatcher
	groups  groupFilter

	deadLetters deadLetterWatcher
}

// emptyLog is the log of a page without an audit topic. It never has an event.
type emptyLog struct {
	ctx   context.Context
	begun bool
}

// Next implements source.Source.
func (l *emptyLog) Next() (source.Batch, error) {
	if l.begun {
		<-l.ctx.Done()
	}
	l.begun = true
	return source.Batch{CaughtUp: true}, l.ctx.Err()
}

// Close implements source.Source.
func (*emptyLog) Close() error { return nil }

// NewBrokersPage returns a page with what the brokers alone know. It shows nothing before Run and WatchLag are called.
func NewBrokersPage() *Page {
	p := &Page{}
	p.live = live.New(live.Config{
		OpenDeadLetters: p.deadLetters.byGroup,

		Open:       func(ctx context.Context) source.Source { return &emptyLog{ctx: ctx} },
		Brokers:    p.lag.Latest,
		LagHistory: p.lag.History,
		Notes:      p.lag.brokerErrorNotes,
		Outage:     p.lag.brokersOutage,
		Unreached:  p.lag.WhyUnreached,
		HasNoLog:   true,
		About: func() live.About {
			return live.About{
				Cluster:   "the brokers alone" + p.groups.title,
				Version:   buildinfo.ReadVersion().Version,
				Bootstrap: "HOST:PORT",
			}
		},
	})
	return p
}

// NewPage returns the page for a topic. It shows nothing before Run is called.
func NewPage(topic *kafkalog.Topic, warn source.Warn) *Page {
	p := &Page{topic: topic, monitor: newMonitor()}
	quiet := func(string) {} // the page's own reader reports the same
	p.live = live.New(live.Config{
		OpenDeadLetters: p.deadLetters.byGroup,

		Open: func(ctx context.Context) source.Source {
			return topic.Follow(ctx, kafkalog.FollowOptions{
				Backlog:     pageBacklog,
				Exclude:     p.groups.excludesEvent,
				Wait:        true,
				Warn:        warn,
				Heartbeat:   p.monitor.handleIndexEntry,
				ProxyStatus: p.monitor.handleIndexEntry,
				Status:      p.monitor.setTopicStatus,
			})
		},
		Events: func(ctx context.Context) source.Source {
			return topic.Follow(ctx, kafkalog.FollowOptions{
				Backlog: kafkalog.RecentRecords,
				Exclude: p.groups.excludesEvent,
				Warn:    quiet,
			})
		},
		Stories:      p.findStories,
		Unreached:    p.monitor.whyUnreached,
		About:        p.describeFleet,
		Notes:        p.problemNotes,
		Outage:       p.monitor.topicOutage,
		OnEvent:      p.monitor.handleEvent,
		Roster:       p.monitor.cachedRoster,
		ProxyGone:    p.monitor.isProxyGone,
		Brokers:      p.lag.Latest,
		LagHistory:   p.lag.History,
		Connected:    func() bool { return p.monitor.topicStatus().Complete() },
		Sink:         roster.TopicSinkPrefix,
		ExternalGaps: func() []coverage.Gap { return p.monitor.summarizeFleet().gaps },
	})
	return p
}

// searchTimeout ends a search before the browser abandons its request, which would blame ackproxy.
const searchTimeout = 25 * time.Second

// findStories searches the audit topic. In an outage it fails at once, so that no search slot waits for the brokers.
func (p *Page) findStories(ctx context.Context, record source.Record, group string) ([]*story.Story, error) {
	if outage := p.monitor.topicOutage(); outage != nil && !outage.IsCatchingUp {
		return nil, errors.New("the brokers of the audit topic are not responding")
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	stories, err := Stories(ctx, p.topic, record, group, func(string) {}) // the page's own reader warns of the same
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, errors.New("the brokers have not sent the audit events in time")
	}
	return stories, err
}

// problemNotes also says if only the brokers that are asked for the lag do not respond.
func (p *Page) problemNotes() []live.Note {
	notes := p.monitor.problemNotes()
	if outage := p.lag.brokersOutage(); outage != nil && p.monitor.topicOutage() == nil {
		notes = append(notes, live.Note{
			Kind:  "outage",
			Text:  "The brokers are not responding to queries for the lag",
			Since: outage.Since.UnixMilli(),
		})
	}
	return notes
}

func (p *Page) describeFleet() live.About {
	cluster := p.topic.Name
	if p.monitor.topicOutage() == nil {
		cluster += ", " + english.Count(int(p.monitor.summarizeFleet().alive), "proxy")
	}
	return live.About{
		Cluster:   cluster + p.groups.title,
		Version:   buildinfo.ReadVersion().Version,
		Bootstrap: "PROXY:PORT",
	}
}

// SetTarget says how the commands of findings reach the proxies. Call it before Run.
func (p *Page) SetTarget(t remedy.Target) { p.live.SetTarget(t) }

// Run reads the topic until ctx is cancelled.
func (p *Page) Run(ctx context.Context) error { return p.live.Run(ctx) }

// Handler serves the paths of an admin port. Unless anywhere is set, only users of this machine may read the log.
// more has metrics besides the page's own.
func (p *Page) Handler(anywhere bool, more ...prometheus.Collector) http.Handler {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(p, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	metrics.MustRegister(more...)
	mux := http.NewServeMux()
	// The registry turns a collector's panic into an error with the stack.
	options := promhttp.HandlerOpts{MaxRequestsInFlight: 4, ErrorLog: log.Default()}
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, options))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if p.monitor != nil && !p.monitor.topicStatus().Connected && !p.awaitsFirstProxy(r.Context()) {
			http.Error(w, "waiting for the audit topic", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})

	p.live.Routes(mux, anywhere)
	return mux
}

// awaitsFirstProxy reports whether the brokers accept the page's credentials, and say that the topic does not exist
// yet.
func (p *Page) awaitsFirstProxy(ctx context.Context) bool {
	_, err := kafkaclient.Topic(ctx, p.topic.Client().Client, p.topic.Name)
	return errors.Is(err, kerr.UnknownTopicOrPartition)
}
