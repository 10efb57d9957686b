package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/prometheus"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

const (
	topic           = "orders" // broker n leads its partition n-1
	auditTopic      = "ackproxy.audit"
	deadLetterTopic = "dlq." + topic

	bootstrapBroker   = 1
	coordinatorBroker = 2
	deadLetterBroker  = 3
)

// brokerSettings has the listeners, and undoes the short intervals of the other tests.
const brokerSettings = `listeners=INTERNAL://{{.Host}}:{{.Internal}},CLIENT://:9092,CONTROLLER://{{.Host}}:{{.Controller}}
advertised.listeners=INTERNAL://{{.Host}}:{{.Internal}},CLIENT://kafka-{{.ID}}.test:9092
min.insync.replicas=2
share.coordinator.state.topic.min.isr=2
group.share.heartbeat.interval.ms=5000
broker.heartbeat.interval.ms=2000
auto.leader.rebalance.enable=false
`

// rig is everything that runs. Only one goroutine may use it.
type rig struct {
	options
	dir      string // logs, configurations and state
	network  network
	cluster  *kafka.Cluster
	producer *producer
	sidecars []*proxy
	replicas []*proxy // of the gateway
	others   []*proxy // sidecars that come and go with their pods
	pods     int      // how many of those there have been
	all      []*member
	worker   *worker

	policies     []settings  // those before dlq
	rulesWritten []time.Time // for each version of the rules
	fetchAction  string      // what rules do to the fetches of the proxied groups now, if anything

	installed  string // the program of new proxies
	prometheus *prometheus.Server
	happened   []occurrence
}

func (r *rig) start(ctx context.Context) (err error) {
	r.dir, err = os.MkdirTemp("", "soak-")
	if err != nil {
		return err
	}
	log.Print("starting in ", r.dir)
	r.network.dir = r.dir
	r.installed = cmp.Or(r.from, r.program)
	steps := []func(context.Context) error{r.network.create, r.startBrokers}
	if r.members > 0 {
		steps = append(steps, r.preparePolicies, r.createTopics, r.startGateway, r.startPage, r.startMembers, r.startWorker, r.startProducer, r.awaitMembers, r.startPrometheus)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) node(id int) *kafka.Node { return r.cluster.Nodes[id-1] }

func (r *rig) startBrokers(ctx context.Context) (err error) {
	settings := brokerSettings
	if r.tls {
		ca := certgen.NewCA("soak")
		pair := ca.Server([]string{brokerName(1), brokerName(2), brokerName(3), gatewayName})
		err := errors.Join(os.WriteFile(r.path("ca.pem"), ca.Cert, 0o600), os.WriteFile(r.path("server.pem"), slices.Concat(pair.Key, pair.Cert), 0o600))
		if err != nil {
			return err
		}
		settings += "listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENT:SSL,CONTROLLER:PLAINTEXT\n"
		settings += "ssl.keystore.type=PEM\nssl.keystore.location=" + r.path("server.pem")
	}
	r.cluster, err = kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: brokers, Subnet: subnet, Patience: 9 * time.Second, Properties: settings})
	if err != nil {
		return err
	}
	// Its group has left a record behind, which would raise an alert.
	if _, err := r.cluster.Admin().DeleteTopic(ctx, "warm-up"); err != nil {
		return err
	}
	return errors.Join(r.cluster.MoveLeader(ctx, "__consumer_offsets", 0, coordinatorBroker), r.cluster.MoveLeader(ctx, "__share_group_state", 0, coordinatorBroker))
}

func (r *rig) createTopics(ctx context.Context) error {
	for name, leaders := range map[string][]int32{topic: {1, 2, 3}, deadLetterTopic: {deadLetterBroker}} {
		if _, err := r.cluster.CreateTopic(ctx, name, int32(len(leaders))); err != nil {
			return err
		}
		for partition, leader := range leaders {
			if err := r.cluster.MoveLeader(ctx, name, int32(partition), leader); err != nil {
				return err
			}
		}
	}
	return nil
}

// restoreRoles waits until all replicas are in sync, and gives each partition its first leader again.
func (r *rig) restoreRoles(ctx context.Context) error {
	if err := r.cluster.Ready(ctx); err != nil {
		return err
	}
	// A broker that returns shows the roles from before its fault, until it has heard from the controller.
	const looksInARow = 5
	good := 0
	return await(ctx, 3*time.Minute, "the brokers' roles", func() bool {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		topics, err := r.cluster.Admin().ListTopicsWithInternal(ctx)
		inSync, inPlace := err == nil, true
		topics.EachPartition(func(p kadm.PartitionDetail) {
			inSync = inSync && len(p.ISR) == len(p.Replicas)
			inPlace = inPlace && p.Leader == p.Replicas[0]
		})
		if inSync && !inPlace {
			_, _ = r.cluster.Admin().ElectLeaders(ctx, kadm.ElectPreferredReplica, topics.TopicsSet()) // the next look shows the result
		}
		good++
		if !inSync || !inPlace {
			good = 0
		}
		return good == looksInARow
	})
}

// await checks a condition only once a second, to leave the processors to what is measured.
func await(ctx context.Context, limit time.Duration, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() {
		if err := kafka.Sleep(ctx, time.Second); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
	return nil
}

// close removes the brokers' data. All processes end with this one.
func (r *rig) close() {
	if r.cluster == nil {
		return
	}
	if err := r.cluster.Close(); err != nil {
		log.Print(err)
	}
}
