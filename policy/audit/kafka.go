package audit

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// DefaultFlushTimeout applies if Sink.FlushTimeout is 0.
const DefaultFlushTimeout = 5 * time.Second

type (
	// Cluster has the settings for the connection of a Kafka sink.
	Cluster = kafkaclient.Cluster
	// Upstream describes the cluster behind the proxy.
	Upstream = kafkaclient.Upstream
	// TLS has the certificates for a Cluster.
	TLS = kafkaclient.TLS
	// SASL has the credentials for a Cluster.
	SASL = kafkaclient.SASL
)

// Create says how a Kafka sink creates its topics. Zero values mean the defaults.
type Create struct {
	Partitions        int32         `yaml:"partitions" default:"12" min:"1" max:"10000" help:"partitions of the topic; the index gets two more"`
	ReplicationFactor int16         `yaml:"replication_factor" min:"-1" max:"32767" help:"replication factor; 0 or -1 uses the brokers' default. If not set, at least 3, or one replica per broker in a smaller cluster"`
	Retention         time.Duration `yaml:"retention" default:"7d" min:"1m" help:"how long Kafka keeps the audit events; the index is kept one day longer"`
}

// recordExplicitCreateSettings distinguishes the keys that the user has set under create from their defaults.
func (s *Sink) recordExplicitCreateSettings(errs *settings.Mistakes, key string) {
	if s.Create == nil {
		return
	}
	s.defaultRetention = !errs.Written(settings.Join(key, "create.retention"))
	if s.Create.ReplicationFactor == 0 && errs.Written(settings.Join(key, "create.replication_factor")) {
		s.Create.ReplicationFactor = kafkaclient.BrokersDefault
	}
}

func (s *Sink) checkKafkaFields() error {
	const example = "write {type: kafka, topic: ackproxy.audit}"
	switch err := audittopic.CheckName(s.Topic); {
	case s.Path != "":
		return settings.InvalidValuef(example, "a kafka sink has no path")
	case s.Topic == "":
		return settings.InvalidValuef(example, "the kafka sink has no topic")
	case err != nil:
		return settings.InvalidValuef(example, "%v", err)
	case s.Linger < 0 || s.Linger > audittopic.HeartbeatEvery:
		return settings.InvalidValuef("write linger: 1s", "linger can be at most %v", audittopic.HeartbeatEvery)
	}

	return nil
}

// Resolve returns the sink with what its cluster takes from the upstream. Sinks of other types stay as they are.
func (s Sink) Resolve(up *Upstream) Sink {
	if s.Type == Kafka {
		s.Cluster = new(cmp.Or(s.Cluster, &Cluster{}).Resolve(up))
	}
	return s
}

func (s Sink) auditTopicSpec() audittopic.Topics {
	c := cmp.Or(s.Create, &Create{})
	topics := audittopic.Topics{Name: s.Topic, Partitions: c.Partitions, ReplicationFactor: c.ReplicationFactor}
	if !s.defaultRetention || c.Retention != audittopic.DefaultRetention {
		topics.Retention = c.Retention
	}
	return topics
}

// clientOptions returns options with a backoff, unless urgency is nil.
func (s Sink) clientOptions(urgency *backoff.Urgency) ([]kgo.Opt, error) {
	if s.Cluster == nil || len(s.Cluster.Bootstrap) == 0 {
		return nil, errors.New("no brokers are known (set cluster.bootstrap)")
	}
	cluster := kafkaclient.WithBackoff(*s.Cluster, urgency)
	return cluster.Options("ackproxy-audit")
}

// CheckOnline asks the cluster of a Kafka sink whether the sink could write. It returns what is wrong, and what could
// not be checked. It changes nothing.
func (s Sink) CheckOnline(ctx context.Context) (problems, notes []string) {
	options, err := s.clientOptions(nil)
	if err != nil {
		return []string{err.Error()}, nil
	}

	client, err := kgo.NewClient(append(options, kgo.RequestRetries(1))...)
	if err != nil {
		return []string{err.Error()}, nil
	}
	defer client.Close()

	problems, notes = s.auditTopicSpec().Check(ctx, client)
	if len(problems) > 0 { // a refused producer id may only follow from a missing Write
		return problems, notes
	}
	if err := kafkaclient.CheckProducerID(ctx, client); err != nil {
		problems = append(problems, err.Error())
	}
	return problems, notes
}
