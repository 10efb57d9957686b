// Package reactions finds out how share consumers react to each error that a broker can answer. It uses a real broker,
// real clients, and the faults of ackproxy.
package reactions

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/inprocess"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

const (
	partitions = 2
	look       = 2 * time.Second  // after a fault: time for the client's first reaction
	patience   = 45 * time.Second // after a fault: limit for the next accepted acknowledgement; after that, the client counts as stuck
)

// Reaction is a client's reaction to a fault.
type Reaction struct {
	Told      string        // error that the application got; "": none
	Again     bool          // the client sent the acknowledgements again by itself
	Reset     bool          // the client opened a new share session
	Recovered time.Duration // time until the broker accepted an acknowledgement again
	Stuck     bool          // no acknowledgement was accepted within patience
	Ended     bool          // the client's process ended
	Missed    bool          // no request matched, so there was no fault
}

// To describes the reaction to an error in a few words, without its duration.
func (r Reaction) To(name string) string {
	if r.Missed {
		return "never sends such a request"
	}
	var all []string
	switch {
	case r.Told != "" && same(r.Told, name):
		all = append(all, "reports it")
	case r.Told != "":
		all = append(all, "reports "+r.Told)
	}
	if r.Again {
		all = append(all, "sends it again")
	}
	if r.Reset {
		all = append(all, "opens a new session")
	}
	switch {
	case r.Ended:
		all = append(all, "**poll fails**, which ends an application that does not expect it")
	case r.Stuck:
		all = append(all, fmt.Sprintf("**is stuck for %s**", patience))
	case all == nil:
		all = append(all, "goes on")
	}
	return strings.Join(all, ", ")
}

// same reports whether a client's name for an error matches Kafka's: InvalidRecordStateException is
// INVALID_RECORD_STATE.
func same(told, name string) bool {
	plain := func(s string) string {
		return strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(s, "Exception"), "_", ""))
	}
	if name == "NOT_LEADER_OR_FOLLOWER" && told == "NOT_LEADER_FOR_PARTITION" { // the name before Kafka 2.6
		return true
	}
	return strings.HasPrefix(plain(name), plain(told))
}

// Table has the reaction of each client to each error.
type Table map[chaos.Code]map[client.Kind]Reaction

// lane tests one client with the errors of one API, one after the other.
type lane struct {
	cluster *kafka.Cluster
	kind    client.Kind
	api     chaos.API
	name    string // name of the topic and of the group
	dir     string
	chain   *policy.Chain
	watch   *watch
	proxy   *inprocess.Proxy
	client  *client.Client
	starts  int
}

// Run tests all clients with all errors.
func Run(ctx context.Context, c *kafka.Cluster, dir string) (Table, error) {
	table, mu := Table{}, sync.Mutex{}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var work sync.WaitGroup
	for _, kind := range client.Kinds {
		for _, api := range []chaos.API{chaos.ShareFetch, chaos.ShareAcknowledge, chaos.ShareGroupHeartbeat} {
			l := &lane{cluster: c, kind: kind, api: api, name: fmt.Sprintf("%s-%s", kind, api)}
			l.dir = filepath.Join(dir, l.name)
			work.Go(func() {
				if err := l.run(ctx, func(code chaos.Code, r Reaction) {
					mu.Lock()
					defer mu.Unlock()
					if table[code] == nil {
						table[code] = map[client.Kind]Reaction{}
					}
					table[code][kind] = r
					fmt.Fprintf(os.Stderr, "%s, %s %s %s: %s\n", kind, code.API, code.Phase, code.Name, r.To(code.Name))
				}); err != nil {
					cancel(fmt.Errorf("%s: %w", l.name, err))
				}
			})
		}
	}
	work.Wait()
	return table, context.Cause(ctx)
}

func (l *lane) run(ctx context.Context, tell func(chaos.Code, Reaction)) (err error) {
	if err := errors.Join(os.MkdirAll(l.dir, 0o755), l.prepare(ctx)); err != nil {
		return err
	}
	producing, stop := context.WithCancel(ctx)
	var producer sync.WaitGroup
	producer.Go(func() {
		for producing.Err() == nil {
			_ = l.cluster.Produce(producing, l.name, partitions, 5) // without records there is no fault, and the result says so
			_ = kafka.Sleep(producing, 200*time.Millisecond)
		}
	})
	defer func() {
		stop()
		producer.Wait()
		if l.client != nil && l.client.Running() {
			_ = l.client.Kill()
		}
		_ = l.proxy.Stop() // fails if the client has left connections open
	}()
	for _, code := range chaos.Codes() {
		if code.API != l.api {
			continue
		}
		r, err := l.try(ctx, code)
		if err != nil {
			return err
		}
		tell(code, r)
	}
	return nil
}

func (l *lane) prepare(ctx context.Context) (err error) {
	if _, err := l.cluster.CreateTopic(ctx, l.name, partitions); err != nil {
		return err
	}
	if err := l.cluster.ShareGroup(ctx, l.name, map[string]string{"share.record.lock.duration.ms": "5000", "share.heartbeat.interval.ms": "1000"}); err != nil {
		return err
	}
	if l.chain, err = policy.NewChain(); err != nil {
		return err
	}
	l.watch = &watch{}
	l.proxy, err = inprocess.Start(strings.Split(l.cluster.Bootstrap(), ","), l.dir, l.chain, l.watch)
	return err
}

// try injects an error once and observes the client's reaction.
func (l *lane) try(ctx context.Context, code chaos.Code) (r Reaction, err error) {
	if l.client == nil || !l.client.Running() {
		if err := l.start(ctx); err != nil {
			return r, err
		}
	}
	if !l.watch.settles(ctx, time.Now(), patience) { // the client must work before the fault
		return r, fmt.Errorf("the client does not consume before %s", code.Name)
	}
	told := len(l.client.Events())
	p := chaos.New(scenario(code), chaos.Options{})
	l.watch.expect(code)
	leave, err := l.chain.Invite(policy.Member{Policy: p})
	if err != nil {
		return r, err
	}
	defer leave()
	struck := l.watch.struck(ctx, patience)
	if struck.IsZero() {
		return Reaction{Missed: true}, ctx.Err()
	}
	_ = kafka.Sleep(ctx, look)
	r.Stuck = !l.watch.settles(ctx, struck, patience)
	r.Recovered, r.Again, r.Reset = l.watch.after()
	r.Ended = !l.client.Running()
	for _, e := range l.client.Events()[told:] {
		if e.Error != nil && (e.Event == "result" || e.Event == "commit" || e.Event == "error") {
			r.Told = short(*e.Error)
			break
		}
	}
	return r, ctx.Err()
}

// start starts the client. ShareFetch carries its acknowledgements, unless it commits.
func (l *lane) start(ctx context.Context) (err error) {
	l.starts++
	mode := client.Explicit
	if l.api == chaos.ShareAcknowledge {
		mode = client.ExplicitSync
	}
	l.client, err = client.Start(ctx, client.Spec{Kind: l.kind, Bootstrap: l.proxy.Bootstrap, Topic: l.name, Group: l.name, ID: l.name, Mode: mode, Rejects: 1, MaxPoll: 20,
		Log: filepath.Join(l.dir, fmt.Sprintf("client-%d.log", l.starts))})
	return err
}

// scenario returns a scenario that injects an error once.
func scenario(c chaos.Code) *chaos.Scenario {
	do, match := "error", ", acknowledgements: some"
	if c.Whole {
		do = "top_level_error"
	}
	if c.API == chaos.ShareGroupHeartbeat {
		match = ""
	}
	s, m := chaos.ParseWithPlaces(fmt.Appendf(nil, "{rules: [{name: one, match: {api: %s%s, delivery_count: any}, when: {once: true}, phase: %s, do: {%s: %s}}]}", c.API, match, c.Phase, do, c.Name))
	if err := m.Err(); err != nil {
		panic(err) // cannot happen: every code is valid
	}
	return s
}

// short returns the name of an error, without its package and details.
func short(text string) string {
	if _, code, ok := strings.Cut(text, "{code="); ok { // confluent-kafka
		code, _, _ = strings.Cut(code, ",")
		return code
	}
	text, _, _ = strings.Cut(text, ":")
	if i := strings.LastIndexByte(text, '.'); i >= 0 && !strings.Contains(text, " ") {
		text = text[i+1:]
	}
	return text
}
