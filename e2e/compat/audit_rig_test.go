package compat

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	auditTopic      = "audit"
	indexTopic      = "audit.index"
	auditPartitions = 2
)

// auditRig is a rig whose proxies sign their audit log. Its source topic has one record. Each acknowledgement is for
// that record and comes from a group of its own, so the group tells which acknowledgement a line is about.
type auditRig struct {
	*rig
	unanswered sync.Map                 // by group: a channel that gets a value when the broker has ignored an acknowledgement
	ackTypes   map[string]kgo.AckStatus // by group; the default is Accept

	journalBytes string // empty: the default

	// fromOtherBoot says that the state is a sample of a killed run. On any other boot than its own, verify rightly doubts its end.
	fromOtherBoot bool
}

func newAuditRig(t *testing.T) *auditRig {
	r := &auditRig{rig: newRig(t)}
	writeAuditKeys(t, r.dir)
	r.produce(sourceTopic, []storedRecord{{Value: "one"}})
	r.cluster.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		arrived, ignore := r.unanswered.Load(acknowledgingGroup(request))
		if !ignore {
			return nil, nil, false
		}
		r.cluster.KeepControl()
		select {
		case arrived.(chan struct{}) <- struct{}{}:
		default:
		}
		return nil, nil, true
	})
	return r
}

// writeAuditKeys writes audit.key and audit.pub. The key is always the same, because it has signed the samples.
func writeAuditKeys(t *testing.T, dir string) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	check(t, err)
	write(t, filepath.Join(dir, "audit.key"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	write(t, filepath.Join(dir, "audit.pub"), string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})))
}

// acknowledgingGroup returns the group of a request that has acknowledgements, otherwise "".
func acknowledgingGroup(request kmsg.Request) string {
	switch request := request.(type) {
	case *kmsg.ShareAcknowledgeRequest:
		return *request.GroupID
	case *kmsg.ShareFetchRequest:
		for _, topic := range request.Topics {
			for _, partition := range topic.Partitions {
				if len(partition.AcknowledgementBatches) > 0 {
					return *request.GroupID
				}
			}
		}
	}
	return ""
}

// startWith starts a proxy that writes to audit.jsonl, and to one more sink.
func (r *auditRig) startWith(program, sink string, args ...string) *gateway.Gateway {
	r.env = []string{
		"ACKPROXY_AUDIT_INSTANCE=proxy",
		"ACKPROXY_AUDIT_DIGEST_KEY_FILE=" + filepath.Join(r.dir, "audit.key"),
		"ACKPROXY_AUDIT_JOURNAL_MAX_BYTES=" + r.journalBytes,
		"ACKPROXY_AUDIT_EXTRA_SINK=" + sink,
	}
	return r.start(program, args...)
}

// topicSink returns the sink for the audit topic on the rig's broker.
func (r *auditRig) topicSink() string {
	return fmt.Sprintf("{type: kafka, topic: %s, create: {partitions: %d}, linger: 10ms, flush_timeout: 30s}", auditTopic, auditPartitions)
}

// unreachableSink returns the sink for the audit topic on a port where nothing listens.
func (r *auditRig) unreachableSink() string {
	return fmt.Sprintf(`{type: kafka, topic: %s, cluster: {bootstrap: [%q]}, flush_timeout: 100ms}`, auditTopic, testkit.UnusedAddress(r.t))
}

// receive lets a new member of a group receive the record, and mark it with the type of the group. leave ends the member.
func (r *auditRig) receive(g *gateway.Gateway, group string) (member *kgo.Client, leave func()) {
	r.cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	ctx, leave := context.WithCancel(r.ctx)
	member = r.connect(g.Bootstrap(), kgo.WithContext(ctx), kgo.ConsumeTopics(sourceTopic), kgo.ShareGroup(group))
	r.t.Cleanup(leave)
	var records []*kgo.Record
	for len(records) == 0 {
		check(r.t, ctx.Err())
		records = member.PollFetches(ctx).Records()
	}
	r.awaitLine(g, "share.acquire", group)
	records[0].Ack(cmp.Or(r.ackTypes[group], kgo.AckAccept))
	return member, leave
}

// accept sends an acknowledgement that the broker answers, and waits for its line in the file.
func (r *auditRig) accept(g *gateway.Gateway, group string) {
	member, _ := r.receive(g, group)
	check(r.t, member.FlushAcks(r.ctx))
	member.Close()
	r.awaitLine(g, "share.ack", group)
}

// killDuring kills the proxy after the broker has received an acknowledgement of each group, and has answered none.
func (r *auditRig) killDuring(g *gateway.Gateway, groups ...string) {
	for _, group := range groups {
		arrived := make(chan struct{}, 1)
		r.unanswered.Store(group, arrived)
		member, leave := r.receive(g, group)
		defer leave() // it must not repeat the acknowledgement to the next proxy
		go member.FlushAcks(r.ctx)
		select {
		case <-arrived:
		case <-r.ctx.Done():
			r.t.Fatal("the broker got no acknowledgement of ", group)
		}
	}
	check(r.t, g.Kill())
}

// awaitLine waits until the file has a line, and the proxy has finished writing it. A kill before that could fall
// between two sinks.
func (r *auditRig) awaitLine(g *gateway.Gateway, eventType, group string) {
	var seq uint64
	check(r.t, g.Until(r.ctx, eventType+" of "+group, func(context.Context) bool {
		text, _ := os.ReadFile(g.Audit)
		for line := range strings.Lines(string(text)) {
			e, err := event.Parse([]byte(line))
			if err == nil && e.Type == eventType && e.Target.Group == group {
				seq = e.Stream.Seq
			}
		}
		return seq > 0
	}))
	check(r.t, g.Until(r.ctx, "the line in ackproxy_audit_head_seq", func(ctx context.Context) bool {
		metrics, _ := g.Metrics(ctx)
		_, value, _ := strings.Cut(metrics, `ackproxy_audit_head_seq{stream="audit"}`)
		var head uint64
		_, err := fmt.Sscan(value, &head)
		return err == nil && head >= seq
	}))
}

// topicLines returns the lines in the audit topic. It drops exact repeats, as every reader of the topic does.
func (r *auditRig) topicLines() (all []string) {
	seen := set{}
	for _, record := range r.dump(auditTopic) {
		if !seen[record.Value] {
			all = append(all, record.Value)
		}
		seen[record.Value] = true
	}
	return all
}

func (r *auditRig) topicURL() string { return "kafka://" + r.broker + "/" + auditTopic }

// The states of an acknowledgement's line, for wantAcks.
const (
	answered  = "accepted"
	recovered = "unknown proxy_killed recovered"
)

// wantAcks checks that a log has exactly one line for the acknowledgement of each group, and no gap.
func wantAcks(t *testing.T, sink string, log []string, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, line := range log {
		e, err := event.Parse([]byte(line))
		if err != nil {
			t.Fatalf("%s: %v: %s", sink, err, line)
		}
		if e.Control != nil && e.Control.Kind == "gap" {
			t.Errorf("%s has a gap: %s", sink, line)
		}
		if e.Type != "share.ack" {
			continue
		}
		if got[e.Target.Group] != "" {
			t.Errorf("%s has a second line for the acknowledgement of %s: %s", sink, e.Target.Group, line)
		}
		state := strings.TrimSpace(e.Verdict.State + " " + e.Verdict.Reason)
		if e.RecoveredFrom != "" {
			state += " recovered"
		}
		got[e.Target.Group] = state
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s has the acknowledgements\n%v\ninstead of\n%v", sink, got, want)
	}
}

// verify runs audit verify, which must find each line signed. It returns the number of lines.
func (r *auditRig) verify(program string, source ...string) int {
	r.t.Helper()
	args := append([]string{"audit", "verify", "--key", filepath.Join(r.dir, "audit.pub"), "-o", "json"}, source...)
	if !r.fromOtherBoot {
		args = append(args, "--strict")
	}
	out := output(r.t, "", program, args...)
	var report struct {
		Lines, Verified int
		Doubts          []struct{ Kind string }
	}
	check(r.t, json.Unmarshal([]byte(out), &report))
	if r.fromOtherBoot && (len(report.Doubts) > 1 || len(report.Doubts) == 1 && report.Doubts[0].Kind != "unknown_end") {
		r.t.Errorf("more is in doubt than the end of the stored run: %s", out)
	}
	if report.Verified == 0 {
		r.t.Errorf("no line is verified: %s", out)
	}
	return report.Lines
}
