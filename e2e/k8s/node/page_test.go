//go:build k8s

package node

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// openPage leaves the plugin running, with its process id in $plugin. It waits until the page has read the brokers.
const openPage = `exec 2>&1
set -m # a job of its own, which takes SIGINT
: > link
kubectl ackproxy dlq ui >> link &
plugin=$!
trap 'kill -KILL -- -$plugin 2>/dev/null || true' EXIT
until grep -q '#secret=' link; do kill -0 $plugin; sleep 0.5; done
address=$(grep -o 'http://127.0.0.1:[0-9]*' link)
sed -n 's/.*#secret=//p' link >> secrets
ask() { curl -sS --noproxy '*' -d '{}' -H "X-Ackproxy-Secret: $(tail -1 secrets)" "$address/api/causes"; }
timeout=$((SECONDS + 60))
until ask | grep '"can_act":true'; do [ $SECONDS -lt $timeout ]; sleep 0.5; done
`

// TestPageInPods opens "kubectl ackproxy dlq ui". Ctrl-C deletes its pod, and the pod of a killed plugin ends by itself.
// It also corrects a value through the plugin, and lets the API server check the chart's page.
func TestPageInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	logs := node(t)
	c, dir := setup{brokers: 1, sasl: true}.start(t)
	t.Log(paste(t, dir, "helm install inject"))
	listPods := func() string {
		return run(t, "", "kubectl", "get", "pods", "-n", "ackproxy", "-l", "app.kubernetes.io/name=ackproxy-operator")
	}

	script(t, dir, `helm template page helm/ackproxy-inject -n ackproxy --values helm/golden/inject/values/page.yaml |
		kubectl apply --dry-run=server --validate=strict -f -`)
	correctValue(t, c, dir)

	out := script(t, dir, openPage+"kill -INT -- -$plugin; wait $plugin || echo status $?")
	t.Log(out)
	user := run(t, "", "kubectl", "auth", "whoami", "--output=jsonpath={.status.userInfo.username}")
	if !strings.Contains(out, `"user":"`+user+`"`) || !strings.Contains(out, "status 130") {
		t.Errorf("want the user %s and the status 130 in the output above", user)
	}
	testkit.Within(t, time.Minute, "the deletion of the pod", func() bool { return !strings.Contains(listPods(), "ackproxy-operator") })

	t.Log(script(t, dir, openPage+"kill -KILL -- -$plugin"))
	testkit.Within(t, time.Minute, "the end of the pod", func() bool { return strings.Contains(listPods(), "Completed") })

	if out, _ := exec.Command("sh", "-c", `grep -r -F -f "$0"/secrets "$1"`, dir, logs).CombinedOutput(); len(out) > 0 {
		t.Errorf("want no secret in the logs of the pods, got %s", out)
	}
}

// correctValue edits the value of a dead letter in a local file, and expects its copy.
func correctValue(t *testing.T, c *kafka.Cluster, dir string) {
	_, err := c.CreateTopic(t.Context(), "dlq.orders", 1)
	check(t, err)
	value := []byte(`{"postcode":"0115"}`)
	dead := letter.Letter{Group: "billing", Topic: "orders", Offset: 80_000, Reason: letter.ClientReject, DeliveryCount: 1,
		Time: time.Now(), Payload: letter.Full, Source: &policy.Record{Value: value}}
	record := &kgo.Record{Topic: "dlq.orders", Value: value}
	for _, header := range dead.Headers(letter.KIP1191) {
		record.Headers = append(record.Headers, kgo.RecordHeader(header))
	}
	check(t, c.Client().ProduceSync(t.Context(), record).FirstErr())

	t.Log(script(t, dir, `kubectl ackproxy dlq show --topic dlq.orders --value-only | sed s/0115/10115/ > value.json
		kubectl ackproxy dlq redrive --topic dlq.orders --value-file value.json`))
	consume(t, c, "orders", func(r *kgo.Record) bool { return strings.Contains(string(r.Value), "10115") })
}
