package truth

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// silence is how long a member stays frozen after its locks have expired. The proxy notices in this time.
const silence = 3 * time.Second

// stopping is how long a broker may take to stop.
const stopping = 30 * time.Second

// disturb restarts a broker or the proxy and disturbs a member at the same time. It returns when all are running again.
func (r *run) disturb(ctx context.Context, round int) (what string, err error) {
	m, leads := r.members[r.rng.IntN(len(r.members))], int32(r.rng.IntN(partitions))
	time.Sleep(time.Duration(r.rng.Int64N(int64(time.Second)))) // a random moment
	befalls := [...]struct {
		what string
		do   func() error
	}{
		{"killed", m.now.Kill},
		{"frozen", func() error { return m.now.Freeze(ctx, r.plan.lock+silence) }},
		{"stopped", m.leave},
	}[round%3]
	done := make(chan error)
	go func() { done <- befalls.do() }()
	if round%2 == 0 {
		what, err = r.restartBroker(ctx, leads, round%4 == 0)
	} else {
		what, err = r.restartProxy(ctx, round%4 == 1)
	}
	what = fmt.Sprintf("%s, %s %s", what, m.now.ID, befalls.what)
	if err = errors.Join(err, <-done); err == nil && !m.now.Running() {
		err = r.begin(ctx, m)
	}
	return what, err
}

// restartBroker restarts the leader of a partition.
func (r *run) restartBroker(ctx context.Context, partition int32, kill bool) (what string, err error) {
	id, err := r.Cluster.Leader(ctx, r.Name, partition)
	if err != nil {
		return "the leader is not known", err
	}
	n := r.Cluster.Nodes[id-1]
	if kill {
		return fmt.Sprintf("broker %d killed", id), n.Restart(ctx)
	}
	return fmt.Sprintf("broker %d stopped", id), errors.Join(n.Stop(stopping), n.Restart(ctx))
}

func (r *run) restartProxy(ctx context.Context, kill bool) (what string, err error) {
	proxy := choose(r.rng, r.proxies...)
	if kill {
		if r.membersOf(proxy) >= r.plan.limit { // each leaves at most one fetch at a broker
			r.kills = append(r.kills, time.Now())
		}
		return "proxy killed", errors.Join(proxy.Kill(), proxy.Restart(ctx))
	}
	return "proxy stopped", errors.Join(proxy.Stop(), proxy.Restart(ctx))
}
