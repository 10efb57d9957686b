//go:build k8s

package node

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Each of these begins a script.
const (
	inShop     = "export KUBECONFIG=$PWD/shop.config\n"
	asEngineer = "export KUBECONFIG=$PWD/engineer.config\n"
)

// teams has the team shop, whose group billing reads orders, and the team post, whose group mail reads letters. Both
// groups reject every record.
type teams struct {
	cluster *kafka.Cluster
	dir     string
}

// TestTeamsInPods follows docs/teams.md and docs/gitops.md.
func TestTeamsInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	node(t)
	var s teams
	s.cluster, s.dir = setup{brokers: 1, sasl: true}.start(t)
	paste(t, s.dir, "helm install inject")
	s.deployTeams(t)

	t.Run("incident", s.handleIncident)
	t.Run("other team", s.tryOtherTeam)
	t.Run("gateway", s.upgradeGateway)
}

func (s teams) do(t *testing.T, commands, want string) string {
	t.Helper()
	out := script(t, s.dir, "exec 2>&1\n"+commands)
	t.Logf("$ %s\n%s", commands, out)
	if !strings.Contains(out, want) {
		t.Errorf("want %q in the output above", want)
	}
	return out
}

func (s teams) produce(t *testing.T, topic string, count int) {
	var records []*kgo.Record
	for range count {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte("key"), Value: []byte("value-of-" + topic)})
	}
	check(t, s.cluster.Client().ProduceSync(t.Context(), records...).FirstErr())
}

func (s teams) deployTeams(t *testing.T) {
	_, err := s.cluster.CreateTopic(t.Context(), "letters", 1)
	check(t, err)
	check(t, s.cluster.ShareGroup(t.Context(), "mail", nil))
	for _, user := range []string{"shop-operator", "post-proxy"} {
		addUser(t, s.cluster, user)
		script(t, s.dir, "sed s/ackproxy-proxy/"+user+"/g proxy.properties > "+user+".properties")
	}

	script(t, s.dir, `ackproxy acls --role proxy --principal post-proxy --topic letters --group mail \
			--user-config post-proxy.properties --command-config admin.properties | bash -e
		cp proxy.properties shop-proxy.properties
		for team in shop post; do
			kubectl create namespace $team
			kubectl create -n $team secret generic ackproxy-proxy --from-file client.properties=$team-proxy.properties --from-file ca.crt
			kubectl create -n $team secret generic billing --from-literal PASSWORD=billing-password
			kubectl create -n $team configmap billing-ca --from-file ca.crt
			`+strings.TrimSpace(blockOf(t, "/docs/gitops.md", "rules: []"))+` -n $team
		done
		kubectl create rolebinding edit -n shop --clusterrole edit --group shop-engineers
		kubectl config view --raw --flatten -o json | jq '.contexts[0].context.namespace = "shop"' > shop.config
		jq '.users[0].user += {as: "engineer", "as-groups": ["shop-engineers"]}' shop.config > engineer.config

		mkdir -p overlays/prod rendered
		sed 's#-rejects, "10"#-outage, /ca/ca.crt#; s/replicas: 2/replicas: 1/' billing.yaml > overlays/prod/billing.yaml
		echo '{resources: [billing.yaml], patches: [{path: rules.yaml}]}' > overlays/prod/kustomization.yaml
		sed 's/orders, -group, billing/letters, -group, mail/' overlays/prod/billing.yaml |
			ackproxy inject --values values.yaml -f - | kubectl apply -n post -f -`)
	patch := "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: billing}\n" + blockOf(t, "/docs/gitops.md", "permanent")
	check(t, os.WriteFile(s.dir+"/overlays/prod/rules.yaml", []byte(patch), 0o600))
	s.sync(t)
	s.produce(t, "letters", 3)

	script(t, s.dir, blockOf(t, "/docs/teams.md", "ackproxy acls"))
	s.do(t, blockOf(t, "/docs/teams.md", "helm install"), "injects no sidecar")
}

func (s teams) sync(t *testing.T) {
	script(t, s.dir, inShop+blockOf(t, "/docs/gitops.md", "kubectl kustomize")+`kubectl apply -f rendered
		kubectl rollout status --timeout 120s deployment/billing
		while kubectl get pods -l app=billing -o yaml | grep -q deletionTimestamp; do sleep 1; done`)
}

func (s teams) handleIncident(t *testing.T) {
	var fix string
	testkit.Within(t, 4*time.Minute, "a pause as the report's fix", func() bool {
		s.produce(t, "orders", 30)
		report := s.do(t, asEngineer+"kubectl ackproxy report --group billing", "operator of the namespace shop")
		fix = regexp.MustCompile(`kubectl ackproxy pause .*`).FindString(report)
		return fix != ""
	})
	s.do(t, asEngineer+fix, `note: "engineer"`)

	script(t, s.dir, `sed -i 's#-outage, /ca/ca.crt#-work, "1"#' overlays/prod/billing.yaml`)
	s.sync(t)
	s.do(t, inShop+"kubectl exec deployment/billing -c ackproxy -- /ackproxy status", "pause:billing")
	s.do(t, strings.ReplaceAll(blockOf(t, "/docs/rules.md", "--configmap default"), "default/", "shop/"), "retry-billing")
	s.do(t, asEngineer+"kubectl ackproxy resume billing", "resumed")

	const dlq = asEngineer + "kubectl ackproxy dlq "
	s.do(t, asEngineer+blockOf(t, "/docs/teams.md", "dlq show"), "value-of-orders")
	s.do(t, dlq+"inspect", "dlq.orders")
	s.do(t, dlq+"discard --topic dlq.orders --filter offset=0", "orders/0/0")
	s.do(t, dlq+"redrive --topic dlq.orders --filter offset=1", "Replayed 1 ")
	s.do(t, dlq+"show --topic dlq.orders --filter offset=0", "engineer")
	s.do(t, asEngineer+"kubectl ackproxy explain orders/0/1", "engineer")
}

func (s teams) tryOtherTeam(t *testing.T) {
	consume(t, s.cluster, "dlq.letters", func(*kgo.Record) bool { return true })
	script(t, s.dir, asEngineer+"kubectl ackproxy report --records rejected --group mail -o json > theirs.jsonl; test -s theirs.jsonl")
	for command, want := range map[string]string{
		"dlq show --topic dlq.letters":                            "AUTHORIZATION_FAILED",
		"dlq discard --topic dlq.letters --all":                   "AUTHORIZATION_FAILED",
		"dlq redrive --topic dlq.letters":                         "AUTHORIZATION_FAILED",
		"dlq redrive --topic dlq.orders --to letters":             "AUTHORIZATION_FAILED",
		"dlq redrive --records theirs.jsonl --reread letters":     "AUTHORIZATION_FAILED",
		"explain letters --key key":                               "letters",
		"dlq show --topic dlq.letters --chart-namespace ackproxy": "a permission is missing",
		"dlq show --topic dlq.letters -n post":                    "a permission is missing",
		"pause mail -n post":                                      "a permission is missing",
	} {
		if out := s.do(t, asEngineer+"! kubectl ackproxy "+command, want); strings.Contains(out, "value-of-letters") {
			t.Errorf("%s shows the other team's record, want it refused", command)
		}
	}
}

func (s teams) upgradeGateway(t *testing.T) {
	const readme = "/helm/ackproxy/README.md"
	install := strings.NewReplacer("{1,2,3}", "{1}", "{kafka:9092}", "{"+nodeIP+":9092}",
		"host_pattern=kafka-{id}.kafka", "nodes.1="+nodeIP).Replace(blockOf(t, readme, "helm install"))
	const rollout = "\nkubectl rollout status -n kafka --timeout 120s deployment/gate-ackproxy\n"
	const pause = "ackproxy pause payouts --force --configmap kafka/"
	const status = rollout + `pod=$(kubectl get pods -n kafka --sort-by .metadata.creationTimestamp -o name | tail -n 1)
		kubectl exec -n kafka $pod -- /ackproxy status`
	const uninstall = "helm uninstall gate -n kafka; kubectl delete configmap -n kafka ackproxy-gateway-rules"

	for _, helm := range []string{"", "helm() { helm3 \"$@\"; }\n"} {
		s.do(t, helm+blockOf(t, readme, "create configmap")+install+rollout+pause+"ackproxy-gateway-rules", "The rule is active")
		s.do(t, helm+"helm upgrade gate ./helm/ackproxy -n kafka --reset-then-reuse-values --set podLabels.a=b"+status, "pause:payouts")
		s.do(t, helm+"helm rollback gate -n kafka"+status, "pause:payouts")
		script(t, s.dir, helm+uninstall)

		owned := strings.Replace(install, "--values deploy/kubernetes/gateway-rules-values.yaml", "--set-json 'rules=[]'", 1)
		s.do(t, helm+owned+rollout+pause+"gate-ackproxy-rules", "docs/gitops.md")
		s.do(t, helm+blockOf(t, "/docs/gitops.md", "current-rules.yaml")+status, "pause:payouts")
		script(t, s.dir, helm+uninstall)
	}
}
