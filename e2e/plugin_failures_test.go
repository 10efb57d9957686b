//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/plugin"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	outageRecords = 20
	outageLength  = 15 * time.Second
)

// outageRig is a proxy with one policy, and a topic with outageRecords. A faulty plugin fails while the rig's file exists.
type outageRig struct {
	rulesRig
	faulty string // the setting plugin
}

// The cases mostly wait, so all run at once.
func TestPluginFailures(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	faulty := plugin.Faulty(t)
	cases := map[string]func(*outageRig){
		"first-start": (*outageRig).firstStart,
		"restart":     (*outageRig).restartWhileLoading,
		"other-group": (*outageRig).otherGroup,
		"behind-hang": (*outageRig).behindHang,
		"dlq-close":   (*outageRig).deadLettersClose,
		"dlq-killed":  func(r *outageRig) { r.deadLettersKilled(client.Explicit) },
		"dlq-repeat":  func(r *outageRig) { r.deadLettersKilled(client.ExplicitSync) },
		"delay":       (*outageRig).memberDiesInDelay,
	}
	for _, failure := range []string{"crash", "hang", "slow", "error", "start"} {
		for _, mode := range []string{"forward", "respond", "close"} {
			cases[failure+"-"+mode] = func(r *outageRig) { r.outage(failure, mode) }
		}
	}
	var all sync.WaitGroup
	for name, run := range cases {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				r := &outageRig{rulesRig{T: t, cluster: c, topic: "outage-" + name, file: filepath.Join(dir(t), "outage")},
					fmt.Sprintf("{path: %q, sha256: %q}", faulty.Path, faulty.SHA256)}
				run(r)
			})
		})
	}
	all.Wait()
}

// startsOutage lets one case at a time create its topic and start its proxy, which has a time limit.
var startsOutage sync.Mutex

func (r *outageRig) start(policy string) (topic [16]byte) {
	startsOutage.Lock()
	defer startsOutage.Unlock()
	topic, err := r.cluster.CreateTopic(r.Context(), r.topic, 1)
	noError(r, err)
	r.produce(outageRecords)
	config := r.file + ".yaml"
	program, err := gateway.PlainProgram()
	noError(r, err, os.WriteFile(config, []byte("policies: ["+policy+"]"), 0o600))
	r.proxy = proxy(r.T, r.cluster, gateway.Options{Program: program, Args: []string{"-c", config}})
	return topic
}

func (r *outageRig) startFaulty(failure, mode string) [16]byte {
	return r.start(fmt.Sprintf("{name: p, plugin: %s, on_failure: %s, timeout: 2s, config: {failure: %s, outage: %q}}", r.faulty, mode, failure, r.file))
}

func (r *outageRig) begin() { noError(r, os.WriteFile(r.file, nil, 0o600)) }

func (r *outageRig) end() { noError(r, os.Remove(r.file)) }

// member starts a consumer that rejects so many of a hundred records, and accepts the others.
func (r *outageRig) member(kind client.Kind, name string, failures int) *client.Client {
	g := group(r.T, r.cluster, name, map[string]string{"share.record.lock.duration.ms": "15000"})
	return start(r.T, client.Spec{Kind: kind, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: g, Mode: client.Explicit,
		Work: time.Millisecond, MaxPoll: 10, Failures: failures})
}

func (r *outageRig) awaitAck(m *client.Client) {
	testkit.Within(r, 3*time.Minute, "an acknowledgement", func() bool {
		return slices.ContainsFunc(m.Events(), func(e client.Event) bool { return e.Event == "ack" })
	})
}

const (
	noneMade   = `policy_decisions_total{policy="p",result="made"} 0`
	noneFailed = `policy_decisions_total{policy="p",result="failed"} 0`
)

// awaitDecision writes records until the plugin has decided about one, and returns their number.
func (r *outageRig) awaitDecision() (records int) {
	for tick := time.Tick(time.Second); r.hasMetric(noneMade); <-tick {
		if records == 120 {
			r.Fatal("the plugin does not decide again")
		}
		r.produce(1)
		records++
	}
	return records
}

// checkLedgers fails if a record was given up: the broker is done with it, but no acknowledgement has settled it.
func (r *outageRig) checkLedgers(records int, members ...*client.Client) {
	for _, m := range members {
		r.awaitSettled(m.Group)
		noError(r, m.Stop())
	}
	noError(r, r.proxy.Stop())
	for _, m := range members {
		offsets, highest := map[int64]bool{}, 0
		for _, e := range m.Events() {
			if e.Event == "ack" {
				offsets[e.Offset] = true
				highest = max(highest, e.DeliveryCount)
			}
		}
		var report findings.Report
		noError(r, json.Unmarshal(r.read("report", "-o", "json", "--group", m.Group), &report))
		givenUp := records - int(report.Topics[0].Accepted+report.Topics[0].Rejected)
		r.Logf("%s: %d of %d records given up, at most %d deliveries", m.Kind, givenUp, records, highest)
		if givenUp > 0 || len(offsets) != records {
			r.Errorf("the member has seen %d records: %+v", len(offsets), report.Topics[0])
		}
	}
}

func (r *outageRig) outage(failure, mode string) {
	r.startFaulty(failure, mode)
	r.begin()
	kinds := []client.Kind{client.Kgo}
	if failure == "error" && mode == "close" {
		kinds = client.Kinds
	}
	var members []*client.Client
	for _, kind := range kinds {
		members = append(members, r.member(kind, string(kind), 0))
	}
	for _, m := range members {
		r.awaitAck(m)
	}
	testkit.Eventually(r, "a failure", func() bool { return !r.hasMetric(noneFailed) })
	time.Sleep(outageLength)
	if mode == "forward" {
		r.awaitSettled(members[0].Group)
	} else if r.logs(`"forwarded":"same"`) {
		r.Error("an acknowledgement has passed without a decision")
	}
	if failure == "start" && mode == "respond" {
		r.checkPauseIsStated(members[0].Group)
	}
	r.end()
	r.checkLedgers(outageRecords+r.awaitDecision(), members...)
	if mode != "forward" && !(r.logs(`"kind":"limited","reason":"policy_`) && r.logs(`"kind":"limit_ended","reason":"policy_`)) {
		r.Error("the audit log lacks the start or the end of the pause")
	}
	if failure == "hang" && !strings.Contains(r.proxy.Logs(1000), "so ackproxy restarts it") {
		r.Error("the log does not tell of the hang")
	}
}

func (r *outageRig) firstStart() {
	r.begin()
	r.startFaulty("start", "forward")
	m := r.member(client.Kgo, "g", 0)
	r.awaitSettled(m.Group)
	r.end()
	r.checkLedgers(outageRecords+r.awaitDecision(), m)
}

// A member fetches while the plugin loads, and yet no decision fails.
func (r *outageRig) restartWhileLoading() {
	r.start(fmt.Sprintf("{name: p, plugin: %s, on_failure: close, timeout: 1m, config: {failure: load, outage: %q}}", r.faulty, r.file))
	noError(r, r.proxy.Stop())
	r.begin()
	ready := make(chan error, 1)
	restarted := *r.proxy // Restart writes what Bootstrap reads
	go func() { ready <- restarted.Restart(r.Context()) }()
	testkit.Eventually(r, "the listener", func() bool {
		conn, err := attack.Dial(r.proxy.Bootstrap(), "")
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	m := r.member(client.Kgo, "g", 0)
	time.Sleep(8 * time.Second) // of loading, in which the member joins and fetches
	r.end()
	noError(r, <-ready)
	*r.proxy = restarted
	r.awaitSettled(m.Group)
	if !r.hasMetric(noneFailed) {
		r.Error("a decision has failed")
	}
	r.checkLedgers(outageRecords, m)
}

func (r *outageRig) otherGroup() {
	topic := r.startFaulty("error", "respond")
	r.begin()
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(r, err)
	defer conn.Close()
	stranger := attack.Member{Group: "claimed", ID: "AAAAAAAAAAAAAAAAAAAAAg", Epoch: 1}
	_, err = conn.Ask(stranger.Acknowledge(attack.Ack{Topic: topic, Types: []int8{policy.Accept}}))
	noError(r, err)
	if !r.hasMetric(`policy_failures_total{done="respond",policy="p"} 1`) || !r.hasMetric("paused_groups 0") {
		r.Error("a claim must fail, and pause no group")
	}
	r.member(client.Kgo, "failing", 0)
	testkit.Within(r, 3*time.Minute, "the pause", func() bool { return r.hasMetric("paused_groups 1") })
	r.awaitSettled(r.member(client.Kgo, "healthy", 0).Group)
	noError(r, r.proxy.Kill()) // a drain would wait for the withheld records
}

// The requests of one group keep blocking the plugin, and those of another wait behind them.
func (r *outageRig) behindHang() {
	r.startFaulty("hang", "close")
	r.begin()
	failing := r.member(client.Kgo, "failing", 0)
	r.awaitAck(failing)
	healthy := r.member(client.Kgo, "healthy", 0)
	r.awaitSettled(healthy.Group)
	r.end()
	r.checkLedgers(outageRecords, healthy, failing)
}

func (r *outageRig) deadLettersClose() {
	r.start("{name: p, builtin: dlq, config: {on_failure: [close], budget: 1s, create: false}}")
	m := r.member(client.Kgo, "g", 60)
	r.awaitAck(m)
	time.Sleep(outageLength)
	_, err := r.cluster.CreateTopic(r.Context(), "dlq."+r.topic, 1)
	noError(r, err)
	r.checkLedgers(outageRecords, m)
	if !strings.Contains(r.proxy.Logs(1000), "pauses the deliveries") {
		r.Error("the group was not paused")
	}
}

// The plugin's process is down, so all groups are paused.
func (r *outageRig) checkPauseIsStated(group string) {
	testkit.Eventually(r, "the pause in the log and in the metric", func() bool {
		return r.logs(fmt.Sprintf(`"limit":{"group":%q,"policy":"p","pause":true`, group)) && r.logs(`"reason":"policy_down"`) &&
			r.hasMetric("paused_groups 1")
	})
	if report := string(r.read("report", "--group", group)); strings.Contains(report, "not fetching") || !strings.Contains(strings.ToLower(report), "paused") {
		r.Errorf("the report must name the pause, and not blame the member:\n%s", report)
	}
}

// The stock plugin is killed while it decides about the only Reject, and is back at once. Java repeats the Reject after a
// commit. Otherwise no Reject follows that could show that the policy works.
func (r *outageRig) deadLettersKilled(mode string) {
	const records = 3000
	_, err := r.cluster.CreateTopic(r.Context(), "dlq."+r.topic, 1)
	noError(r, err)
	r.start("{name: p, plugin: {stock: dlq}, timeout: 1m}")
	g := group(r.T, r.cluster, "g", map[string]string{"share.record.lock.duration.ms": "15000"})
	m := start(r.T, client.Spec{Kind: client.Java, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: g, Mode: mode,
		Work: time.Millisecond, Outage: r.file})
	r.awaitSettled(g)
	plugins := descendants(r.proxy.PID())
	if len(plugins) == 0 {
		r.Fatal("the proxy has no plugin process")
	}
	signal := func(s syscall.Signal) {
		for _, pid := range plugins {
			_ = syscall.Kill(pid, s) // one may have ended with another
		}
	}
	r.begin()
	signal(syscall.SIGSTOP)
	stopped := time.Now()
	r.produce(1)
	r.awaitAcks(stopped, m)
	r.end()
	time.Sleep(time.Second) // the Reject reaches the plugin; a later one would fail in the same way while the plugin starts
	signal(syscall.SIGKILL)
	r.produce(records - outageRecords - 1)
	r.awaitSettled(g)
	r.checkLedgers(records, m)
	if !strings.Contains(r.proxy.Logs(1000), "pauses the deliveries") {
		r.Error("no decision has failed, so this test shows nothing")
	}
	polls := slices.DeleteFunc(slices.Clone(m.Events()), func(e client.Event) bool { return e.Event != "poll" })
	if len(polls) > records*2/3 { // even the quickest machine takes fewer single records in the trial of 3 s
		r.Errorf("the member has needed %d polls for %d records, want whole batches again after a few seconds", len(polls), records)
	}
}

// A member releases a record in the delivery before the last, and dies while a plugin delays that fetch.
func (r *outageRig) memberDiesInDelay() {
	topic := r.startFaulty("delay", "forward")
	r.begin()
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(r, err)
	defer conn.Close()
	m := attack.Member{Group: group(r.T, r.cluster, "g", map[string]string{"share.delivery.count.limit": "2"}), ID: "AAAAAAAAAAAAAAAAAAAAAg"}
	noError(r, conn.Join(m, r.topic))
	_, err = conn.Acquire(&m, topic, outageRecords)
	noError(r, err)
	fetch := m.Fetch(100, attack.Ack{Topic: topic, Last: outageRecords - 1, Types: []int8{policy.Release}})
	fetch.(*kmsg.ShareFetchRequest).MaxWaitMillis = 1000
	noError(r, conn.Send(fetch), conn.Close())
	testkit.Eventually(r, "the Release", func() bool { return r.logs(`"type":"release"`) })
	r.end()
	r.checkLedgers(outageRecords, r.member(client.Kgo, "g", 0))
}
