//go:build linux

// Package dlqdefaults measures what the defaults of the policy dlq cost a healthy group.
package dlqdefaults

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const (
	partitions    = 3
	retryPercent  = 30
	backlog       = 3000
	pauseDuration = 70 * time.Second // longer than the wait for a higher delivery count
)

// lane is a group with a Java and a librdkafka member, each behind a sidecar of its own.
type lane struct {
	name, program    string
	proxies          []*gateway.Gateway
	members, stopped []*client.Client
	rulesFile        string

	produced      atomic.Int64
	pausedSeconds atomic.Int64
	cpu           time.Duration
}

type run struct {
	*testing.B
	cluster *kafka.Cluster
	lanes   []*lane
}

func (r *run) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// BenchmarkHealthyGroups takes groups that release 30 % of their deliveries through a backlog, a pause, and rolling
// restarts. The user reader may read the delivery limit, and the user blind may not.
func BenchmarkHealthyGroups(b *testing.B) {
	r := &run{B: b}
	current, err := gateway.PlainProgram()
	r.must(err)
	r.cluster, err = kafka.Boot(b.Context(),
		kafka.Options{Version: kafka.Versions[0], Nodes: 3, Users: "app,reader,blind", Patience: 20 * time.Second})
	r.must(err)
	defer r.cluster.Close()
	r.grantPermissions()

	for _, user := range []string{"reader", "blind"} {
		r.startLane("new-"+user, current, user)
		if old := os.Getenv("E2E_OLD_ACKPROXY"); old != "" {
			r.startLane("old-"+user, old, user)
		}
	}

	ctx, stop := context.WithCancel(b.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() { r.produceAndWatch(ctx) })

	r.playSteps()
	stop()
	background.Wait()

	for _, l := range r.lanes {
		r.must(testkit.Until(b.Context(), "the backlog is gone", func(ctx context.Context) bool {
			lag, err := r.cluster.ShareLag(ctx, l.name, l.name, partitions)
			return err == nil && lag == 0
		}))
	}
	for _, l := range r.lanes {
		for i := range l.members {
			r.stopMember(l, i)
			r.stopProxy(l, i)
		}
		r.report(l)
	}
}

func (r *run) grantPermissions() {
	acls := func(users ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow(users...).AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	r.must(r.cluster.Allow(r.Context(),
		acls("User:app").Topics("*").Groups("*").Operations(kadm.OpRead),
		acls("User:reader", "User:blind").Topics("*").Operations(kadm.OpRead, kadm.OpWrite, kadm.OpCreate),
		acls("User:reader").Groups("*").Clusters().Operations(kadm.OpDescribeConfigs)))
}

func (r *run) startLane(name, program, user string) {
	ctx := r.Context()
	dir := r.TempDir()
	l := &lane{name: name, program: program, rulesFile: filepath.Join(dir, "rules.yaml")}
	r.lanes = append(r.lanes, l)

	for _, topic := range []string{name, "dlq." + name} {
		_, err := r.cluster.CreateTopic(ctx, topic, partitions)
		r.must(err)
	}
	r.must(r.cluster.ShareGroup(ctx, name, map[string]string{"share.record.lock.duration.ms": "15000"}))

	password := filepath.Join(dir, "password")
	config := filepath.Join(dir, "ackproxy.yaml")
	r.must(os.WriteFile(password, []byte(kafka.Password(user)), 0o600))
	r.must(os.WriteFile(l.rulesFile, []byte("rules: []"), 0o600))
	r.must(os.WriteFile(config, fmt.Appendf(nil, "rules: %s\npolicies: [{name: dlq, builtin: dlq, config: "+
		"{cluster: {sasl: {mechanism: PLAIN, username: %s, password_file: %s}}}}]", l.rulesFile, user, password), 0o600))

	l.members = make([]*client.Client, 2)
	for i := range l.members {
		proxy, err := gateway.Start(ctx, gateway.Options{
			Upstream: r.cluster.Bootstrap(), Brokers: 3, Dir: r.TempDir(), Program: program, Args: []string{"-c", config},
		})
		r.must(err)
		l.proxies = append(l.proxies, proxy)
		r.startMember(l, i)
	}
}

func (r *run) startMember(l *lane, i int) {
	kind := []client.Kind{client.Java, client.Python}[i]
	member, err := client.Start(r.Context(), client.Spec{
		Kind: kind, Bootstrap: l.proxies[i].Bootstrap(), Topic: l.name, Group: l.name, ID: string(kind),
		Mode: client.Explicit, Retries: retryPercent, Work: time.Millisecond, Defaults: true, PollErrors: true,
		Log:      filepath.Join(r.TempDir(), "member.log"),
		Security: client.Security{Mechanism: "PLAIN", User: "app", Password: kafka.Password("app")},
	})
	r.must(err)
	l.members[i] = member
}

func (r *run) stopMember(l *lane, i int) {
	if err := l.members[i].Stop(); err != nil {
		r.Logf("%s: %v", l.name, err)
	}
	l.stopped = append(l.stopped, l.members[i])
}

func (r *run) stopProxy(l *lane, i int) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", l.proxies[i].PID()))
	r.must(err)
	for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')'):]))[12:14] { // user and system
		ticks, _ := strconv.Atoi(field)
		l.cpu += time.Duration(ticks) * 10 * time.Millisecond
	}
	r.must(l.proxies[i].Stop())
}

func (r *run) produce(l *lane, records int) {
	for range records {
		record := &kgo.Record{Topic: l.name, Value: []byte("job"), Partition: int32(l.produced.Add(1) % partitions)}
		r.cluster.Client().Produce(r.Context(), record, nil)
	}
}

// produceAndWatch gives each group 20 records per second, and counts the seconds in which a policy pauses it.
func (r *run) produceAndWatch(ctx context.Context) {
	for kafka.Sleep(ctx, time.Second) == nil {
		for _, l := range r.lanes {
			r.produce(l, 20)
			for _, proxy := range l.proxies {
				sums, _ := gateway.Sums(ctx, proxy.Admin) // the proxy may be restarting
				l.pausedSeconds.Add(int64(sums["ackproxy_paused_groups"]))
			}
		}
	}
	_ = r.cluster.Client().Flush(r.Context())
}

func (r *run) playSteps() {
	step := func(name string, wait time.Duration, each func(*lane)) {
		fmt.Println(time.Now().Format(time.TimeOnly), name)
		for _, l := range r.lanes {
			each(l)
		}
		r.must(kafka.Sleep(r.Context(), wait))
	}

	step("retries", 30*time.Second, func(*lane) {})
	step("backlog", 20*time.Second, func(l *lane) { r.produce(l, backlog) })
	step("pause", pauseDuration, func(l *lane) {
		rule := fmt.Sprintf("rules: [{name: p, match: {group: %s, type: fetch}, do: {pause: true}}]", l.name)
		r.must(os.WriteFile(l.rulesFile, []byte(rule), 0o600))
	})
	step("resume", 20*time.Second, func(l *lane) { r.must(os.WriteFile(l.rulesFile, []byte("rules: []"), 0o600)) })

	for i := range 2 {
		step("restart of a consumer", 10*time.Second, func(l *lane) {
			r.stopMember(l, i)
			r.startMember(l, i)
		})
	}
	for i := range 2 {
		step("restart of a proxy", 10*time.Second, func(l *lane) {
			r.stopProxy(l, i)
			r.must(l.proxies[i].Restart(r.Context()))
		})
	}
	for _, node := range r.cluster.Nodes {
		r.must(node.Stop(30 * time.Second))
		r.must(node.Restart(r.Context()))
		step("restart of a broker", 20*time.Second, func(*lane) {})
	}
	step("retries", pauseDuration, func(*lane) {})
}

// report compares the dead letters with what the members have finished.
func (r *run) report(l *lane) {
	finished := map[client.Record]bool{}
	for _, member := range l.stopped {
		for _, e := range member.Events() {
			if e.Event == "ack" && e.Type == "accept" {
				finished[client.Record{Partition: e.Partition, Offset: e.Offset}] = true
			}
		}
	}

	out, err := exec.Command(l.program, "dlq", "inspect", "--letters", "-o", "json",
		"--bootstrap", r.cluster.InternalBootstrap(), "--topic", "dlq."+l.name).Output()
	r.must(err)

	lettered := map[client.Record]bool{}
	var needless, uncertain, repeated int
	for line := range bytes.Lines(out) {
		var letter redrive.Letter
		r.must(json.Unmarshal(line, &letter))
		record := client.Record{Partition: letter.SourcePartition, Offset: letter.SourceOffset}
		lettered[record] = true
		if letter.Uncertain {
			uncertain++
		}
		if finished[record] {
			needless++
		}
		if finished[record] && !letter.Uncertain && !letter.Accepted {
			repeated++
			fmt.Printf("%s: a redrive would repeat %s", l.name, line)
		}
	}

	ends, err := r.cluster.Admin().ListEndOffsets(r.Context(), l.name)
	r.must(err)
	var records, lost int64
	ends.Each(func(end kadm.ListedOffset) {
		records += end.Offset
		for offset := range end.Offset {
			if record := (client.Record{Partition: end.Partition, Offset: offset}); !finished[record] && !lettered[record] {
				lost++
				fmt.Printf("%s: lost %d/%d\n", l.name, end.Partition, offset)
			}
		}
	})

	fmt.Printf("%s: %d records, %d lost, %d with a dead letter; dead letters: %d uncertain, %d needless, "+
		"%d repeated by a plain redrive; %d s paused by a policy, %s of CPU\n",
		l.name, records, lost, len(lettered), uncertain, needless, repeated, l.pausedSeconds.Load(), l.cpu)
}
