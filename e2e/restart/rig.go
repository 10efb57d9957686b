package restart

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	partitions = 3
	// work is the time that a member spends on a record.
	work = time.Millisecond
	// longest is the longest time that a gateway runs after every member has polled records.
	longest = 500 * time.Millisecond
)

// group has the settings of the members' groups. Restarts must not make a record reach the delivery limit.
var group = map[string]string{"share.delivery.count.limit": "10"}

// rig is a gateway and its members. Each member has its own group, so redelivered records return to the same member.
type rig struct {
	progress io.Writer
	cluster  *kafka.Cluster
	topic    string
	gate     *gateway.Gateway
	members  []*client.Client
	spans    []span
	audits   []string // one file for each process
}

// span is the time of a restart: from the signal until the new process is ready.
type span struct{ from, to time.Time }

func start(ctx context.Context, o Options, l load) (*rig, error) {
	r := &rig{cluster: o.Cluster, progress: o.Progress, topic: l.name}
	if _, err := r.cluster.CreateTopic(ctx, r.topic, partitions); err != nil {
		return r, err
	}
	dir := filepath.Join(o.Dir, l.name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return r, err
	}
	g := gateway.Options{Upstream: r.cluster.Bootstrap(), Brokers: len(r.cluster.Nodes), Dir: dir}
	who := client.Security{Mechanism: "PLAIN", User: alice, Password: kafka.Password(alice)}
	if l.tls {
		who = client.Security{CA: r.cluster.CAFile()}
		g.Upstream = r.cluster.At(kafka.TLS)
		file, err := secure(r.cluster, dir)
		if err != nil {
			return r, err
		}
		g.Args = []string{"--config", file}
	}
	var err error
	if r.gate, err = gateway.Start(ctx, g); err != nil {
		return r, err
	}
	for _, mode := range l.modes {
		for _, kind := range client.Kinds {
			id := l.name + "-" + string(kind) + "-" + mode
			if err := r.cluster.ShareGroup(ctx, id, group); err != nil {
				return r, err
			}
			m, err := client.Start(ctx, client.Spec{Kind: kind, Bootstrap: r.gate.Bootstrap(), Topic: r.topic, Group: id, ID: id, Mode: mode,
				Work: work, Security: who, Log: filepath.Join(dir, id+".log")})
			if err != nil {
				return r, err
			}
			r.members = append(r.members, m)
		}
	}
	return r, nil
}

// secure writes the configuration of a gateway with TLS on both sides.
func secure(c *kafka.Cluster, dir string) (file string, err error) {
	if err := c.CA.Server([]string{gateway.Host}).Write(dir); err != nil {
		return "", err
	}
	text, err := json.Marshal(map[string]any{ // JSON is YAML
		"listen":   map[string]any{"tls": map[string]any{"cert": filepath.Join(dir, "tls.crt"), "key": filepath.Join(dir, "tls.key")}},
		"upstream": map[string]any{"tls": map[string]any{"enabled": true, "ca": c.CAFile()}},
	})
	file = filepath.Join(dir, "ackproxy.yaml")
	return file, errors.Join(err, os.WriteFile(file, text, 0o600))
}

// produce writes records at a rate (a second) until ctx ends. It does not go through the gateway.
func (r *rig) produce(ctx context.Context, rate int) error {
	size := max(1, rate/20)
	tick := time.NewTicker(time.Duration(size) * time.Second / time.Duration(rate))
	defer tick.Stop()
	for n := 0; ; {
		var batch []*kgo.Record
		for range size {
			batch = append(batch, &kgo.Record{Topic: r.topic, Partition: int32(n % partitions), Value: fmt.Appendf(nil, "%d", n)})
			n++
		}
		if err := r.cluster.Client().ProduceSync(context.WithoutCancel(ctx), batch...).FirstErr(); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// polled waits until every member has polled records after since.
func (r *rig) polled(ctx context.Context, since time.Time) error {
	return r.each(ctx, "polls records", func(_ context.Context, m *client.Client) bool {
		return slices.ContainsFunc(m.Events(), func(e client.Event) bool { return e.Event == "poll" && e.At.After(since) })
	})
}

// settled waits until the brokers report no remaining record in any group.
func (r *rig) settled(ctx context.Context) error {
	return r.each(ctx, "has settled all", func(ctx context.Context, m *client.Client) bool {
		lag, err := r.cluster.ShareLag(ctx, m.Group, r.topic, partitions)
		return err == nil && lag == 0
	})
}

// each waits until a condition holds for every member. It fails if a member ends.
func (r *rig) each(ctx context.Context, what string, holds func(context.Context, *client.Client) bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for _, m := range r.members {
		if err := testkit.Until(ctx, m.ID+" "+what, func(ctx context.Context) bool { return holds(ctx, m) || !m.Running() }); err != nil {
			return fmt.Errorf("%w\n%s", err, kafka.Tail(m.Log, 10))
		}
		if !m.Running() {
			return fmt.Errorf("%s has ended: %w", m.ID, m.Stop())
		}
	}
	return nil
}

// restart stops the gateway and starts a new process. Each process has its own audit file.
func (r *rig) restart(ctx context.Context, kill bool) error {
	s := span{from: time.Now()}
	end := r.gate.Stop
	if kill {
		end = r.gate.Kill
	}
	if err := errors.Join(end(), r.keep()); err != nil {
		return err
	}
	took := time.Since(s.from)
	err := r.gate.Restart(ctx)
	s.to = time.Now()
	fmt.Fprintf(r.progress, "%s: ended in %d ms, its successor is ready %d ms later\n", r.topic, took.Milliseconds(), (s.to.Sub(s.from) - took).Milliseconds())
	r.spans = append(r.spans, s)
	return err
}

// keep moves the audit file of an ended process away. It drops an incomplete last line, which a kill may leave.
func (r *rig) keep() error {
	file := fmt.Sprintf("%s.%d", r.gate.Audit, len(r.audits))
	text, err := os.ReadFile(r.gate.Audit)
	if err != nil {
		return err
	}
	r.audits = append(r.audits, file)
	return errors.Join(os.WriteFile(file, text[:bytes.LastIndexByte(text, '\n')+1], 0o644), os.Remove(r.gate.Audit))
}

// leave stops all members and the gateway, and returns the cost for each member.
func (r *rig) leave() (map[string]Cost, error) {
	var errs []error
	for _, m := range r.members {
		errs = append(errs, m.Stop())
	}
	if err := errors.Join(append(errs, r.gate.Stop(), r.keep())...); err != nil {
		return nil, err
	}
	var lines []*event.Event
	for _, file := range r.audits {
		some, err := ledger.ReadAudit(file)
		if err != nil {
			return nil, err
		}
		lines = append(lines, some...)
	}
	all := map[string]Cost{}
	for _, m := range r.members {
		all[m.ID] = costOf(m.Group, m.Events(), lines, r.spans)
	}
	return all, nil
}

// end stops all that still runs after an error.
func (r *rig) end() (err error) {
	for _, m := range r.members {
		if m.Running() {
			err = errors.Join(err, m.Kill())
		}
	}
	if r.gate != nil && r.gate.Running() {
		err = errors.Join(err, r.gate.Kill())
	}
	return err
}
