package audit

import (
	"cmp"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Config configures an Auditor. The zero value writes no lines and registers no metrics.
type Config struct {
	Name     string // label of the metrics, and name of the log; "audit" if empty
	Instance string // name of this proxy; the host name if empty
	Version  string // version of the proxy

	Sinks []Sink
	// QueueBytes limits the events that wait in memory for their lines; 64 MiB if 0. Lines that wait in memory for a
	// file or a writer may take a quarter of that each, and at least 1 MiB.
	QueueBytes int64
	// TopicName returns the name of a topic. If it is nil, the names come from the proxy that the Auditor observes.
	TopicName func(codec.UUID) (name string, ok bool)
	// ExpectsTopicName says whether TopicName may soon know a name that it does not know now. Events about that topic
	// then wait for it, at most 5 seconds. If only TopicName is set, no event waits.
	ExpectsTopicName func(codec.UUID) bool
	// RequiresLogin reports whether the brokers are known to require SASL authentication. It is called only during a
	// flood of unauthenticated requests that get no response, and must not wait. If it is nil, the requirement is
	// inferred only from members that have authenticated.
	RequiresLogin func() bool

	// StateDir is where the journal is kept, in audit/NAME. Without it there are no intents, and lines wait for their
	// sink in memory only.
	StateDir string
	Journal  Journal
	Digest   Digest
	// Ephemeral says that StateDir is deleted with the pod. Close then reports the lines that remain there as lost.
	Ephemeral bool

	// OmitAcquisitions turns off share.acquire, the event for each delivery. A report then cannot follow every record.
	OmitAcquisitions bool
	// Requests turns on share.requests events. The Auditor itself must be an observer of the proxy, or be embedded in
	// one.
	Requests bool
	// OmitAddresses keeps the addresses of clients out of the lines and the journal.
	OmitAddresses bool
	// AcksOnly says that the program calls neither Delivered nor Lapsed, as in a plugin. Each line then tells its
	// readers so.
	AcksOnly bool
	// DeliveryLimit is the broker's delivery limit: after so many deliveries, it no longer delivers a record. 5 if 0,
	// which is the brokers' default.
	DeliveryLimit int
	// DeliveryLimits has the limit of each group. If it is nil, DeliveryLimit is assumed for the groups whose
	// limit no policy of the proxy has read.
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
	// Configured describes all policies in the start event. If it is nil, the event says nothing about them.
	Configured []event.Policy

	// OnError is called when a sink or the journal fails or was repaired, and when events were lost because the queue
	// was full. It is called at most every 10 seconds for each of these, one call at a time, and delays nothing. What
	// concerns a sink is a *SinkError.
	OnError func(error)

	// Wiring is for the program ackproxy. Other modules leave it empty.
	Wiring wiring.Audit
}

func (c *Config) applyDefaults(host *attachedHost) {
	if c.TopicName == nil {
		c.TopicName = host.topicName
		c.ExpectsTopicName = host.expectsTopicName
	}
	if c.Name == "" {
		c.Name = "audit"
	}
	if c.Instance == "" {
		c.Instance, _ = os.Hostname()
	}
	if c.QueueBytes <= 0 {
		c.QueueBytes = 64 << 20
	}

	c.Journal.MaxBytes = cmp.Or(max(c.Journal.MaxBytes, 0), 32<<20)
	c.MaxSeries = cmp.Or(max(c.MaxSeries, 0), 1000)
	if c.DeliveryLimits == nil {
		c.DeliveryLimits = &policy.DeliveryLimits{Broker: host.deliveryLimit, Default: max(c.DeliveryLimit, 0)}
	}
	c.RecentBytes = cmp.Or(max(c.RecentBytes, 0), 4<<20)
}
