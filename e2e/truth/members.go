package truth

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// each is the number of members of each client library.
const each = 3

// poison: records whose offset is a multiple of this are always released, until the broker drops them.
const poison = 97

// member is a place in the group. When its client has gone, a new client takes the place.
type member struct {
	kind   client.Kind
	number int
	now    *client.Client
	were   []*client.Client // all clients that had the place, including the current one
}

// join starts all members.
func (r *run) join(ctx context.Context) error {
	for _, kind := range client.Kinds {
		for n := range each {
			m := &member{kind: kind, number: n}
			r.members = append(r.members, m)
			if err := r.begin(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *run) proxyOf(m *member) *gateway.Gateway { return r.proxies[m.number%len(r.proxies)] }

func (r *run) membersOf(proxy *gateway.Gateway) (n int) {
	for _, m := range r.members {
		if r.proxyOf(m) == proxy {
			n++
		}
	}
	return n
}

// begin starts a client in a place.
func (r *run) begin(ctx context.Context, m *member) (err error) {
	mode := client.Explicit
	if m.number == 1 {
		mode = client.ExplicitSync
	}
	id := fmt.Sprintf("%s-%d.%d", m.kind, m.number, len(m.were))
	m.now, err = client.Start(ctx, client.Spec{Kind: m.kind, Bootstrap: r.proxyOf(m).Bootstrap(), Topic: r.Name, Group: r.Name, ID: id, Mode: mode,
		Seed: r.rng.IntN(100), Poison: poison, MaxPoll: 10 + r.rng.IntN(90), Renew: true, RecordLimit: m.number == 2, Log: filepath.Join(r.Dir, id+".log")})
	if err == nil {
		m.were = append(m.were, m.now)
	}
	return err
}

// leave closes the client's consumer. If that fails because of an earlier fault, it kills the client.
func (m *member) leave() error {
	if m.now.Stop() == nil {
		return nil
	}
	return m.now.Kill()
}

// leave stops all members, one after another. It kills one of each library.
func (r *run) leave() error {
	var errs []error
	for _, m := range r.members {
		switch {
		case m.now == nil:
		case m.number == 0:
			errs = append(errs, m.now.Kill())
		default:
			errs = append(errs, m.leave())
		}
	}
	return errors.Join(errs...)
}
