//go:build k8s

package node

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestPluginInPods handles an incident with "kubectl ackproxy" alone. Each user has only the ACLs of its role.
func TestPluginInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	logs := node(t)
	c, dir := setup{brokers: 1, sasl: true}.start(t)
	t.Log(paste(t, dir, "helm install inject"))

	do := func(commands, want string) {
		t.Helper()
		t.Run("", func(t *testing.T) {
			out := script(t, dir, "exec 2>&1\n"+commands)
			t.Logf("$ %s\n%s", commands, out)
			if !strings.Contains(out, want) {
				t.Errorf("want %q in the output above", want)
			}
		})
	}
	produce := func(value string, count int) {
		var records []*kgo.Record
		for range count {
			records = append(records, &kgo.Record{Topic: "orders", Key: []byte(value), Value: []byte("value-of-" + value)})
		}
		check(t, c.Client().ProduceSync(t.Context(), records...).FirstErr())
	}
	awaitReport := func(pattern string, meanwhile func()) string {
		t.Helper()
		var out string
		defer func() { t.Log(out) }()
		testkit.Within(t, 4*time.Minute, pattern+" in the report", func() bool {
			meanwhile()
			out = script(t, dir, "sleep 2; kubectl ackproxy --context local report --group billing || [ $? = 1 ]")
			return regexp.MustCompile(pattern).MatchString(out)
		})
		return regexp.MustCompile(pattern).FindString(out)
	}
	deploy := func(behaviour, values string) {
		script(t, dir, `sed 's#-rejects, "10"#`+behaviour+`#; s/replicas: 2/replicas: 1/' billing.yaml |
			ackproxy inject --values values.yaml --values <(echo '`+values+`') -f - | kubectl apply -f -`)
		wantSidecars(t, dir, "ackproxy")
	}

	// Another team's sidecar makes the plugin choose between two ConfigMaps.
	script(t, dir, `kubectl create namespace post
		kubectl create configmap -n post ackproxy-rules --from-literal 'rules.yaml=rules: []'
		kubectl create secret generic -n post ackproxy-proxy --from-file client.properties=proxy.properties --from-file ca.crt
		kubectl create deployment mail --image localhost/pause:1 --dry-run=client -o yaml |
			kubectl set env --local -f - -o yaml KAFKA_BOOTSTRAP_SERVERS=kafka.example.com:9093 |
			ackproxy inject --values values.yaml -f - | kubectl apply -n post -f -`)

	const rejectsAll = "-outage, /ca/ca.crt"
	deploy(rejectsAll, "deadLetters: {enabled: false}")
	produce("lost", 1)
	awaitReport("LOST", func() {})

	deploy(rejectsAll, "{}")
	produce("kept", 1)
	fix := awaitReport(`kubectl ackproxy --context local pause .*`, func() { produce("other", 20) })
	do(fix, "default/ackproxy-rules")
	do("until kubectl ackproxy status | grep pause:billing; do sleep 1; done", "billing-")
	deploy(`-work, "1"`, "{}")
	do("kubectl ackproxy resume billing -n default", "resumed")

	do("kubectl ackproxy dlq show --topic dlq.orders --filter key=kept", "value-of-kept")
	do("kubectl ackproxy dlq redrive --topic dlq.orders --filter key=kept", "Replayed 1 ")
	do("timeout -s INT 15 kubectl ackproxy dlq redrive --topic dlq.orders --rate 1 || echo status $?", "status 124")
	do(blockOf(t, "/docs/reference/kubectl.md", "dlq show"), "value-of-")
	do(block(t, "kubectl ackproxy report"), "ackproxy.audit: ok")
	do(`script -qec 'kubectl ackproxy report --group billing' /dev/null`, "billing") // on a terminal

	do(awaitReport(`kubectl ackproxy .*--records lost .*> .*`, func() {}), "")
	replay := awaitReport(`kubectl ackproxy .*dlq redrive .*--records .*`, func() {})
	do(strings.ReplaceAll(replay, " --dry-run", ""), "Replayed 1 ")
	copies := map[string]int{}
	consume(t, c, "orders", func(r *kgo.Record) bool {
		copies[string(r.Value)]++
		return copies["value-of-lost"] == 2 && copies["value-of-kept"] == 2
	})

	do("kubectl delete secret -n ackproxy ackproxy-operator; ! kubectl ackproxy dlq inspect", "ackproxy-operator is missing")
	testkit.Within(t, time.Minute, "the end of the operator's pods", func() bool {
		return !strings.Contains(run(t, "", "kubectl", "get", "pods", "-n", "ackproxy"), "ackproxy-operator")
	})
	if out, _ := exec.Command("sh", "-c", `grep -r value-of- "$0"/ackproxy_*`, logs).CombinedOutput(); len(out) > 0 {
		t.Errorf("want no record value in the logs of the chart's pods, got %s", out)
	}
}
