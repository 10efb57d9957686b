package helm

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const platformValues = "--set=audit.topic=audit,deadLetters.enabled=true,monitoring.enabled=true," +
	"live.enabled=true,live.kafkaClient.secret=reader,operator.enabled=true,operator.kafkaClient.secret=platform"

func TestTeamReleaseHasOnlyItsOperator(t *testing.T) {
	testenv.Needs(t, "Helm")
	shared := t.TempDir() + "/shared.yaml"
	const sharedUser = "operator: {cluster: {bootstrap: [kafka:9092], sasl: {mechanism: PLAIN, username: shared-user}}}"
	if err := os.WriteFile(shared, []byte(sharedUser), 0o600); err != nil {
		t.Fatal(err)
	}
	out, diag, err := injected(t, "--values", "golden/inject/values/all.yaml", "--values", shared,
		"--values", "../deploy/kubernetes/team-values.yaml")
	if strings.Contains(out, "shared-user") {
		t.Errorf("got the shared operator's user, want only the team's:\n%s", out)
	}
	if err != nil || strings.Count(out, "\nkind: ") != 1 || !strings.Contains(out, `secretName: "ackproxy-operator"`) {
		t.Errorf("got %v, %s and\n%s\nwant one PodTemplate with the team's Secret", err, diag, out)
	}
}

func TestChartPodsTakeSchedulingAndMetadata(t *testing.T) {
	testenv.Needs(t, "Helm")
	out, diag, err := injected(t, platformValues, "--set=nodeSelector.pool=my-pool,tolerations[0].key=my-taint",
		`--set=podLabels.a=my-label,podAnnotations.a=my-annotation,podLabels.app\.kubernetes\.io/name=my-name`)
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	for text, want := range map[string]int{"my-pool": 3, "my-taint": 3, "my-label": 3, "my-annotation": 3, "my-name": 0} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%s is in %d pods, want %d", text, got, want)
		}
	}
}

func TestChartPodsTakeTheirOwnCAAndUser(t *testing.T) {
	testenv.Needs(t, "Helm")
	const values = `--set-json=audit={"topic":"audit"},` +
		`live={"enabled":true,"ca":"configmap/trust/bundle.pem","cluster":{"bootstrap":["kafka:9093"]}},` +
		`operator={"enabled":true,"ca":"secret/cluster-ca","secret":"only-operator",` +
		`"cluster":{"sasl":{"mechanism":"SCRAM-SHA-512","username":"operator"}}}`
	for template, wants := range map[string][]string{
		"live": {`"tls":{"ca":"/secrets/kafka/bundle.pem"}`, `"configMap":{"items":[{"key":"bundle.pem"`, "mountPath: /secrets/kafka,"},
		"operator": {`"password_file":"/secrets/operator/password"`, `"tls":{"ca":"/secrets/kafka/ca.crt"}`,
			`"secretName":"cluster-ca"`, `secretName: "only-operator"`, "mountPath: /secrets/operator,"},
	} {
		out, diag, err := injected(t, values, "--show-only=templates/"+template+".yaml")
		for _, want := range wants {
			if err != nil || !strings.Contains(strings.ReplaceAll(out, `\"`, `"`), want) {
				t.Errorf("%s: got %v, want %s in\n%s%s", template, err, want, out, diag)
			}
		}
	}

	for more, want := range map[string]string{
		"--set=audit.secret=only-operator,audit.cluster.tls.ca=/secrets/audit/ca": "for the operator alone",
		"--set=operator.cluster.sasl.password_file=/elsewhere":                    "operator.secret is not used",
		"--set=operator.secret=,operator.cluster.tls.ca=/secrets/operator/ca":     "set operator.secret",
		"--set=operator.ca=cluster-ca":                                            "ca",
	} {
		if _, diag, err := injected(t, values, more); err == nil || !strings.Contains(diag, want) {
			t.Errorf("%s: got %v and %q, want a refusal with %q", more, err, diag, want)
		}
	}

	out, diag, err := injected(t, values, "--show-only=templates/operator.yaml")
	if _, pod, _ := strings.Cut(out, "\ntemplate:"); err != nil || strings.Contains(pod, "app.kubernetes.io/instance") {
		t.Errorf("got %v, want an operator's pod without the instance label:\n%s%s", err, out, diag)
	}
}

// The image's variables and defaults suit a proxy. Commands in the chart's own pods would warn of them.
func TestChartPodsDoNotLookLikeProxies(t *testing.T) {
	testenv.Needs(t, "Helm")
	const listener = `ACKPROXY_LISTEN_BOOTSTRAP .*\n *value: 127\.0\.0\.1:19092\n`
	for template, wants := range map[string][]string{
		"live":     {listener},
		"operator": {listener, `ACKPROXY_STATE_DIR .*\n *value: /var/lib/ackproxy\n`},
	} {
		out, diag, err := injected(t, platformValues, "--show-only=templates/"+template+".yaml")
		for _, want := range wants {
			if err != nil || !regexp.MustCompile(want).MatchString(out) {
				t.Errorf("%s: got %v, want %s in\n%s%s", template, err, want, out, diag)
			}
		}
	}
}
