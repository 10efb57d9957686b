package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// audited stops the gateway and returns the audited acknowledgements of a group.
func (r *attackRig) audited(t *testing.T, group string) (all []*event.Event) {
	t.Helper()
	if r.Running() {
		if err := r.Stop(); err != nil {
			t.Error(err)
		}
	}
	f, err := os.Open(r.Audit)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	name := fmt.Appendf(nil, "%q", group)
	for lines := bufio.NewReaderSize(f, 1<<20); ; {
		line, err := lines.ReadSlice('\n')
		if err != nil {
			return all
		}
		if !bytes.Contains(line, name) {
			continue
		}
		e, err := event.Parse(bytes.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		if e.Type == "share.ack" && e.Target.Group == group {
			all = append(all, e)
		}
	}
}

// offsets returns the offsets of Alice's topic that, by the audit, were acknowledged with this type and accepted by the
// broker.
func (r *attackRig) offsets(lines []*event.Event, kind string) map[int64]bool {
	all := map[int64]bool{}
	for _, l := range lines {
		if l.Target.TopicID != r.uuid() || l.Verdict.State != "accepted" {
			continue
		}
		for _, one := range l.Ack.Asked {
			for o := one.First; one.Type == kind && o <= one.Last; o++ {
				all[int64(o)] = true
			}
		}
	}
	return all
}

// attackFlood rejects records in one of Alice's groups, each together with 1.8 MB of junk, while Alice accepts records
// in another group.
func attackFlood(t *testing.T, r *attackRig) {
	const rejected, junk = 9, 900_000 // brokers refuse more than a million types
	// All Rejects share one lock, and the junk of each takes seconds on a busy machine.
	noError(t, r.cluster.ShareGroup(t.Context(), r.group, map[string]string{"share.record.lock.duration.ms": "60000"}))
	c, m := r.member(t, alice, r.group, r.topic)
	first, err := c.Acquire(m, r.id, rejected)
	if err != nil {
		t.Fatal(err)
	}
	flooded := make(chan error, 1)
	go func() {
		more := attack.Ack{Topic: r.id, Partition: 1, Last: junk - 1, Types: attack.Repeat(junk/2, 1, 2)} // this partition does not exist
		evenMore := more
		evenMore.Partition = 2
		for i := range int64(rejected) {
			if err := c.Send(m.Acknowledge(attack.Ack{Topic: r.id, First: first + i, Last: first + i, Types: attack.Rejects}, more, evenMore)); err != nil {
				flooded <- err
				return
			}
			m.Epoch++
		}
		for i := range rejected {
			if answer, err := c.Answer(); err != nil || attack.Code(answer, r.id) != 0 {
				flooded <- fmt.Errorf("Reject %d: %w, %+v", i, err, answer)
				return
			}
		}
		flooded <- nil
	}()
	honest := "alice-honest"
	if err := r.cluster.ShareGroup(t.Context(), honest, nil); err != nil {
		t.Fatal(err)
	}
	accepted, err := (deadletter.Consumer{Bootstrap: r.Bootstrap(), Group: honest, Topic: r.topic, Poll: 1, Opts: []kgo.Opt{as(alice)}, Carrier: deadletter.OnShareAcknowledge,
		Ack: func(*kgo.Record) kgo.AckStatus { return kgo.AckAccept }}).Settle(within(t, time.Minute), attackRecords)
	if err != nil {
		t.Errorf("Alice cannot accept her records: %v", err)
	}
	if err := <-flooded; err != nil {
		t.Fatal(err)
	}
	c.Close()
	// A stop waits only a few seconds for lines, and leaves the rest in the journal. The junk takes longer on a busy machine.
	testkit.Eventually(t, "the summaries of the junk", func() bool {
		log, _ := os.ReadFile(r.Audit)
		return bytes.Count(log, []byte(`"share.summary"`)) >= rejected
	})
	if got := r.offsets(r.audited(t, honest), "accept"); len(got) != len(accepted) {
		t.Errorf("the flood has cost Alice %d of %d lines", len(accepted)-len(got), len(accepted))
	}
	if got := r.offsets(r.audited(t, r.group), "reject"); len(got) != rejected {
		t.Errorf("%d of %d Rejects that the broker applied are hidden", rejected-len(got), rejected)
	}
}

// attackDisk sends acknowledgements in Alice's name without a login, before any member has shown that the brokers need one.
func attackDisk(t *testing.T, r *attackRig) {
	m := attack.Member{Group: r.group, ID: "BBBBBBBBBBBBBBBBBBBBBB", Epoch: 1}
	claims := slices.Repeat([]kmsg.Request{m.Acknowledge(attack.Ack{Topic: r.id, Types: attack.Rejects})}, 500)
	testkit.Within(t, 2*time.Minute, "events that get no line", func() bool {
		c, err := attack.Dial(r.Bootstrap(), stranger)
		noError(t, err)
		defer c.Close()
		if c.Send(claims...) == nil {
			_, _ = c.Answer() // the broker closes the connection
		}
		metrics, _ := gateway.Sums(t.Context(), r.Admin)
		return metrics["ackproxy_audit_suppressed_total"] > 0
	})
	_, err := (deadletter.Consumer{Bootstrap: r.Bootstrap(), Group: r.group, Topic: r.topic, Opts: []kgo.Opt{as(alice)}, Carrier: deadletter.OnShareAcknowledge,
		Ack: func(*kgo.Record) kgo.AckStatus { return kgo.AckAccept }}).Settle(within(t, 2*time.Minute), attackRecords)
	noError(t, err)
	if got := r.offsets(r.audited(t, r.group), "accept"); len(got) != attackRecords {
		t.Errorf("the log has %d of Alice's %d Accepts", len(got), attackRecords)
	}
	if out, _, _ := fleetCommand(t, "report", r.Audit); !strings.Contains(out, "Accounting  OK") {
		t.Errorf("the flood spoils Alice's report:\n%s", out)
	}
}

// attackPrincipal sends a Reject before the answers to its login arrive, and tries to log in as Alice on Bob's
// connection.
func attackPrincipal(t *testing.T, r *attackRig) {
	m := attack.Member{Group: "bob-principal", ID: "BBBBBBBBBBBBBBBBBBBBBB"}
	q := m.Acknowledge(attack.Ack{Topic: r.id, Types: attack.Rejects})
	for _, second := range []string{"", alice, bob} { // the second login on the same connection
		c, err := attack.Dial(r.Bootstrap(), stranger)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Send(append(attack.Login(bob), q)...); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if _, err := c.Answer(); err != nil {
				t.Fatalf("the broker serves no Reject that comes with its login: %v", err)
			}
		}
		if second != "" {
			if err := c.Send(append(attack.Login(second), q)...); err != nil {
				t.Fatal(err)
			}
			for err == nil && c.Owed() > 0 {
				_, err = c.Answer()
			}
		}
		c.Close()
	}
	lines := r.audited(t, m.Group)
	if len(lines) < 3 {
		t.Errorf("%d lines of at least 3 Rejects", len(lines))
	}
	for _, l := range lines {
		if l.Verdict.AnsweredBy == "broker" && (l.Actor.Principal != "User:"+bob || l.Actor.VerifiedBy != "broker") {
			t.Errorf("Bob rejected as %q, verified by %s", l.Actor.Principal, l.Actor.VerifiedBy)
		}
	}
}

// attackNames invents groups, and uses names that a terminal or a metrics scraper could misread.
func attackNames(t *testing.T, r *attackRig) {
	c, err := attack.Dial(r.Bootstrap(), nobody)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const evil, invented = "bob-\x1b]0;gotcha\x07\r\n{\"forged\":1}\u202e", 1000
	var all []kmsg.Request
	for i := range invented {
		m := attack.Member{Group: fmt.Sprint("invented-", i, evil), ID: evil}
		all = append(all, m.Acknowledge(attack.Ack{Topic: r.id, Types: attack.Rejects}))
	}
	if err := c.Send(all...); err != nil {
		t.Fatal(err)
	}
	for range all {
		if _, err := c.Answer(); err != nil {
			t.Fatal(err)
		}
	}
	r.works(t)
	r.rejectAs(t, bob, evil, "bob-names")

	testkit.EventuallyAll(t, func(try *testkit.Attempt) { // the audit counts in the background
		metrics, err := r.Metrics(t.Context())
		noError(t, err)
		if !strings.Contains(metrics, `ackproxy_share_acks_total{carrier="share_acknowledge",group="`+r.group+`"`) {
			try.Errorf("%d invented groups keep Alice's out of the metrics", invented)
		}
	})
	metrics, err := r.Metrics(t.Context())
	noError(t, err)
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{"/metrics": metrics, "the log": r.Logs(1 << 20)}
	for _, args := range [][]string{{"dlq", "inspect"}, {"dlq", "inspect", "--letters"}, {"dlq", "redrive", "--topic", "dlq.bob-names", "--dry-run"}} {
		out, err := exec.CommandContext(t.Context(), program, append(args, r.args...)...).CombinedOutput()
		if err != nil {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
		if args[1] == "inspect" && !bytes.Contains(out, []byte("gotcha")) {
			t.Errorf("%v does not show the letter: %q", args, out)
		}
		texts[strings.Join(args, " ")] = string(out)
	}
	for where, text := range texts {
		if i := strings.IndexAny(text, "\x1b\x07\r\u202e"); i >= 0 {
			t.Errorf("a client's control characters come out of %s: %q", where, text[max(0, i-100):min(len(text), i+50)])
		}
		if strings.Contains(text, "\n{\"forged\":1}") {
			t.Errorf("a client has written a line of %s", where)
		}
	}
}

// rejectAs creates a topic with one record and rejects that record as the given user.
func (r *attackRig) rejectAs(t *testing.T, user, group, topic string) {
	t.Helper()
	ctx := t.Context()
	if _, err := r.cluster.CreateTopic(ctx, topic, 1); err != nil {
		t.Fatal(err)
	}
	if err := r.cluster.ShareGroup(ctx, group, nil); err != nil {
		t.Fatal(err)
	}
	if err := r.cluster.Produce(ctx, topic, 1, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := (deadletter.Consumer{Bootstrap: r.Bootstrap(), Group: group, Topic: topic, Opts: []kgo.Opt{as(user)}}).Settle(within(t, 30*time.Second), 1); err != nil {
		t.Fatal(err)
	}
}

// attackAnswers sends all kinds of requests as each user. ackproxy must tell each one exactly what the broker tells.
func attackAnswers(t *testing.T, r *attackRig) {
	metadata := kmsg.NewPtrMetadataRequest() // nil: all topics
	metadata.Version = 12
	byID := kmsg.NewPtrMetadataRequest()
	byID.Version, byID.Topics = 12, []kmsg.MetadataRequestTopic{{TopicID: r.id}}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorKeys = 4, []string{r.group}
	groups := kmsg.NewPtrListGroupsRequest()
	groups.Version = 5
	share := kmsg.NewPtrShareGroupDescribeRequest()
	share.Version, share.GroupIDs = 1, []string{r.group}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Version, describe.Groups = 5, []string{r.group}
	settings := kmsg.NewPtrDescribeConfigsRequest()
	settings.Version, settings.Resources = 4, []kmsg.DescribeConfigsRequestResource{{ResourceType: 32, ResourceName: r.group}, {ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r.topic}}
	beat := kmsg.NewPtrShareGroupHeartbeatRequest()
	beat.Version, beat.GroupID, beat.MemberID, beat.SubscribedTopicNames = 1, r.group, "BBBBBBBBBBBBBBBBBBBBBB", []string{r.topic}
	cluster := kmsg.NewPtrDescribeClusterRequest()
	cluster.Version = 1
	for _, user := range []string{stranger, nobody, bob} {
		for _, q := range []kmsg.Request{metadata, byID, find, groups, share, describe, settings, beat, cluster} {
			r.same(t, user, q)
		}
	}
}
