//go:build k8s

package node

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/runbook"
)

const (
	statusInPage = "kubectl exec -n ackproxy deploy/ackproxy-live -- /ackproxy status --from kafka:ackproxy.audit"
	secretKey    = "customer-4711"
	firstRules   = "rules: [{name: retry-one, match: {type: reject, key: " + secretKey + "}, do: {change: release}}]"
	secondRules  = "rules: [{name: retry-two, match: {type: reject, key: " + secretKey + "}, do: {change: release}}]"
)

// onCall is a cluster below Kubernetes 1.36 after the recipe, in which billing rejects every record.
type onCall struct {
	*kafka.Cluster
	dir  string
	pods map[string]string // the pod that an alert names; "" is for all other alerts
}

// TestOnCall finds stale rules and a refused dead letter with "ackproxy status", and runs the commands of all runbooks, of the
// upgrade, and for allowing faults.
func TestOnCall(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	node(t)
	o := &onCall{pods: map[string]string{}}
	o.Cluster, o.dir = beforeRecipe(t)
	o.install(t)

	letter := o.refuseLetter(t)
	o.makeRulesStale(t)
	out := o.awaitStatus(t, `(?m)^canary-\S+ ! .* retry-one \(checksum \w+, STALE\) ! .* none$`,
		`(?m)^billing-\S+ ! .* retry-two .* 1 refused !$`,
		`(?m)^billing-\S+  .* retry-two .* none$`, `"canary-\S+" differs from its peers in its rules`)
	t.Log("\n" + out)
	if all := out + script(t, o.dir, statusInPage+" -o json"); strings.Contains(all, secretKey) {
		t.Errorf("status shows the key of a rule:\n%s", all)
	}
	o.pods[""] = regexp.MustCompile(`(?m)^(billing-\S+) .* refused !$`).FindStringSubmatch(out)[1]
	o.pods["AckproxyRulesStale"] = regexp.MustCompile(`(?m)^canary-\S+`).FindString(out)
	if own := script(t, o.dir, "kubectl exec "+o.pods[""]+" -c ackproxy -- /ackproxy status"); !strings.Contains(own, "1 refused") {
		t.Errorf("the sidecar itself does not show its refused letter:\n%s", own)
	}

	o.limitLetters(t, "10485760")
	began := time.Now()
	testkit.Within(t, 10*time.Minute, "the refused letter to leave the spool without a command", func() bool {
		return !strings.Contains(script(t, o.dir, statusInPage), "refused")
	})
	consume(t, o.Cluster, "dlq.orders", func(r *kgo.Record) bool { return bytes.Equal(r.Value, letter) })
	t.Logf("the letter has arrived after %v", time.Since(began).Round(time.Second))
	t.Log("\n" + o.awaitStatus(t, `(?m)(^billing-\S+  .* running .* none\n){2}`))

	o.stageTrouble(t)
	t.Run("runbooks", o.runbooks)
	t.Run("upgrade", o.upgrade)
	t.Run("chaos", o.allowFaults)
}

func (o *onCall) install(t *testing.T) {
	values := strings.NewReplacer(
		"monitoring: {enabled: true}\n", "",
		"ackproxy}\n", "ackproxy, tag: previous}\n",
		"deadLetters: {enabled: true}", "deadLetters: {enabled: true, config: {too_large: on_failure, "+spoolsWhileDenied+"}}",
	)
	script(t, o.dir, values.Replace(block(t, "helm install inject")))
	o.setRules(t, "billing", firstRules)
	o.deploy(t, "billing", 2)
	wantSidecars(t, o.dir, "ackproxy ackproxy")
}

// deploy starts consumers of the group billing, with the rules in the ConfigMap of their name.
func (o *onCall) deploy(t *testing.T, name string, replicas int) {
	manifest := strings.NewReplacer(
		"{name: billing}", "{name: "+name+", namespace: default}",
		"replicas: 2", fmt.Sprint("replicas: ", replicas),
		"{labels: {app: billing}}", "{labels: {app: "+name+"}, annotations: {ackproxy.io/rules: configmap/"+name+"}}",
		"app: billing", "app: "+name,
		`-rejects, "10"`, "-outage, /ca/ca.crt",
	).Replace(billing)
	check(t, os.WriteFile(o.dir+"/"+name+".yaml", []byte(manifest), 0o600))
	script(t, o.dir, "ackproxy inject --values values.yaml -f "+name+".yaml | kubectl apply -f -\nkubectl rollout status deployment/"+name)
}

func (o *onCall) setRules(t *testing.T, name, rules string) {
	manifest := run(t, "", "kubectl", "create", "configmap", name, "--from-literal", "rules.yaml="+rules, "--dry-run=client", "-o", "yaml")
	run(t, manifest, "kubectl", "apply", "-f", "-")
	run(t, "", "kubectl", "annotate", "pods", "-l", "app="+name, "--overwrite", "rules-changed="+rand.Text())
}

func (o *onCall) limitLetters(t *testing.T, size string) {
	change := []kadm.AlterConfig{{Name: "max.message.bytes", Value: &size}}
	done, err := o.Admin().AlterTopicConfigs(t.Context(), change, "dlq.orders")
	check(t, err)
	check(t, done[0].Err)
}

// refuseLetter produces a record that is too large for the dead-letter topic, and returns its value.
func (o *onCall) refuseLetter(t *testing.T) []byte {
	_, err := o.CreateTopic(t.Context(), "dlq.orders", 1)
	check(t, err)
	o.limitLetters(t, "10000")
	value := make([]byte, 100_000)
	rand.Read(value) // so that no compression helps
	producer, err := o.NewClient()
	check(t, err)
	defer producer.Close()
	check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: value}).FirstErr())
	o.awaitStatus(t, "1 refused")
	return value
}

// makeRulesStale gives all pods new rules, with a typo for the canary.
func (o *onCall) makeRulesStale(t *testing.T) {
	o.setRules(t, "canary", firstRules)
	o.deploy(t, "canary", 1)
	testkit.Within(t, 4*time.Minute, "a delivery to the canary, which shows who its peers are", func() bool {
		producer, err := o.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		check(t, err)
		defer producer.Close()
		for p := range int32(partitions) { // the rule releases these, so each has several deliveries
			check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Key: []byte(secretKey)}).FirstErr())
		}
		return strings.Count(script(t, o.dir, statusInPage+" -o json"), `"groups":["billing"]`) == 3
	})
	o.setRules(t, "billing", secondRules)
	o.setRules(t, "canary", strings.Replace(secondRules, "change", "chnage", 1))
}

// awaitStatus returns the table once it matches all patterns.
func (o *onCall) awaitStatus(t *testing.T, patterns ...string) (out string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the last status:\n%s", out)
		}
	}()
	testkit.Within(t, 4*time.Minute, fmt.Sprintf("a status with %q", patterns), func() bool {
		out = script(t, o.dir, statusInPage+" || true")
		return !slices.ContainsFunc(patterns, func(pattern string) bool { return !regexp.MustCompile(pattern).MatchString(out) })
	})
	return out
}

// stageTrouble gives more runbooks something to find: an outage of the dead-letter topic, and pods that do not start.
func (o *onCall) stageTrouble(t *testing.T) {
	acl := func() *kadm.ACLBuilder {
		return kadm.NewACLs().Topics("dlq.orders").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	denial := acl().Deny("User:*").DenyHosts().Operations(kadm.OpWrite)
	check(t, o.Allow(t.Context(), acl().Allow("User:*").AllowHosts().Operations(kadm.OpAll), denial))
	// The canary's rules have a typo, so validate would rightly fail there. It can get all records of a round.
	testkit.Within(t, 4*time.Minute, "a dead letter in the spool of a pod of billing", func() bool {
		check(t, o.Produce(t.Context(), "orders", partitions, 10))
		logs := script(t, o.dir, "kubectl logs -l app=billing -c ackproxy --tail -1")
		return strings.Contains(logs, "wait in the spool")
	})
	waiting := regexp.MustCompile(`(?m)^(billing-\S+) .* \d+ waiting`)
	out := o.awaitStatus(t, waiting.String())
	t.Log("\n" + out)
	o.pods["DeadLetterTopicUnreachable"] = waiting.FindStringSubmatch(out)[1]
	o.pods["DeadLetterSpoolUnusable"] = o.pods["DeadLetterTopicUnreachable"]
	script(t, o.dir, "until kubectl logs "+o.pods["DeadLetterTopicUnreachable"]+" -c ackproxy | grep -q 'wait in the spool'; do sleep 1; done")
	spool := script(t, o.dir, "deploy/kubernetes/beside.sh default/"+o.pods["DeadLetterTopicUnreachable"]+" dlq inspect --spool /var/lib/ackproxy/dlq-dlq")
	if !regexp.MustCompile(`dlq\.orders .*spool`).MatchString(spool) {
		t.Errorf("beside a pod with waiting dead letters, got:\n%s\nwant a row for its spool", spool)
	}
	_, err := o.Admin().DeleteACLs(t.Context(), denial)
	check(t, err)

	for name, pod := range map[string][]any{
		"AckproxyDown":               {"no-file", "ackproxy.io/rules: configmap/canary", "kafka.example.com:9093"},
		"AckproxyCannotReachBrokers": {"no-broker", "", "kafka.example.com:9099"},
	} {
		o.pods[name] = pod[0].(string)
		injected := run(t, fmt.Sprintf(neverStarts, pod...), "ackproxy", "inject", "--values", o.dir+"/values.yaml", "-f", "-")
		run(t, injected, "kubectl", "apply", "-f", "-")
	}
	script(t, o.dir, `kubectl run bypasses --image localhost/pause:1 --env KAFKA_BOOTSTRAP_SERVERS=kafka.example.com:9093
		until kubectl logs no-broker -c ackproxy | grep -q 'not reached'; do sleep 1; done
		kubectl wait pod/no-file --for 'jsonpath={.status.initContainerStatuses[0].restartCount}=3' --timeout 4m`)
	o.awaitStatus(t, `(?m)(^billing-\S+  .* running .* none\n){2}`, `(?m)^canary-.* none$`)
}

// runbookFinds has what the commands of some runbooks must print. The trouble of the others is not staged, so their grep may find nothing.
var runbookFinds = map[string]string{
	"AckproxyDown":               `(?s)Restart Count.*chnage.*chnage`,
	"AckproxyCannotReachBrokers": `(?s)upstream not reached.*9093: ok`,
	"AckproxyRulesStale":         `(?s)STALE.*rules\.yaml:1:\d+`,
	"AckproxyAuditEventsLost":    `real +False`,
	"DeadLetterTopicUnreachable": `(?s)wait in the spool.*dlq\.orders`,
	"DeadLettersRefused":         `no topic accepts a dead letter for dlq\.orders`,
	"DeadLetterSpoolUnusable":    `spool`,
	"RejectsWithoutDeadLetter":   `reject +orders/\d`,
	"ShareRecordsUnseen":         `(?m)^default/bypasses$`,
	"ShareWorkFails":             `(?s)pause:billing.*resumed`,
	"ShareGroupTooSlow":          `fit_lock`,
}

// runbooks runs each command as the page has it, with only the names of the pod and its ConfigMap filled in.
func (o *onCall) runbooks(t *testing.T) {
	const everyPartSucceeds = `set -o pipefail
grep() { command grep "$@" || [ $? = 1 ]; }
`
	page, err := os.ReadFile(root + "/docs/alerts.md")
	check(t, err)
	outputs := map[string]string{} // many runbooks have the same command
	setup, runbooks := runbook.Parse(string(page))
	// Several ConfigMaps serve the group here, so the plugin would ask which one is meant.
	setup = strings.Replace(setup, "    *) ", `pause* | resume* | rules*) kubectl ackproxy "$@" --configmap default/billing ;; *) `, 1)
	for _, r := range runbooks {
		pod, named := o.pods[r.Name]
		if !named {
			pod = o.pods[""]
		}
		t.Run(r.Name, func(t *testing.T) {
			all := ""
			for _, command := range r.Commands {
				command = "POD=" + pod + "; " + command
				if _, done := outputs[command]; !done {
					outputs[command] = o.output(t, everyPartSucceeds+setup+command)
					t.Logf("$ %s\n%.1500s", command, outputs[command])
				}
				all += outputs[command]
			}
			if want := runbookFinds[r.Name]; !regexp.MustCompile(want).MatchString(all) {
				t.Errorf("the commands print nothing like %q:\n%s", want, all)
			}
		})
	}
	if got := script(t, o.dir, "deploy/kubernetes/beside.sh default/"+o.pods[""]+" no-such-command || echo status $?"); !strings.HasSuffix(got, "status 2\n") {
		t.Errorf("beside.sh prints %q, want the status 2 of its command", got)
	}
}

// output runs a command of a runbook. It repeats one that reads the previous log of a container, until that log is there: in
// a crash loop, the kubelet removes old containers, and for a while the pod's status still names one of them as the previous.
func (o *onCall) output(t *testing.T, command string) (out string) {
	t.Helper()
	if !strings.Contains(command, "--previous") {
		return script(t, o.dir, command)
	}
	defer func() {
		if t.Failed() {
			t.Logf("the last output:\n%s", out)
		}
	}()
	const missing = "unable to retrieve container logs" // kubectl can print this and still succeed
	testkit.Within(t, 4*time.Minute, "the log of the previous container", func() bool {
		out = script(t, o.dir, command+" 2>&1 || echo "+missing)
		return !strings.Contains(out, missing)
	})
	return out
}

// upgrade: the page and the sidecars get the new image.
func (o *onCall) upgrade(t *testing.T) {
	paste(t, o.dir, "--set image.tag")
	paste(t, o.dir, "helm get values")
	wantSidecars(t, o.dir, "ackproxy ackproxy")
	images := script(t, o.dir, `kubectl get deployment ackproxy-live -n ackproxy -o 'jsonpath={..containers[0].image} '
		kubectl get pods -l app=billing -o 'jsonpath={.items[*].spec.initContainers[0].image}'`)
	if strings.Count(images, "ackproxy:0.17.0") != 3 {
		t.Errorf("the page and the sidecars have %s, want the new image three times", images)
	}
	t.Log("\n" + o.awaitStatus(t, `(?m)(^billing-\S+  .* running .*\n){2}(^billing-\S+  .* stopped .* none\n){2}`))
}

// allowFaults follows docs/chaos.md for a manifest with the sidecar.
func (o *onCall) allowFaults(t *testing.T) {
	const page = "/docs/chaos.md"
	values := strings.Replace(blockOf(t, page, "namespaces: [staging]"), "staging", "default", 1)
	script(t, o.dir, blockOf(t, page, "helm get values"))
	run(t, values, "tee", "-a", o.dir+"/installed-values.yaml")
	script(t, o.dir, blockOf(t, page, "ackproxy inject"))
	wantSidecars(t, o.dir, "ackproxy ackproxy")
	if out := script(t, o.dir, blockOf(t, page, "in_pods")); strings.Count(out, "Nothing is armed") != 2 {
		t.Errorf("both pods should be armed and cleared:\n%s", out)
	}
}
