package helm

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const injectChart = "ackproxy-inject"

func injected(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	return helm(t, append([]string{"template", "inject", injectChart, "--namespace", "ackproxy", "--kube-version", "1.36"}, args...)...)
}

// TestInjectGolden compares the objects with golden/inject. The sidecar with default values must be the same as the one
// from "ackproxy inject".
func TestInjectGolden(t *testing.T) {
	testenv.Needs(t, "Helm")
	for file, render := range map[string]func() (string, string, error){
		"golden/inject/default.yaml":                   func() (string, string, error) { return injected(t) },
		"golden/inject/values.yaml":                    func() (string, string, error) { return injected(t, "--values", "golden/inject/values/all.yaml") },
		"golden/inject/page.yaml":                      func() (string, string, error) { return renderPage(t) },
		"../cmd/ackproxy/internal/inject/sidecar.yaml": func() (string, string, error) { return sidecar(t) },
	} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			got, diag, err := render()
			if err != nil {
				t.Fatalf("%v\n%s", err, diag)
			}
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if line, a, b := firstDifference(string(want), got); line > 0 {
				t.Errorf("%s:%d: want %q, rendered %q; make golden rewrites it", file, line, a, b)
			}
		})
	}
}

// sidecar renders the sidecar alone, and the values. In the chart, it is part of the expressions of a policy.
func sidecar(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	dir := t.TempDir()
	err = errors.Join(os.CopyFS(dir, os.DirFS(injectChart)),
		os.WriteFile(filepath.Join(dir, "templates", "alone.yaml"), []byte(`{{ include "inject.sidecar" . }}{{ toYaml (dict "values" .Values) | nindent 0 }}`), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return helm(t, append([]string{"template", "inject", dir, "--kube-version", "1.36", "--show-only", "templates/alone.yaml"}, args...)...)
}

// TestInjectSettings: ackproxy would start with the environment from the chart.
func TestInjectSettings(t *testing.T) {
	out, diag, err := sidecar(t, "--values", "golden/inject/values/all.yaml")
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	var o struct {
		Container struct {
			Env []struct{ Name, Value string }
		}
	}
	if err := yaml.Unmarshal([]byte(out), &o); err != nil || len(o.Container.Env) == 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	var env []string
	for _, v := range o.Container.Env {
		env = append(env, v.Name+"="+strings.NewReplacer("/secrets/audit", secrets(t)+"/kafka", "/secrets/dlq", secrets(t)+"/kafka").Replace(v.Value))
	}
	validate(t, "", env)
}

// TestInjectRefused: the chart refuses values with which the sidecars could not start, and clusters without the
// necessary API.
func TestInjectRefused(t *testing.T) {
	for _, test := range []struct{ arg, value, want string }{
		{"--set", `settings.listen\.bootstrap=19092`, "listen.bootstrap"},
		{"--set", "image.digest=abc", "digest"},
		{"--set", "chaos.protect={group:payments-.*}", "chaos/protect"},
		{"--set", "audit.stdout=unsent", "audit.topic is missing"},
		{"--set", "audit.secret=s", "audit.topic is missing"},
		{"--set", "audit.topic=a,audit.secret=s", "audit.secret is not used"},
		{"--set", "audit.topic=a,audit.cluster.sasl.username=u", "set audit.secret"},
		{"--set", "audit.topic=a,live.enabled=true", "needs the brokers"},
		{"--set", "audit.topic=a,audit.cluster.bootstrap={k:1},live.enabled=true,live.source.tls.ca=/secrets/audit/ca.crt", "set live.secret"},
		{"--set", "resources.limits.memory=48Mi", "48Mi is below the request of 64Mi; lower resources.requests.memory too"},
		{"--set", "resources.limits.cpu=1,resources.requests.cpu=1500m", "resources.limits.cpu: 1 is below"},
		{"--set", "deadLetters.enabled=true,deadLetters.secret=s", "deadLetters.secret is not used"},
		{"--set", "deadLetters.enabled=true,deadLetters.config.cluster.sasl.username=u", "set deadLetters.secret"},
		{"--set", "deadLetters.enabled=true,deadLetters.config.create.partition=3", "partition"},
		{"--set", "deadLetters.enabled=true,deadLetters.config.spool.max_bytes=1Gb", "max_bytes"},
		{"--set", `settings.drain\.timout=5s`, "settings.drain.timout: unknown setting (write one of drain.timeout, "},
		{"--set", "audit.topic=a,audit.cluster.tls.cas=/a", "'cas' not allowed"},
		{"--set", "live.cluster.sasl.usernam=u", "'usernam' not allowed"},
		{"--set", "resources.limits.memroy=1Gi", "'memroy' not allowed"},
		{"--set", `defaultAnnotations.ackproxy\.io/ca=kafka-ca`, "does not match pattern"},
		{"--set", "unknown=1", "unknown"},
		{"--kube-version", "1.28", "incompatible"},
	} {
		t.Run(test.value, func(t *testing.T) {
			t.Parallel()
			if out, diag, err := injected(t, test.arg, test.value); err == nil || !strings.Contains(diag, test.want) {
				t.Errorf("%v, want %q in\n%s%s", err, test.want, diag, out)
			}
		})
	}
}

// preflight returns the arguments and the environment of the Job that checks the values, or nothing if there is none.
func preflight(t *testing.T, values string) (args, env []string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(file, []byte(values), 0o600); err != nil {
		t.Fatal(err)
	}
	out, diag, err := injected(t, "--values", file)
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	_, text, found := strings.Cut(out, "kind: Job\n") // Helm puts hooks last
	if !found {
		return nil, nil
	}
	var job struct {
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
	if err := yaml.Unmarshal([]byte(text), &job); err != nil || strings.Contains(text, "secretName") {
		t.Fatalf("%v\n%s", err, text)
	}
	container := job.Spec.Template.Spec.Containers[0]
	for _, v := range container.Env {
		env = append(env, v.Name+"="+strings.ReplaceAll(v.Value, "/etc/ackproxy/stand-in", file))
	}
	return container.Args, env
}

// TestPreflightScope: the Job asks nothing of a namespace that the values do not show it to have.
func TestPreflightScope(t *testing.T) {
	const page, letters = "live: {enabled: true, cluster: {bootstrap: [a.b:1]}}\n", "deadLetters: {enabled: true}\n"
	digest := "image: {digest: 'sha256:" + strings.Repeat("0", 64) + "'}"
	audit := func(address string) string { return "audit: {topic: a, cluster: {bootstrap: [" + address + "]}}\n" }
	for values, want := range map[string]string{
		audit("a.b:2"): "",
		letters + "imagePullSecrets: [{name: r}]":             "",
		audit("a.b:2") + page + "preflight: {enabled: false}": "",
		audit("a.b:2") + letters:                              "validate",
		audit("a.b:2") + page + "image: {tag: 0.1.0}":         "validate --dial a.b:1 --dial a.b:2",
		audit("a.b:2") + page + "image: {tag: own}":           "validate --dial a.b:1 --dial a.b:2",
		audit("a.b:2") + page + digest:                        "validate --dial a.b:1 --dial a.b:2",
		audit("a.b:2") + "live: {enabled: true}":              "validate --dial a.b:2",
		audit("SSL://a.b:2") + page:                           "validate --dial a.b:1 --dial SSL://a.b:2",
		audit("c.d:2") + page:                                 "validate --dial a.b:1",
		audit("c.d:2, c.e:2") + page + letters:                "validate --dial a.b:1 --dial c.d:2,c.e:2",
		audit("kafka:2") + page + letters:                     "validate --dial a.b:1",
	} {
		if args, _ := preflight(t, values); strings.Join(args, " ") != want {
			t.Errorf("%q, want %q for\n%s", args, want, values)
		}
	}
}

// TestPreflightSettings: the Job finds mistakes in the values, but needs no file that only the pods have.
func TestPreflightSettings(t *testing.T) {
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	const letters = "deadLetters: {enabled: true}\n"
	for values, want := range map[string]string{
		letters + "audit: {topic: a, create: {retention: 7days}}":       "7days",
		letters + "settings: {drain.timeout: soon}":                     "soon",
		"deadLetters: {enabled: true, config: {topic: 'dead.{topic}'}}": "allowed_prefix",
		letters + `settings: {upstream.tls.ca: /secrets/kafka/ca.crt, upstream.tls.server_name: k, upstream.bootstrap: "k:1"}
audit: {topic: a, secret: s, cluster: {bootstrap: ["SSL://k:1"], sasl: {mechanism: PLAIN, username: u},
  tls: {ca: /secrets/audit/ca.crt, cert: /secrets/audit/tls.crt, key: /secrets/audit/tls.key}}}`: "",
		`deadLetters: {enabled: true, config: {cluster: {sasl: {mechanism: OAUTHBEARER, aws_region: eu-west-1}}}}
audit: {topic: a, cluster: {bootstrap: ["k:1"], sasl: {mechanism: OAUTHBEARER, aws_region: eu-west-1}}}`: "",
	} {
		args, env := preflight(t, values)
		cmd := exec.Command(program, args...)
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); (err == nil) != (want == "") || !strings.Contains(string(out), want) {
			t.Errorf("%v, want %q in\n%s\nfor\n%s", err, want, out, values)
		}
	}
}

// TestLiveSource: the page gets live.source as a file that ackproxy can read, with a Secret that only the source needs.
func TestLiveSource(t *testing.T) {
	out, diag, err := injected(t, "--show-only", "templates/live.yaml", "--set",
		"audit.topic=a,audit.cluster.bootstrap={audit:9092},live.enabled=true,live.secret=reader,live.groups={billing,orders-*},live.source.bootstrap={kafka:9092},"+
			"live.source.sasl.mechanism=PLAIN,live.source.sasl.username=u,live.source.sasl.password_file=/secrets/audit/source")
	var deployment struct {
		Spec struct {
			Template struct {
				Metadata struct{ Annotations map[string]string }
			}
		}
	}
	_, last, _ := strings.Cut(out, "kind: Deployment\n") // Helm puts the Service first
	if err != nil || yaml.Unmarshal([]byte(last), &deployment) != nil {
		t.Fatalf("%v\n%s%s", err, diag, out)
	}
	source, mistakes := settings.Read[kafkaclient.Cluster]([]byte(deployment.Spec.Template.Metadata.Annotations["ackproxy.io/source"]))
	if mistakes.Err() != nil || source.SASL == nil || len(source.Bootstrap) != 1 {
		t.Errorf("%+v, %v", source, mistakes.Err())
	}
	for _, want := range []string{`"--group=billing", "--group=orders-*"`, "--source, /etc/ackproxy-live/source.yaml", "mountPath: /etc/ackproxy-live", `secretName: "reader"`} {
		if !strings.Contains(out, want) {
			t.Errorf("no %s in\n%s", want, out)
		}
	}
}

func TestLiveKnowsTheDLQTopics(t *testing.T) {
	const base = "audit.topic=a,audit.cluster.bootstrap={audit:9092},live.enabled=true,deadLetters.enabled=true"
	for config, want := range map[string]string{
		`{}`: `":9464"]`,
		`{"topic":"{topic}-dlt","rules":[{"topic":"failed"}]}`: `"--dlq-topic={topic}-dlt", "--dlq-topic=failed", "--dlq-topic=dlq.*"]`,
	} {
		out, diag, err := injected(t, "--show-only", "templates/live.yaml", "--set", base,
			"--set-json", "deadLetters.config="+config)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("%s: got the error %v, want %s in\n%s%s", config, err, want, diag, out)
		}
	}
}

// TestMonitoring: Prometheus finds the port that sidecars and the page have, and gets all alerts.
func TestMonitoring(t *testing.T) {
	out, diag, err := injected(t, "--show-only", "templates/monitoring.yaml", "--set", "monitoring.enabled=true,monitoring.labels.release=stack")
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	rules, err := os.ReadFile("../deploy/prometheus/rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{"- port: ackproxy-admin\n": 1, "release: stack\n": 2, "- alert: ": strings.Count(string(rules), "- alert: ")} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q is there %d times, want %d", text, got, want)
		}
	}
}

// TestOlderCluster: the chart has all but its admission policies, and still checks the values.
func TestOlderCluster(t *testing.T) {
	older := []string{"--kube-version", "1.29", "--values", "golden/inject/values/all.yaml", "--set", "monitoring.enabled=true"}
	out, diag, err := injected(t, older...)
	if err != nil || strings.Contains(out, "admissionregistration") {
		t.Fatalf("%v\n%s%s", err, diag, out)
	}
	for _, kind := range []string{"Deployment", "Service", "Job", "PodMonitor", "PrometheusRule"} {
		if !strings.Contains(out, "\nkind: "+kind+"\n") {
			t.Errorf("there is no %s", kind)
		}
	}
	if _, diag, err := injected(t, "--kube-version", "1.35", "--set", `settings.log\.levl=debug`); err == nil || !strings.Contains(diag, "log.level") {
		t.Errorf("a misspelt setting: %v\n%s", err, diag)
	}
}

// TestLabelsAreMerged: server-side apply refuses a key that is written twice.
func TestLabelsAreMerged(t *testing.T) {
	const version = `commonLabels.app\.kubernetes\.io/version=mine`
	for _, args := range [][]string{
		{injectChart, "--set", version},
		{"ackproxy", "--values", "golden/values/minimal.yaml", "--set", version + ",commonLabels.team=a,podLabels.team=b,podAnnotations.checksum/config=c"},
	} {
		out, diag, err := helm(t, append([]string{"template", "a", "--kube-version", "1.36"}, args...)...)
		if err != nil {
			t.Fatalf("%v\n%s", err, diag)
		}
		for document := range strings.SplitSeq(out, "\n---\n") {
			if err := yaml.Unmarshal([]byte(document), new(any)); err != nil {
				t.Errorf("%s: %v", args[0], err)
			}
		}
	}
}

func TestInjectLint(t *testing.T) {
	if out, diag, err := helm(t, "lint", "--strict", "--kube-version", "1.36", injectChart); err != nil {
		t.Errorf("%v\n%s%s", err, out, diag)
	}
}

func TestOperatorHasItsOwnSecret(t *testing.T) {
	testenv.Needs(t, "Helm")
	const values = "--values=../cmd/ackproxy/internal/inject/testdata/values/properties.yaml"
	out, diag, err := injected(t, values, "--set=operator.kafkaClient.secret=only-operator")
	if err != nil || !strings.Contains(out, "kind: PodTemplate") {
		t.Fatalf("got %v, want a PodTemplate\n%s", err, diag)
	}
	for object := range strings.SplitSeq(out, "\n---\n") {
		if strings.Contains(object, "only-operator") != strings.Contains(object, "kind: PodTemplate") {
			t.Errorf("want the operator's Secret in the PodTemplate alone, got\n%s", object)
		}
	}

	for _, shared := range []string{"ackproxy-proxy", "ackproxy-reader"} {
		_, diag, err := injected(t, values, "--set=operator.kafkaClient.secret="+shared)
		if err == nil || !strings.Contains(diag, "for the operator alone") {
			t.Errorf("%s: got %v and %q, want a refusal", shared, err, diag)
		}
	}
}

func TestOperatorGetsRoutingWithoutCredentials(t *testing.T) {
	testenv.Needs(t, "Helm")
	const routing = `{"rules":[{"match":{"group":"billing"},"topic":"dlq.billing","cluster":"far"}],"clusters":{"far":{
		"bootstrap":["far:9092"],"sasl":{"mechanism":"PLAIN","username":"sidecar","password_file":"/secrets/dlq/far"}}}}`
	out, diag, err := injected(t, "--values=../cmd/ackproxy/internal/inject/testdata/values/properties.yaml",
		"--set=deadLetters.secret=dlq", "--set-json=deadLetters.config="+routing, "--show-only=templates/operator.yaml")
	if err != nil {
		t.Fatalf("got %v, want a PodTemplate\n%s", err, diag)
	}

	for _, want := range []string{`"clusters":{"far":{"bootstrap":["far:9092"]}}`, `"topic":"dlq.billing"`} {
		if !strings.Contains(strings.ReplaceAll(out, `\"`, `"`), want) {
			t.Errorf("got\n%s\nwant %s", out, want)
		}
	}
}
