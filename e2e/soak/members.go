package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
)

// path is how a member reaches the brokers.
type path string

const (
	direct     path = "direct"
	viaSidecar path = "sidecar"
	viaGateway path = "gateway"
)

var paths = []path{direct, viaSidecar, viaGateway}

var libraries = map[client.Kind]string{client.Java: "Java", client.Python: "librdkafka", client.Kgo: "franz-go"}

// member is the only consumer of its group, so no other member can hide its pauses.
type member struct {
	client.Spec
	path    path
	runs    []*client.Client // the last one is the present process
	stopped bool             // on purpose
	crashes []time.Time
}

func (r *rig) startMembers(ctx context.Context) error {
	for n := 1; n <= r.members; n++ {
		for _, kind := range client.Kinds {
			for _, via := range paths {
				if err := r.startMember(ctx, kind, via, n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *rig) startMember(ctx context.Context, kind client.Kind, via path, n int) (err error) {
	name := fmt.Sprintf("%s-%s-%d", kind, via, n)
	m := &member{path: via, Spec: client.Spec{
		Kind: kind, Topic: topic, Group: name, ID: name, Mode: client.Explicit, Rejects: 1, Seed: n, Defaults: true, Log: r.path(name + ".ledger"),
	}}
	bootstrap := allBrokers()
	if n == 1 {
		bootstrap = []string{brokerAddress(bootstrapBroker)}
	}
	switch via {
	case direct:
		m.Bootstrap = strings.Join(bootstrap, ",")
	case viaGateway:
		m.Bootstrap = gatewayName + ":19092"
	case viaSidecar:
		m.Bootstrap, err = r.startSidecar(ctx, name, bootstrap)
		if err != nil {
			return err
		}
	}
	if r.tls && via != viaSidecar {
		m.CA = r.path("ca.pem")
	}
	if err := r.cluster.ShareGroup(ctx, name, nil); err != nil {
		return err
	}
	r.all = append(r.all, m)
	return m.start(ctx)
}

func (m *member) start(ctx context.Context) error {
	c, err := client.Start(ctx, m.Spec)
	if err != nil {
		return err
	}
	m.runs = append(m.runs, c)
	m.stopped = false
	return nil
}

func (m *member) process() *client.Client { return m.runs[len(m.runs)-1] }

func (m *member) stop() error {
	m.stopped = true
	return m.process().Stop()
}

// acks returns the member's ledger: what it has done with each delivery, oldest first.
func (m *member) acks() (all []client.Event) {
	for _, run := range m.runs {
		for _, e := range run.Events() {
			if e.Event == "ack" {
				all = append(all, e)
			}
		}
	}
	return all
}

// consumes reports whether the member has got records from all partitions since a time.
func (m *member) consumes(since time.Time) bool {
	seen := map[int32]bool{}
	for _, e := range slices.Backward(m.process().Events()) {
		if e.At.Before(since) {
			break
		}
		if e.Event == "ack" {
			seen[e.Partition] = true
		}
	}
	return len(seen) == brokers
}

// paused returns the members that lack a partition since a time. It also starts crashed members again, as Kubernetes would.
func (r *rig) paused(ctx context.Context, since time.Time) (names []string) {
	for _, m := range r.all {
		if !m.stopped && !m.process().Running() {
			log.Print(m.ID, " has crashed")
			m.crashes = append(m.crashes, time.Now())
			if err := m.start(ctx); err != nil {
				log.Print(err)
			}
		}
		if !m.consumes(since) {
			names = append(names, m.ID)
		}
	}
	return names
}

// awaitMembers waits until all members consume all partitions. Clients refresh their metadata after five minutes at the latest.
func (r *rig) awaitMembers(ctx context.Context) error {
	since := time.Now().Add(2 * time.Second) // records that are under way prove nothing
	err := await(ctx, 6*time.Minute, "the members", func() bool { return r.paused(ctx, since) == nil })
	if err != nil {
		return fmt.Errorf("%w: %v", err, r.paused(ctx, since))
	}
	return nil
}
