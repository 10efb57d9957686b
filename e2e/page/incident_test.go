package page

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// troubledGroups are those of an incident. The last one is the most urgent.
var troubledGroups = []string{"billing", "exports", "invoices", "labels", "mail", "refunds", "search", "shipping", "thumbnails", "payouts"}

var calmGroups = []string{healthyGroup, "archive", "avatars", "backups", "coupons", "crawler", "digests", "fraud", "geocode", "imports", "ledger", "pricing", "reviews", "sms", "webhooks"}

const (
	healthyGroup = "analytics"
	retryRule    = "  - {name: retry-refunds, match: {group: refunds, type: reject, delivery_count: 1}, do: {change: release}}\n"

	serverZone = "Asia/Kathmandu" // UTC+05:45, which the browser is unlikely to have

	accept  int8 = 1
	release int8 = 2
	reject  int8 = 3
)

// incident is a proxy with dead letters and rules, whose groups each read a topic of their own.
type incident struct {
	t         *testing.T
	proxy     *gateway.Gateway
	producer  *kgo.Client
	cluster   *kfake.Cluster
	network   testkit.Network
	rulesFile string
	rules     string
	workers   map[string]*worker // by group
	members   int
}

// worker is a member with its connection.
type worker struct {
	conn   *attack.Conn
	member attack.Member
	topic  [16]byte
}

// startIncident starts a proxy whose groups have done nothing yet.
func startIncident(t *testing.T, groups ...string) *incident {
	return startIncidentWith(t, nil, groups...)
}

// startIncidentWith is startIncident with more arguments for the proxy.
func startIncidentWith(t *testing.T, args []string, groups ...string) *incident {
	dir := t.TempDir()
	in := &incident{t: t, rulesFile: filepath.Join(dir, "rules.yaml"), workers: map[string]*worker{}}
	topics := []string{"dlq.all"}
	for _, group := range groups {
		topics = append(topics, topicOf(group))
	}
	// The members send no heartbeats, so their sessions must outlast the test.
	cluster := testkit.Broker(t, kfake.SeedTopics(1, topics...), kfake.ListenFn(in.network.Listen),
		kfake.BrokerConfigs(map[string]string{"group.share.record.lock.duration.ms": "600000", "group.share.session.timeout.ms": "600000"}))
	for _, group := range groups {
		cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	}
	in.cluster = cluster
	in.addRule(retryRule)
	config := filepath.Join(dir, "ackproxy.yaml")
	must(t, os.WriteFile(config, []byte("policies: [{name: dlq, builtin: dlq, config: {topic: dlq.all}}]"), 0o600))

	var err error
	in.proxy, err = gateway.Start(t.Context(), gateway.Options{
		Upstream: cluster.ListenAddrs()[0], Brokers: 1, Dir: dir,
		Args: append([]string{"-c", config, "--rules", in.rulesFile}, args...),
		Env:  []string{"ACKPROXY_AUDIT_INSTANCE=gateway-0", "TZ=" + serverZone},
	})
	must(t, err)
	t.Cleanup(func() { in.proxy.Kill() })
	in.producer, err = kgo.NewClient(kgo.SeedBrokers(in.proxy.Bootstrap()))
	must(t, err)
	t.Cleanup(in.producer.Close)
	return in
}

// topicOf leaves out what the name of a topic cannot have.
func topicOf(group string) string {
	return regexp.MustCompile(`\W`).ReplaceAllString(group, "") + "-jobs"
}

func (in *incident) address() string { return "http://" + in.proxy.Admin + "/" }

func (in *incident) addRule(line string) {
	in.rules += line
	must(in.t, os.WriteFile(in.rulesFile+".new", []byte("rules:\n"+in.rules), 0o600))
	must(in.t, os.Rename(in.rulesFile+".new", in.rulesFile))
}

func (in *incident) produce(group string, records int) {
	for range records {
		in.producer.Produce(in.t.Context(), &kgo.Record{Topic: topicOf(group), Value: []byte("job")}, nil)
	}
	must(in.t, in.producer.Flush(in.t.Context()))
}

func (in *incident) join(group, client string) *worker {
	conn, err := attack.Dial(in.proxy.Bootstrap(), "")
	must(in.t, err)
	in.t.Cleanup(func() { conn.Close() })
	conn.ClientID = client
	in.members++
	w := &worker{conn, attack.Member{Group: group, ID: fmt.Sprint("member-", in.members)}, in.cluster.TopicInfo(topicOf(group)).TopicID}
	must(in.t, conn.Join(w.member, topicOf(group)))
	return w
}

// workerOf returns the member of a group that stays.
func (in *incident) workerOf(group string) *worker {
	if in.workers[group] == nil {
		in.workers[group] = in.join(group, "worker")
	}
	w := in.workers[group]
	must(in.t, w.conn.SetDeadline(time.Now().Add(patience)))
	return w
}

// work gives a group new records, which it acknowledges with a type.
func (in *incident) work(group string, records int, as int8) {
	in.produce(group, records)
	in.settle(group, records, as)
}

// settle makes a group take records, one by one, and acknowledge them with a type.
func (in *incident) settle(group string, records int, as int8) {
	in.settleBy(in.workerOf(group), records, as)
}

// settleBy is settle for one member of a group.
func (in *incident) settleBy(w *worker, records int, as int8) {
	must(in.t, w.conn.SetDeadline(time.Now().Add(patience)))
	for range records {
		offset, err := w.conn.Acquire(&w.member, w.topic, 1)
		must(in.t, err)
		answer, err := w.conn.Ask(w.member.Acknowledge(attack.Ack{Topic: w.topic, First: offset, Last: offset, Types: []int8{as}}))
		must(in.t, err)
		w.member.Epoch++
		if code := attack.Code(answer, w.topic); code != 0 {
			in.t.Fatalf("group %s: the acknowledgement of offset %d got the error %d, want none", w.member.Group, offset, code)
		}
	}
}

// crash makes a member die with records, which the group then gets again.
func (in *incident) crash(group string, records int) {
	in.produce(group, records)
	w := in.join(group, "crashing")
	_, err := w.conn.Acquire(&w.member, w.topic, int32(records))
	must(in.t, err)
	must(in.t, w.conn.Close())
	in.settle(group, records, accept)
}

// pause adds a rule that pauses a group, and waits until it has met a fetch.
func (in *incident) pause(group, rule string) {
	in.addRule(fmt.Sprintf("  - {name: %s, match: {group: %s, type: fetch}, do: {pause: true}}\n", rule, group))
	in.awaitStatus(`"name":"`+rule+`"`, func() {})
	in.awaitStatus(`"rule":"`+rule+`"`, func() {
		w := in.workerOf(group)
		_, err := w.conn.Ask(w.member.Fetch(1, attack.Ack{Topic: w.topic, Last: -1}))
		must(in.t, err)
		w.member.Epoch++
	})
}

// awaitStatus repeats a step until the status of the proxy has a text.
func (in *incident) awaitStatus(text string, step func()) {
	testkit.Within(in.t, patience, text+" in the status of the proxy", func() bool {
		step()
		answer, err := http.Get(in.address() + "status")
		must(in.t, err)
		status, err := io.ReadAll(answer.Body)
		must(in.t, errors.Join(err, answer.Body.Close()))
		return strings.Contains(string(status), text)
	})
}

// awaitLogged waits until the audit log has a text, and so all that came before it.
func (in *incident) awaitLogged(text string) {
	testkit.Within(in.t, patience, text+" in the audit log", func() bool {
		log, err := os.ReadFile(in.proxy.Audit)
		must(in.t, err)
		return strings.Contains(string(log), text)
	})
}

// troubleAll gives the group at index i of troubledGroups i+1 repeated records and i+1 Rejects.
func (in *incident) troubleAll() {
	in.work(healthyGroup, 5, accept)
	for i, group := range troubledGroups {
		in.work(group, 20, accept)
		in.work(group, i+1, reject)
		in.crash(group, i+1)
	}
}
