package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/restart"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// namesCluster returns brokers with SASL on which Alice may read the topics and groups of the test.
func namesCluster(t *testing.T) *kafka.Cluster {
	if gateway.Direct() {
		t.Skip("only ackproxy looks up names")
	}
	c := sharedCluster(t, restart.Brokers)
	noError(t, c.Allow(t.Context(), kadm.NewACLs().Allow("User:"+alice).AllowHosts().ResourcePatternType(kadm.ACLPatternPrefixed).
		Operations(kadm.OpRead).Topics(t.Name()).Groups(t.Name())))
	return c
}

// namesProxy starts a gateway that serves the brokers' ports from its start, so that no client has to ask for Metadata.
// It reaches the brokers at addr, with TLS if secure is true.
func namesProxy(t *testing.T, c *kafka.Cluster, addr func(*kafka.Node) string, secure bool, policies ...any) *gateway.Gateway {
	nodes := map[int32]string{}
	for _, n := range c.Nodes {
		nodes[n.ID] = addr(n)
	}
	upstream := map[string]any{"nodes": nodes}
	if secure {
		upstream["tls"] = map[string]any{"enabled": true, "ca": c.CAFile()}
	}
	text, err := json.Marshal(map[string]any{"upstream": upstream, "policies": append([]any{}, policies...)}) // JSON is YAML
	path := filepath.Join(dir(t), "ackproxy.yaml")
	noError(t, err, os.WriteFile(path, text, 0o600))
	return proxy(t, c, gateway.Options{Upstream: nodes[1], Args: []string{"--config", path}})
}

// takeLines returns the lines of an ended gateway that are about a topic, and removes its audit file and its state.
func takeLines(t *testing.T, g *gateway.Gateway) (lines []*event.Event) {
	text, err := os.ReadFile(g.Audit)
	noError(t, err, os.Remove(g.Audit), os.RemoveAll(filepath.Join(g.Dir, "state")))
	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) { // a kill may leave half a line
		e, err := event.Parse(line)
		noError(t, err)
		if e.Target.TopicID != "" {
			lines = append(lines, e)
		}
	}
	return lines
}

// TestNamesAfterRestarts restarts ackproxy with an empty state.dir, by SIGKILL and SIGTERM in turn. Each library has a
// gateway of its own, so that it does not profit from the Metadata of another. Logins expire every few seconds.
// "make topic-names" restarts more often.
func TestNamesAfterRestarts(t *testing.T) {
	c := namesCluster(t)
	restarts := number(t, "E2E_NAMES_RESTARTS", 2)
	name, _ := topic(t, c)
	var producing sync.WaitGroup
	t.Cleanup(producing.Wait)
	producing.Go(func() {
		for kafka.Sleep(t.Context(), 50*time.Millisecond) == nil {
			if err := c.Produce(t.Context(), name, partitions, 2); err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
		}
	})
	var libraries sync.WaitGroup // they mostly wait, so all run at once, however few processors there are
	for _, kind := range client.Kinds {
		libraries.Go(func() {
			t.Run(string(kind), func(t *testing.T) { restartUnder(t, c, kind, name, restarts) })
		})
	}
	libraries.Wait()
}

// restartUnder restarts a gateway while one member reads the topic with this name, and checks lines and metrics.
func restartUnder(t *testing.T, c *kafka.Cluster, kind client.Kind, name string, restarts int) {
	g := namesProxy(t, c, func(n *kafka.Node) string { return n.At(kafka.SASLS) }, true)
	member := start(t, client.Spec{Kind: kind, Bootstrap: g.Bootstrap(), Topic: name, ID: string(kind), Mode: client.Explicit, Work: time.Millisecond,
		Group:    group(t, c, "g", map[string]string{"share.delivery.count.limit": "10"}),
		Security: client.Security{Mechanism: "PLAIN", User: alice, Password: kafka.Password(alice)}})
	var total, unnamed, tooLate int
	for run := range restarts + 1 {
		if run > 0 {
			noError(t, g.Restart(t.Context()))
		}
		testkit.Within(t, 3*time.Minute, "accepted acknowledgements in the audit log", func() bool {
			text, _ := os.ReadFile(g.Audit)
			return bytes.Count(text, []byte(`"state":"accepted"`)) >= 10
		})
		metrics, err := g.Metrics(t.Context())
		noError(t, err)
		if strings.Contains(metrics, `topic="_unknown"`) {
			t.Errorf("run %d: a metric has no topic", run)
		}
		end := g.Stop
		if run%2 == 0 {
			end = g.Kill
		}
		noError(t, end())
		lines := takeLines(t, g)
		for _, e := range lines {
			total++
			switch {
			case e.Target.Topic == name:
			case isConfirmedTooLate(e, lines):
				tooLate++
			default:
				unnamed++
			}
		}
	}
	noError(t, member.Kill())
	t.Logf("restarts=%d lines=%d without_name=%d confirmed_too_late=%d", restarts, total, unnamed, tooLate)
	if unnamed > 0 || total == 0 {
		t.Error("every line must have the name of its topic")
	}
}

// isConfirmedTooLate reports whether a line is about a refused acknowledgement, and the member got its first records only
// when the line's wait for a name was nearly over. That happens on a machine that stalls.
func isConfirmedTooLate(e *event.Event, all []*event.Event) bool {
	const patience = 4 * time.Second
	inTime := func(other *event.Event) bool {
		return other.Type == "share.acquire" && other.At().Sub(e.At()) < patience
	}
	return e.Verdict.State == "refused" && !slices.ContainsFunc(all, inTime)
}

// TestNamesWithoutMetadata has a client that never asks for Metadata, and rejects a record as soon as it has it.
func TestNamesWithoutMetadata(t *testing.T) {
	c := namesCluster(t)
	letters := map[string]any{"name": "dlq", "builtin": "dlq", "config": map[string]any{
		"cluster":    map[string]any{"bootstrap": strings.Split(c.At(kafka.TLS), ","), "tls": map[string]any{"ca": c.CAFile()}},
		"rules":      []any{map[string]any{"match": map[string]any{"topic": "*-described"}, "topic": "dlq.by-rule"}},
		"on_failure": []string{"release", "withhold"},
		"budget":     "15s",
	}}
	noError(t, deadletter.Topic(t.Context(), c.Client(), "dlq.by-rule", 1, nil))
	reject := func(t *testing.T, describes bool) (g *gateway.Gateway, topic string) {
		topic = strings.ReplaceAll(t.Name(), "/", "-")
		id, err := c.CreateTopic(t.Context(), topic, 1)
		noError(t, err, c.Produce(t.Context(), topic, 1, 1))
		if !describes {
			noError(t, c.Allow(t.Context(), kadm.NewACLs().Deny("User:"+alice).DenyHosts().ResourcePatternType(kadm.ACLPatternLiteral).
				Operations(kadm.OpDescribe).Topics(topic)))
		}
		g = namesProxy(t, c, (*kafka.Node).Client, false, letters)
		leader, err := c.Leader(t.Context(), topic, 0)
		noError(t, err)
		conn, err := attack.Dial(fmt.Sprintf("%s:%d", gateway.Host, g.Port+1+int(leader)), alice)
		noError(t, err)
		defer conn.Close()
		member := attack.Member{Group: group(t, c, "g", nil), ID: rand.Text()[:21] + "A"}
		joinAtCoordinator(t, c, member, topic)
		offset, err := conn.Acquire(&member, id, 1)
		noError(t, err)
		answer, err := conn.Ask(member.Acknowledge(attack.Ack{Topic: id, First: offset, Last: offset, Types: attack.Rejects}))
		noError(t, err)
		if code := attack.Code(answer, id); code != 0 {
			t.Errorf("the Reject has got the error %d", code)
		}
		return g, topic
	}

	t.Run("described", func(t *testing.T) {
		g, topic := reject(t, true)
		noError(t, g.Stop())
		lines := takeLines(t, g)
		if len(lines) != 2 || lines[0].Target.Topic != topic || lines[1].Target.Topic != topic {
			t.Fatalf("want a delivery and an acknowledgement with the name: %+v", lines)
		}
		if written := lines[1].DeadLetters; len(written) != 1 || written[0].Topic != "dlq.by-rule" {
			t.Errorf("the rule by name was not applied: %+v", written)
		}
	})
	t.Run("denied", func(t *testing.T) {
		g, _ := reject(t, false)
		noError(t, g.Stop())
		if lines := takeLines(t, g); len(lines) != 2 || lines[0].Target.Topic != "" || lines[1].Target.Topic != "" {
			t.Errorf("want a delivery and an acknowledgement without the name: %+v", lines)
		}
		if log := g.Logs(100); !strings.Contains(log, "TOPIC_AUTHORIZATION_FAILED") || !strings.Contains(log, "allow Describe on the topic") {
			t.Errorf("the log does not say why:\n%s", log)
		}
	})
}

// joinAtCoordinator makes a member join its group, past the proxy.
func joinAtCoordinator(t *testing.T, c *kafka.Cluster, m attack.Member, topic string) {
	testkit.Within(t, time.Minute, "the member to join", func() bool {
		q := kmsg.NewPtrShareGroupHeartbeatRequest()
		q.GroupID, q.MemberID, q.SubscribedTopicNames = m.Group, m.ID, []string{topic}
		answer, err := q.RequestWith(t.Context(), c.Client())
		return err == nil && answer.ErrorCode == 0
	})
}
