package run

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// topicPolicy is a cluster's policy for new topics.
type topicPolicy struct {
	mu       sync.Mutex
	refusals int
	accepted map[string]string // the settings of the topic that was created
}

// enforce refuses the topics for which refusal returns a message.
func (r *defaultsRig) enforce(refusal func(configs map[string]string) string) *topicPolicy {
	p := new(topicPolicy)
	r.broker.ControlKey(int16(kmsg.CreateTopics), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.broker.KeepControl()
		p.mu.Lock()
		defer p.mu.Unlock()

		req := q.(*kmsg.CreateTopicsRequest)
		configs := map[string]string{}
		for _, config := range req.Topics[0].Configs {
			configs[config.Name] = *config.Value
		}

		message := refusal(configs)
		if message == "" {
			if !req.ValidateOnly {
				p.accepted = configs
			}
			return nil, nil, false
		}

		p.refusals++
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{
			{Topic: req.Topics[0].Topic, ErrorCode: kerr.PolicyViolation.Code, ErrorMessage: &message},
		}
		return resp, nil, true
	})
	return p
}

func (p *topicPolicy) read() (refusals int, accepted map[string]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refusals, p.accepted
}

func (r *defaultsRig) createDLQTopic(configs map[string]string) {
	r.t.Helper()
	if err := r.broker.CreateTopic("dlq.orders", 1, configs); err != nil {
		r.t.Fatal(err)
	}
}

func (r *defaultsRig) awaitLogText(text string) {
	r.t.Helper()
	for line := ""; !strings.Contains(line, text); {
		line = fmt.Sprint(r.AwaitLogLine("message", ""))
	}
}

func (r *defaultsRig) awaitStatusText(text string) {
	r.t.Helper()
	testkit.Eventually(r.t, "status has "+text, func() bool {
		out, err := clitest.Command(r.t, "status", "--admin", r.Admin).Output()
		return err == nil && strings.Contains(string(out), text)
	})
}

func (r *defaultsRig) repairCommand(settings string) string {
	return "kafka-configs.sh --bootstrap-server " + r.broker.ListenAddrs()[0] +
		" --alter --topic dlq.orders --add-config " + settings
}

func TestSettingsOfANewDLQTopic(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for config, segmentMs := range map[string]string{"": "86400000", "create: {retention: 1d}": "8640000"} {
			r := newDefaultsRig(t)
			policy := r.enforce(func(map[string]string) string { return "" })
			r.start(as, config, "")
			rejectOne(t, r.Address, 1)
			r.awaitLetter()

			_, got := policy.read()
			if got["segment.ms"] != segmentMs || got["errors.deadletterqueue.group.enable"] != "true" {
				t.Errorf("%q: got the settings %v, want segment.ms=%s, and the broker's own DLQ allowed",
					config, got, segmentMs)
			}
		}
	})
}

func TestClusterThatCapsRetentionGetsADLQTopic(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.enforce(func(configs map[string]string) string {
			if retention := configs["retention.ms"]; retention != "" && retention != "604800000" {
				return "at most 7 days"
			}
			return ""
		})

		r.start(as, "", "")
		rejectOne(t, r.Address, 1)
		if got := r.countLetters(); got != 1 {
			t.Fatalf("got %d dead letters, want 1", got)
		}
		r.awaitLogText("is created without retention.ms=-1")
	})
}

func TestNamingPolicyIsNotAskedAgainAndAgain(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		policy := r.enforce(func(map[string]string) string { return "names begin with a team" })
		r.start(as, "", "")
		rejectOne(t, r.Address, 1)
		atFirst, _ := policy.read()

		r.awaitLogText("wait in the spool: UNKNOWN_TOPIC_OR_PARTITION, and the topic could not be made: " +
			"POLICY_VIOLATION, names begin with a team")
		r.createDLQTopic(nil)
		r.awaitLetter()

		const maxPerAttempt = 20 // a few for each number of replicas
		if got, _ := policy.read(); got != atFirst || got > maxPerAttempt {
			t.Errorf("got %d refused requests, of which %d before the spool, want one attempt of at most %d",
				got, atFirst, maxPerAttempt)
		}
	})
}

func TestUnchosenRetentionIsNamed(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for config, settings := range map[string]string{
			"":                        "retention.ms=-1",
			"create: {retention: 1d}": "retention.ms=86400000,segment.ms=8640000",
		} {
			r := newDefaultsRig(t, kfake.SeedTopics(1, "dlq.orders"))
			r.start(as, config, "")
			command := r.repairCommand(settings)
			validate := []string{"validate", "--online", "-c", clitest.ConfigFile(t, fmt.Sprintf(
				"upstream: {bootstrap: [%s]}\nstate: {dir: %q}\npolicies: [{name: dlq, %s, config: {%s}}]",
				r.broker.ListenAddrs()[0], t.TempDir(), as("dlq"), config))}
			if out, err := clitest.Command(t, validate...).CombinedOutput(); err != nil ||
				!strings.Contains(string(out), command) {
				t.Fatalf("%q: validate: got %v and\n%s\nwant no error and %s", config, err, out, command)
			}

			if config == "" {
				rejectOne(t, r.Address, 1)
			} else { // a limit also concerns the dead letters of earlier runs
				deliver(t, r.Address, 1, 0)
			}
			r.awaitLogText(command)
			r.awaitStatusText(command)
		}
	})
}

func TestDeadLettersWaitForACompactedTopic(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.createDLQTopic(map[string]string{"cleanup.policy": "compact"})
		r.start(as, "", "")
		rejectOne(t, r.Address, 1)
		if got := r.countLetters(); got != 0 {
			t.Fatalf("got %d dead letters in the compacted topic, want 0", got)
		}
		r.awaitLogText("wait in the spool: the topic is compacted, so Kafka would delete dead letters (run: " +
			r.repairCommand("cleanup.policy=delete,retention.ms=-1"))

		// The disk outlasts the process, so a stop is no reason to write there.
		r.stop(syscall.SIGTERM)
		if got := r.countLetters(); got != 0 {
			t.Fatalf("got %d dead letters in the compacted topic after a stop, want 0", got)
		}

		r.restart()
		r.awaitStatusText("cleanup.policy=compact")
		repair := []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}
		if _, err := kadm.NewClient(r.client()).AlterTopicConfigs(t.Context(), repair, "dlq.orders"); err != nil {
			t.Fatal(err)
		}
		r.awaitLetter()
	})
}

func TestCompactedTopicIsBetterThanALoss(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for name, c := range map[string]struct {
			config, further string
			isUnreadable    bool
			atOnce          int64 // dead letters before the stop
		}{
			"a pod stops":         {further: "state: {ephemeral: true}\ndrain: {grace_period: 30s}\n"},
			"forward":             {config: "on_failure: [forward]", atOnce: 1},
			"unreadable settings": {isUnreadable: true, atOnce: 1},
		} {
			r := newDefaultsRig(t)
			r.createDLQTopic(map[string]string{"cleanup.policy": "compact"})
			if c.isUnreadable {
				r.broker.Fault(kfake.Fault{
					Keys: []kmsg.Key{kmsg.DescribeConfigs}, Resource: "dlq.orders",
					Err: kerr.TopicAuthorizationFailed, Count: -1,
				})
			}

			r.start(as, c.config, c.further)
			rejectOne(t, r.Address, 1)
			before := r.countLetters()
			r.stop(syscall.SIGTERM)
			if after := r.countLetters(); before != c.atOnce || after != 1 {
				t.Errorf("%s: got %d dead letters before the stop and %d after it, want %d and 1",
					name, before, after, c.atOnce)
			}
		}
	})
}
