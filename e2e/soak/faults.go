package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// undo ends a fault. It is nil if there is nothing to end.
type undo func() error

// fault is something that happens to the rig.
type fault struct {
	name, help string
	start      func(r *rig, ctx context.Context, broker int) (undo, error)
	ofBroker   bool          // its name takes the id of a broker
	lasts      time.Duration // at least
	failover   bool          // members can recover while it lasts, so it waits for them
	measure    measure
	expectation
}

// measure says what the pauses of a fault are held against.
type measure uint8

const (
	againstControl measure = iota
	againstRestartLimit
	againstNothing // a direct member has no such fault
	onPurpose      // the rig stops the members
)

func (m measure) hasLimit() bool { return m == againstControl || m == againstRestartLimit }

var faults = []fault{
	{name: "none", help: "nothing fails for a minute", start: func(*rig, context.Context, int) (undo, error) { return nil, nil }, lasts: time.Minute},
	{name: "silent", help: "all packets of the broker are dropped", start: (*rig).silence, ofBroker: true, lasts: 20 * time.Second, failover: true},
	{name: "frozen", help: "its process is stopped, and its kernel still answers", start: (*rig).freeze, ofBroker: true, lasts: 20 * time.Second, failover: true},
	{name: "killed", help: "it gets SIGKILL", start: (*rig).kill, ofBroker: true, lasts: 15 * time.Second, failover: true},
	{name: "moved", help: "it stops, and returns on a new address", start: (*rig).moveBroker, ofBroker: true},
	{name: "blip", help: "clients cannot reach it for 8 s, and it keeps its partitions", start: (*rig).blip, ofBroker: true, lasts: 8 * time.Second},
	{name: "rolling-restart", help: "the brokers restart in turn", start: (*rig).rollBrokers},
	{name: "min-isr", help: "the broker stops, and the groups' state needs three in-sync replicas", start: (*rig).lackReplicas, ofBroker: true, lasts: 15 * time.Second},
	{name: "quota", help: "each member may fetch 200 bytes a second from a broker", start: (*rig).throttle, lasts: 30 * time.Second},
	{name: "packet-loss", help: "2 % of the packets between clients and brokers are dropped", start: (*rig).losePackets, lasts: 45 * time.Second},
	{name: "nat-idle", help: "a NAT forgets connections that are idle for 10 s", start: forgetIdle(10 * time.Second), lasts: time.Minute},
	{name: "nat-idle-45s", help: "the same after 45 s, which the keep-alive of a proxy prevents", start: forgetIdle(45 * time.Second)},
	{name: "nat-reset", help: "a NAT forgets all connections", start: (*rig).forgetAll, lasts: 10 * time.Second, failover: true},
	{name: "dns", help: "the brokers' names do not resolve", start: (*rig).hideNames, lasts: time.Minute},
	{name: "proxy-restart", help: "the sidecars get SIGTERM, one at a time, and start again", start: (*rig).restartSidecars, lasts: 2 * time.Second, failover: true, measure: againstRestartLimit},
	{name: "proxy-kill", help: "all get SIGKILL at once, and start again", start: (*rig).killSidecars, measure: againstNothing},
	{name: "replica-lost", help: "a replica of the gateway vanishes, and leaves its Service after 10 s", start: (*rig).loseReplica, failover: true, measure: againstNothing},
	{name: "deploy", help: "the members restart in turn", start: (*rig).deploy, measure: onPurpose},
	{name: "scale-to-zero", help: "all members stop for a while, as on a schedule", start: (*rig).scaleToZero, lasts: 15 * time.Second, measure: onPurpose},
	{name: "backfill", help: "1,000 records arrive at once", start: (*rig).backfill, lasts: 10 * time.Second},
	{name: "new-rules", help: "the file of rules changes", start: (*rig).changeRules, lasts: 5 * time.Second},
	{name: "pause", help: "a rule pauses the proxied groups", start: (*rig).pauseMembers, lasts: 40 * time.Second, measure: onPurpose},
	{name: "rate", help: "a rule limits their members to a quarter of the records", start: (*rig).limitRate, lasts: 40 * time.Second, measure: onPurpose},
	{name: "fit-lock", help: "a rule fits their batches to the lock", start: (*rig).fitLock, lasts: 40 * time.Second},
	{name: "upgrade", help: "the proxies restart in turn, with the program under test", start: (*rig).upgrade, measure: againstNothing},
	{name: "burst", help: "the worker rejects 30 records at once, and nobody may be paged", start: (*rig).rejectBurst, lasts: 200 * time.Second},
	{name: "spool-lost", help: "its pod is replaced while dead letters wait in the spool", start: (*rig).loseSpool,
		expectation: expectation{alert: "DeadLettersLostFromSpool", loss: true}},
	{name: "hang", help: "it hangs, and franz-go closes its idle connections", start: (*rig).hang,
		expectation: expectation{alert: "ShareConsumerHangs", mayPage: []string{"ShareWorkFails"}}},
	{name: "no-start", help: "a new sidecar refuses its settings", start: (*rig).failToStart, expectation: expectation{alert: "AckproxyDown"}},
	{name: "brokers-down", help: "all brokers get SIGKILL", start: (*rig).killAll, expectation: expectation{alert: "AckproxyCannotReachBrokers"}},
}

// filter sets a table of nftables on some hosts.
func filter(ctx context.Context, name, content string, hosts ...string) (undo, error) {
	set := func(content string) error {
		return inParallel(hosts, func(host string) error { return setTable(ctx, host, name, content) })
	}
	return func() error { return set("") }, set(content)
}

func inParallel[T any](all []T, do func(T) error) error {
	errs := make([]error, len(all))
	var running sync.WaitGroup
	for i, one := range all {
		running.Go(func() { errs[i] = do(one) })
	}
	running.Wait()
	return errors.Join(errs...)
}

var brokerHosts = []string{brokerHost(1), brokerHost(2), brokerHost(3)}

func (r *rig) silence(ctx context.Context, id int) (undo, error) {
	return filter(ctx, "silent", dropAll, brokerHost(id))
}

func (r *rig) blip(ctx context.Context, id int) (undo, error) {
	return filter(ctx, "blip", chain("input", "tcp dport 9092 drop")+chain("output", "tcp sport 9092 drop"), brokerHost(id))
}

func (r *rig) freeze(_ context.Context, id int) (undo, error) {
	pid := r.node(id).PID()
	return func() error { return syscall.Kill(pid, syscall.SIGCONT) }, syscall.Kill(pid, syscall.SIGSTOP)
}

func (r *rig) kill(_ context.Context, id int) (undo, error) {
	return r.node(id).Start, r.node(id).Kill()
}

func (r *rig) killAll(context.Context, int) (undo, error) {
	end := func() error { return inParallel(r.cluster.Nodes, (*kafka.Node).Start) }
	return end, inParallel(r.cluster.Nodes, (*kafka.Node).Kill)
}

func (r *rig) upgrade(ctx context.Context, _ int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	r.installed = r.program
	for _, p := range slices.Concat(r.sidecars, r.replicas) {
		if err := errors.Join(p.stop(), p.start(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, r.replaceWorker(ctx, nil)
}

func (r *rig) moveBroker(ctx context.Context, id int) (undo, error) {
	return r.node(id).Start, errors.Join(r.node(id).Stop(time.Minute), r.network.move(ctx, id))
}

func (r *rig) rollBrokers(ctx context.Context, _ int) (undo, error) {
	for _, n := range r.cluster.Nodes {
		if err := errors.Join(n.Stop(time.Minute), n.Start(), r.restoreRoles(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (r *rig) lackReplicas(ctx context.Context, id int) (undo, error) {
	require := func(replicas string) error {
		answers, err := r.cluster.Admin().AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "min.insync.replicas", Value: &replicas}}, "__share_group_state")
		if err != nil {
			return err
		}
		return answers[0].Err
	}
	end := func() error { return errors.Join(require("2"), r.node(id).Start()) }
	return end, errors.Join(require("3"), r.node(id).Stop(time.Minute))
}

func (r *rig) throttle(ctx context.Context, _ int) (undo, error) {
	set := func(remove bool) error {
		answers, err := r.cluster.Admin().AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id"}}, // the default for each client id
			Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 200, Remove: remove}},
		}})
		if err != nil {
			return err
		}
		return answers[0].Err
	}
	return func() error { return set(true) }, set(false)
}

// losePackets drops packets where they arrive. A sender would notice a drop on its own host.
func (r *rig) losePackets(ctx context.Context, _ int) (undo, error) {
	rules := chain("input", "tcp dport 9092 numgen random mod 50 == 0 drop", "tcp sport 9092 numgen random mod 50 == 0 drop")
	return filter(ctx, "loss", rules, append([]string{"", replicaHost(1), replicaHost(2)}, brokerHosts...)...)
}

// nat returns a table that passes only the connections that it remembers. It learns one from a packet that matches.
func nat(timeout, match string) string {
	return "set flows { type ipv4_addr . inet_service; flags dynamic, timeout; timeout " + timeout + "; }\n" +
		"chain learn { " + match + " update @flows { ip saddr . tcp sport }; }\n" +
		chain("input", "tcp dport 9092 jump learn", "tcp dport 9092 ip saddr . tcp sport @flows update @flows { ip saddr . tcp sport } accept", "tcp dport 9092 drop")
}

// forgetAll also drops the brokers' packets, as a NAT does. Otherwise an answer that is retransmitted lets its connection look alive.
func (r *rig) forgetAll(ctx context.Context, _ int) (undo, error) {
	answers := chain("output", "tcp sport 9092 ip daddr . tcp dport @flows accept", "tcp sport 9092 drop")
	return filter(ctx, "forget", nat("1h", "tcp flags syn")+answers, brokerHosts...)
}

// forgetIdle first learns the connections that are in use, and then only new ones.
func forgetIdle(after time.Duration) func(*rig, context.Context, int) (undo, error) {
	return func(_ *rig, ctx context.Context, _ int) (undo, error) {
		end, err := filter(ctx, "idle", nat(after.String(), ""), brokerHosts...)
		if err := errors.Join(err, kafka.Sleep(ctx, after)); err != nil {
			return end, err
		}
		return end, inParallel(brokerHosts, func(host string) error {
			return nft(ctx, host, "insert rule ip idle learn tcp flags & syn == 0 return")
		})
	}
}

func (r *rig) hideNames(context.Context, int) (undo, error) {
	return func() error { return r.network.publishNames(true) }, r.network.publishNames(false)
}

// restartSidecars takes one at a time. Pods have processors of their own, but these share two cores with brokers and
// members, so simultaneous starts would wait for each other.
func (r *rig) restartSidecars(ctx context.Context, _ int) (undo, error) {
	for _, p := range r.sidecars {
		if err := errors.Join(p.stop(), p.start(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (r *rig) killSidecars(ctx context.Context, _ int) (undo, error) {
	return nil, inParallel(r.sidecars, func(p *proxy) error { return errors.Join(p.process.Kill(), p.start(ctx)) })
}

var errOnlyBrokers = errors.New("only the brokers run (set -members 1)")

// loseReplica lets the replica return with its disk, as the pod of a StatefulSet does.
func (r *rig) loseReplica(ctx context.Context, _ int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	p := r.replicas[1]
	reconnect, err := filter(ctx, "silent", dropAll, p.namespace)
	end := func() error { return errors.Join(reconnect(), p.start(ctx), balance(ctx, 1, 2)) }
	return end, errors.Join(err, p.process.Kill(), kafka.Sleep(ctx, 10*time.Second), balance(ctx, 1, 1))
}

func (r *rig) deploy(ctx context.Context, _ int) (undo, error) {
	for _, m := range r.all {
		if err := errors.Join(m.stop(), m.start(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (r *rig) scaleToZero(ctx context.Context, _ int) (undo, error) {
	end := func() error { return inParallel(r.all, func(m *member) error { return m.start(ctx) }) }
	return end, inParallel(r.all, (*member).stop)
}

func (r *rig) backfill(context.Context, int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	for n := range 1000 {
		r.producer.send(n)
	}
	return nil, nil
}
