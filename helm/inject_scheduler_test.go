package helm

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	retryValues = "../cmd/ackproxy/internal/inject/testdata/values/retry.yaml"
	withRetry   = "--set=deadLetters.enabled=true,deadLetters.config.retry.to=source,"
)

func TestSchedulerComesOnlyWithRetry(t *testing.T) {
	testenv.Needs(t, "Helm")
	const secret = "scheduler.kafkaClient.secret=own"
	const rules = "--set=deadLetters.enabled=true," + secret + ",deadLetters.config.rules[0].match.group=a,deadLetters.config.rules[0].retry"
	for values, want := range map[string]bool{
		withRetry + secret:                       true,
		rules + ".to=source":                     true,
		rules + "=false":                         false,
		withRetry + "scheduler.enabled=false":    false,
		withRetry + "deadLetters.enabled=false":  false,
		"--set=deadLetters.enabled=true":         false,
		"--values=golden/inject/values/all.yaml": false,
	} {
		out, diag, err := injected(t, values)
		if got := strings.Contains(out, "name: ackproxy-scheduler"); err != nil || got != want {
			t.Errorf("%s: got a scheduler: %t, and %v %s; want %t", values, got, err, diag, want)
		}
	}

	out, diag, err := injected(t, "--values", retryValues, "--values", "../deploy/kubernetes/team-values.yaml")
	if err != nil || strings.Count(out, "\nkind: ") != 1 || !strings.Contains(out, `\"to\":\"source\"`) {
		t.Errorf("got %v, %s and\n%s\nwant only a team's operator, which knows retry", err, diag, out)
	}
}

func TestSidecarsRunNoScheduler(t *testing.T) {
	testenv.Needs(t, "Helm")
	out, diag, err := sidecar(t, "--values", retryValues, "--set=scheduler.kafkaClient.secret=only-scheduler")
	container, _, _ := strings.Cut(strings.ReplaceAll(out, `\"`, `"`), "\nvalues:")
	if err != nil || strings.Count(container, `"scheduler":false`) != 2 || strings.Contains(container, "only-scheduler") {
		t.Errorf("got %v %s and\n%s\nwant scheduler: false for the policy and its rule, and no Secret", err, diag, container)
	}
}

func TestSchedulerHasItsOwnCredentials(t *testing.T) {
	testenv.Needs(t, "Helm")
	const own = "scheduler.kafkaClient.secret=own,"
	for values, want := range map[string]string{
		"scheduler.replicas=2":                    "set scheduler.kafkaClient.secret or scheduler.cluster.bootstrap",
		own + "kafkaClient.secret=own":            "for the scheduler alone",
		own + "live.kafkaClient.secret=own":       "for the scheduler alone",
		own + "envFrom[0].secretRef.name=own":     "for the scheduler alone",
		own + "operator.kafkaClient.secret=own":   "also given to the operator",
		own + "scheduler.cluster.sasl.username=u": "set scheduler.secret",

		own + "scheduler.kafkaClient.tokenAudience=kafka": "set scheduler.serviceAccountName",
	} {
		if _, diag, err := injected(t, withRetry+values); err == nil || !strings.Contains(diag, want) {
			t.Errorf("%s: got %v and %q, want a refusal with %q", values, err, diag, want)
		}
	}

	out, diag, err := injected(t, "--values=golden/inject/values/all.yaml", "--show-only=templates/scheduler.yaml", withRetry+
		"scheduler.secret=own,scheduler.cluster.bootstrap={k:1},scheduler.cluster.sasl.mechanism=PLAIN,scheduler.cluster.sasl.username=u")
	if err != nil || !strings.Contains(out, "/secrets/scheduler/password") || strings.Contains(out, "/secrets/dlq") ||
		strings.Contains(out, "dlq-writer") {
		t.Errorf("got %v %s and\n%s\nwant the scheduler's password, and nothing of the sidecars' user", err, diag, out)
	}
}

func TestSchedulerAcceptsItsSettings(t *testing.T) {
	testenv.Needs(t, "Helm")
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders")).ListenAddrs()[0]
	out, diag, err := injected(t, "--values", retryValues, "--set=deadLetters.config.cluster.bootstrap={"+broker+"}",
		"--show-only=templates/scheduler.yaml")
	var deployment struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Args []string
						Env  []struct{ Name, Value string }
					}
				}
			}
		}
	}
	if err != nil || yaml.Unmarshal([]byte(out), &deployment) != nil {
		t.Fatalf("%v\n%s%s", err, diag, out)
	}

	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	container := deployment.Spec.Template.Spec.Containers[0]
	cmd := exec.Command(program, append(container.Args, "--check")...)
	cmd.Env = os.Environ()
	for _, v := range container.Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	if got, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(got), "ok: ") {
		t.Errorf("got %v and %s, want the scheduler to reach the broker", err, got)
	}
}
