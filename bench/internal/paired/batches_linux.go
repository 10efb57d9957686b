package paired

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/stats"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	batchRecords = 500
	batchWarmUp  = 3
	distantRTT   = 20 * time.Millisecond
)

// batchLoad is a member that does no work. Each ShareFetch acknowledges batchRecords, and brings as many.
type batchLoad struct {
	name        string
	recordBytes int
	rejects     int // per request
	roundTrip   time.Duration
	rounds      int
	env         []string
}

var batchLoads = []batchLoad{
	{name: "200 B, 1% rejected", recordBytes: 200, rejects: 5, roundTrip: distantRTT, rounds: 30},
	{name: "200 B, 20% rejected", recordBytes: 200, rejects: 100, roundTrip: distantRTT, rounds: 40},
	{name: "200 B, all rejected", recordBytes: 200, rejects: 500, roundTrip: distantRTT, rounds: 40},
	{
		name: "50 KB, all rejected, 256Mi", recordBytes: 50_000, rejects: 500, roundTrip: distantRTT, rounds: 7,
		env: []string{"GOMEMLIMIT=230MiB"}, // what ackproxy derives from that limit
	},
	{name: "50 KB, none rejected", recordBytes: 50_000, roundTrip: 2 * time.Millisecond, rounds: 20},
}

func (r *rig) measureBatches() error {
	fmt.Fprintf(r.Out, "\nRequests with %d records\n\n", batchRecords)
	fmt.Fprint(r.Out, "| load | route | ms | relative to the application | round trips | CPU ms |\n|---|---|---|---|---|---|\n")
	for _, load := range batchLoads {
		if err := r.measureBatchLoad(load); err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
		r.cleanUp()
	}
	return nil
}

func (r *rig) measureBatchLoad(load batchLoad) error {
	t, err := r.createTopic()
	if err != nil {
		return err
	}
	for range 1 + batchWarmUp + load.rounds {
		if err := r.producer.ProduceSync(r.ctx, newRecords(t.name, batchRecords, load.recordBytes)...).FirstErr(); err != nil {
			return err
		}
	}

	routes, err := r.startBatchRoutes(load)
	if err != nil {
		return err
	}
	for _, rt := range routes {
		if err := r.join(rt, t); err != nil {
			return err
		}
		if err := errors.Join(rt.sendFetch(batchRecords, nil), rt.receiveRecords(batchRecords)); err != nil {
			return err
		}
	}

	err = r.takeTurns(routes, batchWarmUp, load.rounds, func(rt *route, _ int) error { return r.timeBatch(rt, load) })
	if err != nil {
		return err
	}
	for _, rt := range routes {
		cpu := rt.samples["total CPU"] // the totals include garbage collection between two requests
		fmt.Fprintf(r.Out, "| %s, RTT %v | %s | %.0f | %.2f | %.0f | %.1f |\n", load.name, load.roundTrip, rt.name,
			stats.Median(rt.samples["time"]), stats.Median(stats.Ratios(rt.samples["time"], routes[0].samples["time"])),
			stats.Median(rt.samples["round trips"]), (cpu[len(cpu)-1]-cpu[0])/float64(len(cpu)-1))
	}
	return r.checkDeadLetters(routes)
}

// startBatchRoutes returns the application with its own dead letters first. HAProxy's route has no dead letters.
func (r *rig) startBatchRoutes(load batchLoad) ([]*route, error) {
	peerRelay, err := r.startRelay("127.0.0.1:0", load.roundTrip, nil)
	if err != nil {
		return nil, err
	}
	application, err := r.startApplication(peerRelay)
	if err != nil {
		return nil, err
	}
	haproxy, err := r.startHAProxy(peerRelay.Addr())
	if err != nil {
		return nil, err
	}
	haproxy.relay = peerRelay

	advertisedRelay, err := r.startRelay(r.cluster.RelayedBootstrap(), load.roundTrip, nil)
	if err != nil {
		return nil, err
	}
	proxies, err := r.startProxies(proxySetup{relay: advertisedRelay, env: load.env, dlq: "budget: 10s"})
	return append([]*route{application, haproxy}, proxies...), err
}

func (r *rig) startApplication(relay *slowrelay.Relay) (*route, error) {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, relay.Addr())
	}
	producer, err := kgo.NewClient(kgo.Dialer(dial), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.SASL(plain.Auth{User: user, Pass: kafka.Password(user)}.AsMechanism()))
	if err != nil {
		return nil, err
	}
	r.addCleanup(producer.Close)
	return &route{name: "application", address: relay.Addr(), relay: relay, ownDLQ: producer}, nil
}

func (r *rig) timeBatch(rt *route, load batchLoad) (err error) {
	ackTypes := slices.Repeat([]int8{policy.Accept}, batchRecords)
	for i := range load.rejects {
		ackTypes[i*batchRecords/load.rejects] = policy.Reject
	}

	roundTripsBefore := rt.relay.RoundTrips()
	startedAt := time.Now()
	if rt.ownDLQ != nil {
		deadLetters := newRecords("dlq."+rt.topic.name, load.rejects, load.recordBytes)
		if err := rt.ownDLQ.ProduceSync(r.ctx, deadLetters...).FirstErr(); err != nil {
			return err
		}
	}
	if err := errors.Join(rt.sendFetch(batchRecords, ackTypes), rt.receiveRecords(batchRecords)); err != nil {
		return err
	}
	rt.addSample("time", milliseconds(time.Since(startedAt)))
	rt.addSample("round trips", float64(rt.relay.RoundTrips()-roundTripsBefore))

	var cpu time.Duration
	if rt.pid != 0 {
		cpu, err = proc.CPU(rt.pid)
	}
	rt.addSample("total CPU", milliseconds(cpu))
	return err
}
