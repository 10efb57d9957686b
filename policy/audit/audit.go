package audit

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// Config configures an Auditor. The zero value writes no lines and registers no metrics.
type Config struct {
	Name     string // label of the metrics, and name of the log; "audit" if empty
	Instance string // name of this proxy; the host name if empty
	Version  string // version of the proxy

	Sinks      []Sink
	QueueBytes int64 // limit of the queue, for frames and a constant for each outcome; 64 MiB if 0
	TopicName  func(codec.UUID) (name string, ok bool)

	// StateDir is where the journal is kept, in audit/NAME. Without it there are no intents, and the lines for a Kafka
	// sink wait in memory.
	StateDir string
	Journal  Journal
	Digest   Digest

	// Acquisitions turns on an event for each delivery, share.acquire.
	Acquisitions bool
	// DeliveryLimit is the broker's delivery limit: after so many deliveries, it no longer delivers a record. 5 if 0,
	// which is the brokers' default.
	DeliveryLimit int
	// DeliveryLimits has the limit of each group. If it is nil, DeliveryLimit is assumed for all groups.
	DeliveryLimits *policy.DeliveryLimits
	// RecentBytes limits the latest lines that are kept in memory for Follow. 4 MiB if 0.
	RecentBytes int

	// Registerer registers the metrics. If it is nil, they are not registered. Several auditors may use the same
	// Registerer: each has its own stream label, and only the first one counts acknowledgements.
	Registerer prometheus.Registerer
	// MaxSeries limits how many pairs of group and topic have metrics. 1000 if 0. A new pair replaces the least
	// recently used one.
	MaxSeries int
	Policies  *policy.Chain // the metrics for their edits start at 0; may be nil

	// OnError is called when a sink fails, and when events were lost because the queue was full. It is called at most
	// every 10 seconds for each of these, one call at a time. The failure of a sink is a *SinkError.
	OnError func(error)
}

// Auditor writes the audit log. Its methods are safe for concurrent use.
type Auditor struct {
	stream   string
	journal  *journalFiles
	intents  intents
	counters sync.Pool // of *writer, without sinks and followers
	queue    *queue
	writer   *writer
	metrics  *metrics
	recent   recent
	done     chan struct{}
	giveUp   sync.Once
	now      func() time.Time

	acquisitions bool
}

var _ policy.LeaseObserver = (*Auditor)(nil)

// Stats counts events. If there is at most one sink, the number of observed events is Written + Held + Dropped + the
// events in the queue.
type Stats struct {
	Written     uint64 // events whose lines were written to the sinks
	Held        uint64 // events whose lines wait for a failing sink
	Dropped     uint64 // events that were lost, because the queue was full or a sink failed for too long
	Queued      int    // outcomes that wait or are being written
	QueuedBytes int64
	HeadSeq     uint64 // number of the last line
}

// seams are the functions that tests replace.
type seams struct {
	now    func() time.Time
	random func([]byte)
	// sinkTimeout is how long one of several sinks may hold up the others. 0: without limit.
	sinkTimeout time.Duration
}

// New opens the sinks, starts the writing goroutine, and logs the start. If it returns an error, it leaves nothing
// open.
func New(cfg Config) (*Auditor, error) {
	return build(cfg, seams{now: time.Now, random: func(b []byte) { rand.Read(b) }, sinkTimeout: 100 * time.Millisecond})
}

func build(cfg Config, s seams) (*Auditor, error) {
	if err := CheckSinks(cfg.Sinks); err != nil {
		return nil, err
	}
	cfg.fill()
	key, err := cfg.Digest.key()
	if err != nil {
		return nil, fmt.Errorf("audit.digest.key_file: %w", err)
	}
	m, err := newMetrics(cfg)
	if err != nil {
		return nil, err
	}
	a := &Auditor{
		stream: streamID(cfg.Instance, s.random),
		queue:  newQueue(cfg.QueueBytes, m.queueBytes), metrics: m,
		done: make(chan struct{}), now: s.now, acquisitions: cfg.Acquisitions,
	}
	a.recent.size = uint64(cfg.RecentBytes)
	outs, err := a.open(cfg, s)
	if err != nil {
		m.unregister()
		return nil, err
	}
	a.writer = newWriter(cfg, a, outs, s)
	unused := a.writer.formatter
	a.counters.New = func() any { return &writer{formatter: unused, metrics: m, recent: new(recent)} }
	a.intents.init(unused)
	start := append([]Field{{"sinks", sinkNames(cfg.Sinks)}, {"pid", os.Getpid()}}, found(outs)...)
	if cfg.Digest.Every > 0 && len(outs) > 0 {
		a.writer.digests = digester{every: cfg.Digest.Every, key: key, run: journal.Run{Stream: a.stream, First: 1}, stale: true}
		start = append(start, Field{"digest_every_ms", cfg.Digest.Every.Milliseconds()})
	}
	if len(outs) > 0 {
		a.queue.put(item{control: newControl("start", a.now(), start), start: true})
	}
	go a.writer.run()
	return a, nil
}

func (c *Config) fill() {
	if c.Name == "" {
		c.Name = "audit"
	}
	if c.Instance == "" {
		c.Instance, _ = os.Hostname()
	}
	if c.QueueBytes <= 0 {
		c.QueueBytes = 64 << 20
	}
	if report := c.OnError; report != nil {
		var mu sync.Mutex
		c.OnError = func(err error) {
			mu.Lock()
			defer mu.Unlock()
			report(err)
		}
	}
	c.Journal.MaxBytes = cmp.Or(max(c.Journal.MaxBytes, 0), 32<<20)
	c.MaxSeries = cmp.Or(max(c.MaxSeries, 0), 1000)
	if c.DeliveryLimits == nil {
		c.DeliveryLimits = &policy.DeliveryLimits{Default: max(c.DeliveryLimit, 0)}
	}
	c.RecentBytes = cmp.Or(max(c.RecentBytes, 0), 4<<20)
}

// found reports how the logs of earlier runs have ended, one entry for each file or Kafka sink.
func found(outs []*output) []Field {
	var all []Previous
	for _, o := range outs {
		if o.found.Sink != "" {
			all = append(all, o.found)
		}
	}
	if all == nil {
		return nil
	}
	return []Field{{"previous", all}}
}

func sinkNames(sinks []Sink) []string {
	names := []string{}
	for _, s := range sinks {
		names = append(names, s.String())
	}
	return names
}

// streamID returns a name for this run of the process. No other run has the same name.
func streamID(instance string, random func([]byte)) string {
	var b [4]byte
	random(b[:])
	return instance + "/" + hex.EncodeToString(b[:])
}

// What an outcome costs in the queue in addition to its frame, in bytes: the outcome with its place in the queue, and
// each row of the answer.
const (
	itemCost = 640
	rowCost  = 64
)

// Observe queues the outcome's events, and returns. It never waits. If the queue is full, the events are counted and
// dropped. A request that acknowledges nothing and does not close a session has no events.
func (a *Auditor) Observe(o *policy.Outcome) {
	if a.countNow(o) {
		return
	}
	it := item{outcome: o, seen: seen(o)}
	if a.journal.intents != nil {
		if it.draft = a.intents.take(o); it.draft != nil {
			it.intent = it.draft.intent
		}
	}
	it.cost, it.large = it.draft.costOf(o)
	if c := o.Request.Conn; c != nil {
		it.from = c.ID
	}
	o.Retain() // the writer calls Release
	if a.queue.put(it) {
		return
	}
	o.Release()
	it.draft.release()
	if it.intent != nil && a.queue.put(item{intent: it.intent}) { // only the answer is lost
		return
	}
	events, n := eventsOf(o, it.large), uint64(0)
	for _, of := range events {
		n += of
	}
	if n == 0 {
		return
	}
	a.queue.drop(events, o.Request.GroupID, eventTime(o))
	a.metrics.drop(n)
}

// seen reports whether a delivery is known for anything that the outcome acknowledges.
func seen(o *policy.Outcome) bool {
	return slices.ContainsFunc(o.Request.Held, func(h policy.Held) bool { return len(h.Acquired) > 0 })
}

// eventsOf returns how many events of each type an outcome has.
func eventsOf(o *policy.Outcome, large bool) (n [eventTypes]uint64) {
	switch o.Kind {
	case policy.Undecodable:
		n[shareUndecodable] = 1
	case policy.AdminRequest:
		n[adminRequest] = 1
	case policy.GroupRequest:
		n[policyAction] = 1
	case policy.CoverageGap:
		n[auditControl] = 1
	default:
		if large && !seen(o) { // reading all of it may take long
			n[shareSummary] = 1
			return n
		}
		var j joiner
		j.read(o, large)
		if n = j.events(); n == [eventTypes]uint64{} {
			if typ := idle(o); typ != eventTypes {
				n[typ] = 1
			}
		}
	}
	return n
}

// idle returns the event type for a request that acknowledges nothing, or eventTypes if it has no event.
func idle(o *policy.Outcome) eventType {
	switch d := o.Decision; {
	case o.Request.ClosesSession():
		return shareSession
	case d != nil && d.Disturbs():
		return policyAction
	}
	return eventTypes
}

// Control logs an event about the log or the proxy itself, such as "reload" or "listeners". A full queue does not drop
// it. New and Close log the start and the stop.
func (a *Auditor) Control(kind string, fields ...Field) {
	if a.writer.active() {
		a.queue.put(item{control: newControl(kind, a.now(), fields)})
	}
}

// Reopen makes the file sinks open their paths again. Call it after log files were renamed. It does not wait.
func (a *Auditor) Reopen() { a.queue.put(item{reopen: true}) }

// Close logs the stop, writes what is queued, and closes the sinks. It gives up when ctx ends. Its error says what was
// not written. Outcomes observed later count as dropped.
func (a *Auditor) Close(ctx context.Context) error {
	a.queue.close()
	select {
	case <-a.done:
		return a.writer.err
	case <-ctx.Done():
	}
	a.giveUp.Do(a.writer.giveUp)
	items, bytes := a.queue.queued()
	if items == 0 {
		return fmt.Errorf("audit: closed before the last lines were written: %w", context.Cause(ctx))
	}
	return fmt.Errorf("audit: closed with %d outcomes (%d bytes) not written: %w", items, bytes, context.Cause(ctx))
}

// Stats returns the current counts.
func (a *Auditor) Stats() Stats {
	w := a.writer
	s := Stats{Written: w.written.Load(), Held: w.held.Load(), Dropped: a.metrics.droppedN.Load(), HeadSeq: w.head.Load()}
	s.Queued, s.QueuedBytes = a.queue.queued()
	return s
}
