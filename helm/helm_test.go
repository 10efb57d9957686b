// Package helm tests the charts: their rendered output, which is compared with golden files, and the values that they
// refuse.
package helm

import (
	"bytes"
	"crypto/x509"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const chart = "ackproxy"

var update = flag.Bool("update", false, "rewrite the golden files")

// helm runs the pinned version of Helm, without the user's configuration and without a cluster.
func helm(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	testenv.Needs(t, "Helm")
	home := t.TempDir()
	cmd := exec.Command("../.ci/tool", append([]string{"helm"}, args...)...)
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "HELM_") && !strings.HasPrefix(v, "KUBE") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	for _, v := range []string{"HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "KUBECONFIG"} {
		cmd.Env = append(cmd.Env, v+"="+filepath.Join(home, v))
	}
	var out, diag bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &diag
	err = cmd.Run()
	return out.String(), diag.String(), err
}

func template(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	return helm(t, append([]string{"template", "edge", chart, "--namespace", "kafka", "--kube-version", "1.33"}, args...)...)
}

// valueSets returns the files in golden/values. There must be at least one.
func valueSets(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("golden/values/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no value sets: %v", err)
	}
	return files
}

func TestLint(t *testing.T) {
	for _, values := range append(valueSets(t), filepath.Join(chart, "values.yaml")) {
		t.Run(filepath.Base(values), func(t *testing.T) {
			t.Parallel()
			out, diag, err := helm(t, "lint", "--strict", "--kube-version", "1.33", chart, "--values", values)
			if err != nil {
				t.Fatalf("%v\n%s%s", err, out, diag)
			}
		})
	}
}

func TestGolden(t *testing.T) {
	for _, values := range valueSets(t) {
		t.Run(filepath.Base(values), func(t *testing.T) {
			t.Parallel()
			got, diag, err := template(t, "--values", values)
			if err != nil {
				t.Fatalf("%v\n%s", err, diag)
			}
			checkConfig(t, got)
			golden := filepath.Join("golden", filepath.Base(values))
			if *update {
				if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if line, a, b := firstDifference(string(want), got); line > 0 {
				t.Errorf("%s:%d: want %q, rendered %q; make golden rewrites it", golden, line, a, b)
			}
		})
	}
}

// firstDifference returns the number of the first line that differs, and that line in a and b. It returns 0 if there is
// none.
func firstDifference(a, b string) (line int, inA, inB string) {
	as, bs := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range max(len(as), len(bs)) {
		inA, inB = "", ""
		if i < len(as) {
			inA = as[i]
		}
		if i < len(bs) {
			inB = bs[i]
		}
		if inA != inB || i >= len(as) || i >= len(bs) {
			return i + 1, inA, inB
		}
	}
	return 0, "", ""
}

// checkConfig checks that the rendered ConfigMap has a configuration with which ackproxy would run.
func checkConfig(t *testing.T, rendered string) {
	t.Helper()
	for object := range strings.SplitSeq(rendered, "\n---\n") {
		var o struct {
			Kind string
			Data map[string]string
		}
		if err := yaml.Unmarshal([]byte(object), &o); err != nil {
			t.Fatalf("%v\n%s", err, object)
		}
		if o.Kind != "ConfigMap" {
			continue
		}
		validate(t, o.Data["config.yaml"], nil)
		return
	}
	t.Error("no ConfigMap")
}

// secrets returns a directory with the files that the values mount at /secrets.
func secrets(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	ca := certgen.NewCA("test")
	gate := ca.Server([]string{"edge-ackproxy.kafka.svc"}, func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) })
	for name, text := range map[string][]byte{
		"kafka/password": []byte("secret\n"), "ca/ca.crt": ca.Cert, "gate/ca.crt": ca.Cert, "gate/tls.crt": gate.Cert, "gate/tls.key": gate.Key, "users/alice/tls.crt": nil,
		"certificate/tls.crt": gate.Cert, "certificate/tls.key": gate.Key,
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// validate checks that ackproxy would run with this configuration file and these environment variables. Each variable
// must be a setting of ackproxy.
func validate(t *testing.T, text string, env []string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.yaml")
	text = strings.ReplaceAll(text, "/secrets/", secrets(t)+"/")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "validate", "-c", file)
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "unknown variable") {
		t.Errorf("ackproxy validate: %v\n%s", err, out)
	}
}

// TestRefused makes one mistake at a time. The messages come from the schema or from the chart.
func TestRefused(t *testing.T) {
	tests := []struct{ name, set, want string }{
		{"no ids", "brokers.ids=null", "brokers.ids: list the ids of all brokers"},
		{"no upstream", "config.upstream.bootstrap=null", "config.upstream.bootstrap: set the address of Kafka"},
		{"unknown key", "replicas=2", "'replicas' not allowed"},
		{"unknown key of the configuration", "config.upstream.boostrap=x", "'boostrap' not allowed"},
		{"listener that nobody reaches", "config.listen.bootstrap=1.2.3.4:5", "cannot reach 1.2.3.4:5"},
		{"no port for probes", "config.admin.listen=none", "cannot reach none"},
		{"sni without a domain", "config.listen.mode=sni", "the mode sni needs it"},
		{"sni without TLS", "config.listen.mode=sni,config.listen.sni.domain=a.b", "sni needs TLS"},
		{"route without sni", "tlsRoute.enabled=true", "set config.listen.mode to sni"},
		{"certificate without an issuer", "certificate.enabled=true", "certificate.issuerRef.name"},
		{"metrics that nobody reaches", "networkPolicy.enabled=true,podMonitor.enabled=true", "networkPolicy.monitoring"},
		{"journal above its volume", "config.audit.journal.max_bytes=1GiB", "state.sizeLimit"},
		{"large id without a port", "brokers.ids={100001}", "config.listen.broker_ports.nodes"},
		{"node twice", "brokers.ids={1,1}", "items at 0 and 1 are equal"},
		{"node id", "brokers.ids={-1}", "minimum"},
		{"address without port", "config.upstream.bootstrap={kafka}", "/config/upstream/bootstrap/0"},
		{"decimal size", "config.protocol.max_frame=100MB", "'100MB' does not match pattern"},
		{"duration without unit", "config.drain.timeout=25", "/config/drain/timeout"},
		{"pattern without a port", "config.upstream.host_pattern=kafka-{id}.kafka", "/config/upstream/host_pattern"},
		{"no time to dial", "config.upstream.dial_timeout=0s", "/config/upstream/dial_timeout"},
		{"too many requests", "config.protocol.max_in_flight=2000000", "/config/protocol/max_in_flight"},
		{"key of another API", "config.protocol.txn_share_acknowledge.api_key=79", "/config/protocol/txn_share_acknowledge/api_key"},
		{"port of the host that clients are told", "config.listen.advertise=kafka.example.com:9092", "/config/listen/advertise"},
		{"policy without either", "config.policies[0].name=x", "missing property 'builtin'"},
		{"policy with a relative plugin", "config.policies[0].name=x,config.policies[0].plugin.path=p", "missing property 'sha256'"},
		{"file sink without path", "config.audit.sinks[0].type=file", "missing property 'path'"},
		{"unknown policy", "config.policies[0].name=x,config.policies[0].builtin=chaos", "/config/policies/0/builtin"},
		{"Kafka sink without topic", "config.audit.sinks[0].type=kafka", "missing property 'topic'"},
		{"no memory for frames", "config.protocol.max_buffered=0", "/config/protocol/max_buffered"},
		{"stdout sink with path", "config.audit.sinks[0].type=stdout,config.audit.sinks[0].path=/x", "'path' not allowed"},
		{"secret in the way of the configuration", "secretMounts[0].secret=x,secretMounts[0].path=/etc/ackproxy/x", "/secretMounts/0/path"},
		{"secret without a place", "secretMounts[0].secret=x", "missing property 'path'"},
		{"certificate without its key", "config.listen.tls.cert=/secrets/gate/tls.crt", "/config/listen/tls"},
		{"certificate that is no path", "config.upstream.tls.ca=ca.crt", "/config/upstream/tls/ca"},
		{"tag as digest", "image.digest=latest", "'latest' does not match pattern"},
		{"node port", "service.type=NodePort", "/service/type"},
		{"port beyond the last", "config.listen.broker_ports.base=65534", "broker 2 would get the port 65536"},
		{"port of the bootstrap listener", "config.listen.broker_ports.base=19090", "port 19092 is already the port of the bootstrap listener"},
		{"port of the admin listener", "config.listen.broker_ports.base=9463", "port 9464 is already the port of the admin listener"},
		{"port of the Service", "service.port=19102", "port 19102 is already the port of service.port"},
		{"volume of two", "state.persistence.enabled=true,state.persistence.existingClaim=c,replicaCount=2,config.upstream.host_pattern=k-{id}:1", "replicas cannot share a volume"},
		{"replicas that know no node", "replicaCount=2", "those of the brokers 1, 2 are missing. Set config.upstream.host_pattern"},
		{"label of the selector", `commonLabels.app\.kubernetes\.io/instance=x`, "/commonLabels/app.kubernetes.io~1instance"},
		{"label of the selector at pods", `podLabels.app\.kubernetes\.io/name=x`, "/podLabels/app.kubernetes.io~1name"},
		{"two secrets at one path", "secretMounts[0].secret=a,secretMounts[0].path=/s,secretMounts[1].secret=b,secretMounts[1].path=/s/",
			"secretMounts, extraVolumeMounts: /s is listed twice"},
		{"volume in the way of the state", "extraVolumeMounts[0].name=x,extraVolumeMounts[0].mountPath=/var/lib/ackproxy",
			"secretMounts, extraVolumeMounts: /var/lib/ackproxy is listed twice"},
		{"volume with a name of the chart's", "extraVolumes[0].name=state", "extraVolumes: state is listed twice"},
		{"variable twice", "extraEnv[0].name=A,extraEnv[1].name=A", "extraEnv: A is listed twice"},
		{"pull secret twice", "imagePullSecrets[0].name=a,imagePullSecrets[1].name=a", "imagePullSecrets: a is listed twice"},
		{"traffic policy without a load balancer", "service.externalTrafficPolicy=Local", "/service"},
		{"unknown affinity", "service.sessionAffinity=Cookie", "/service/sessionAffinity"},
		{"affinity for more than a day", "service.sessionAffinityTimeoutSeconds=86401", "/service/sessionAffinityTimeoutSeconds"},
		{"source range without a prefix", "service.type=LoadBalancer,service.loadBalancerSourceRanges={10.0.0.0}", "/service/loadBalancerSourceRanges/0"},
		{"less memory than asked for", "resources.limits.memory=32Mi", "resources.limits.memory: 32Mi is below the request of 64Mi"},
		{"less CPU than asked for", "resources.limits.cpu=50m", "resources.limits.cpu: 50m is below the request of 100m"},
		{"no name for a Service", "fullnameOverride=a.b", "fullnameOverride: a.b cannot be the name of a Service"},
		{"replicas that know one node", "replicaCount=2,config.upstream.nodes.1=kafka-1:9092", "those of the brokers 2 are missing"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			out, diag, err := template(t, "--set", "brokers.ids={1,2},config.upstream.bootstrap={kafka:9092}", "--set", test.set)
			if err == nil {
				t.Fatalf("not refused:\n%s", out)
			}
			if !strings.Contains(diag, test.want) {
				t.Errorf("want %q in:\n%s", test.want, diag)
			}
		})
	}
}

// The alerts are in no golden file, because they would be there a third time. Their templates are not Helm's.
func TestPrometheusRule(t *testing.T) {
	out, diag, err := template(t, "--values", "golden/values/minimal.yaml", "--set", "prometheusRule.enabled=true")
	if err != nil || !strings.Contains(out, "alert: DeadLettersStranded") || !strings.Contains(out, "{{ $labels.instance }}") {
		t.Errorf("%v\n%s%s", err, diag, out)
	}
}

// TestOwnVariables: a variable that the chart sets appears only once. A value in extraEnv takes precedence.
func TestOwnVariables(t *testing.T) {
	out, diag, err := template(t, "--values", "golden/values/minimal.yaml", "--set", "extraEnv[0].name=ACKPROXY_ADMIN_LISTEN,extraEnv[0].value=:9464")
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	if n := strings.Count(out, "name: ACKPROXY_ADMIN_LISTEN"); n != 1 || !strings.Contains(out, "value: :9464") || !strings.Contains(out, "name: ACKPROXY_LISTEN_BOOTSTRAP") {
		t.Errorf("%d times in\n%s", n, out)
	}
}

// TestReadmeCommand: the first command in the chart's README works, even if the namespace does not exist yet.
func TestReadmeCommand(t *testing.T) {
	testenv.Needs(t, "Helm")
	text, err := os.ReadFile(filepath.Join(chart, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile("(?s)```sh\nhelm install (.*?)```").FindSubmatch(text)
	if command == nil {
		t.Fatal("no helm install")
	}
	if !bytes.Contains(command[1], []byte("--create-namespace")) {
		t.Errorf("fails in a new cluster: %s", command[1])
	}
	cmd := exec.Command("sh", "-c", ".ci/tool helm template "+string(command[1]))
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("name: gate-ackproxy")) {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestReadme renders the values in the chart's README. Kubernetes objects on the page are only parsed.
func TestReadme(t *testing.T) {
	for i, block := range yamlOf(t, filepath.Join(chart, "README.md")) {
		var o struct{ Kind string }
		if err := yaml.Unmarshal([]byte(block), &o); err != nil {
			t.Errorf("%v\n%s", err, block)
			continue
		}
		if o.Kind != "" {
			continue
		}
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			values := filepath.Join(t.TempDir(), "values.yaml")
			if err := os.WriteFile(values, []byte(block), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, diag, err := template(t, "--values", "golden/values/minimal.yaml", "--values", values); err != nil {
				t.Errorf("%v\n%s\nof\n%s", err, diag, block)
			}
		})
	}
}

// yamlOf returns the YAML blocks of a document, and fails if there are none.
func yamlOf(t *testing.T, document string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?ms)^ *```yaml\n(.*?)^ *```$").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s shows no YAML", document)
	}
	return blocks
}

// TestPluginKeys: the schema knows each key of a plugin. The golden files have no plugin, because validate needs the
// program to exist.
func TestPluginKeys(t *testing.T) {
	const plugin = "config.policies[0].plugin."
	out, diag, err := template(t, "--values", "golden/values/minimal.yaml", "--set", "config.policies[0].name=x,"+plugin+"path=/p,"+plugin+"sha256="+
		strings.Repeat("0a", 32)+","+plugin+"args={-v},"+plugin+"env={HOME},"+plugin+"socket_dir=/var/lib/ackproxy,"+plugin+"files[0].path=/f,"+
		plugin+"files[0].sha256="+strings.Repeat("0b", 32))
	if err != nil || !strings.Contains(out, "socket_dir: /var/lib/ackproxy\n") {
		t.Errorf("%v\n%s%s", err, diag, out)
	}
}

// TestCertificateSubject: Java refuses a self-signed certificate without a subject, and cert-manager a common name of
// more than 64 bytes.
func TestCertificateSubject(t *testing.T) {
	long := strings.Repeat("k", 60) + ".example.com"
	for values, want := range map[string]string{
		"config.listen.advertise=kafka.example.com":                             `commonName: "kafka.example.com"`,
		"config.listen.advertise=10.0.0.1":                                      `commonName: "10.0.0.1"`,
		"config.listen.advertise=" + long:                                       `subject: {organizations: [ackproxy]}`,
		"certificate.extraDnsNames={k.example},config.listen.advertise=" + long: `commonName: "k.example"`,
	} {
		out, diag, err := template(t, "--values", "golden/values/minimal.yaml", "--show-only", "templates/certificate.yaml",
			"--set", "certificate.enabled=true,certificate.issuerRef.name=self-signed,"+values)
		if err != nil || !strings.Contains(out, "\n  "+want+"\n") {
			t.Errorf("%s: %v, want %s in\n%s%s", values, err, want, diag, out)
		}
	}
}

// TestNotes: the notes say what happens to the spool of a dead-letter policy, and what it means if no brokers are
// named.
func TestNotes(t *testing.T) {
	const onDisk, unknown = " keeps dead letters on the pod's disk", "WARNING: ackproxy does not know the addresses of the brokers"
	for values, want := range map[string][]string{
		"dlq": {"letters" + onDisk, "spooled" + onDisk, unknown}, "dlq-persistence": nil, "minimal": {unknown + " 1, 2, 3."}, "pattern": nil, "tls": nil,
	} {
		t.Run(values, func(t *testing.T) {
			t.Parallel()
			got := notes(t, "golden/values/"+values+".yaml")
			for _, text := range append(want, "bootstrap.servers=") {
				if !strings.Contains(got, text) {
					t.Errorf("%q is not there:\n%s", text, got)
				}
			}
			if n := strings.Count(got, onDisk) + strings.Count(got, "WARNING: "); n != len(want) {
				t.Errorf("%d remarks, want %d:\n%s", n, len(want), got)
			}
		})
	}
}

// TestNotesOfObjects: the notes warn about values that Kubernetes accepts but that cause problems later.
func TestNotesOfObjects(t *testing.T) {
	const budget = "WARNING: the PodDisruptionBudget blocks every eviction"
	for _, test := range []struct{ values, set, want, not string }{
		{"pattern", "podDisruptionBudget.enabled=true,podDisruptionBudget.minAvailable=1,replicaCount=1", budget, ""},
		{"pattern", "podDisruptionBudget.enabled=true,podDisruptionBudget.minAvailable=51%,replicaCount=2", budget, ""},
		{"pattern", "podDisruptionBudget.enabled=true,podDisruptionBudget.minAvailable=50%,replicaCount=2", "", budget},
		{"pattern", "podDisruptionBudget.enabled=true,podDisruptionBudget.maxUnavailable=0", budget, ""},
		{"pattern", "podDisruptionBudget.enabled=true,replicaCount=1", "", budget},
		{"pattern", "podDisruptionBudget.minAvailable=1,replicaCount=1", "", budget},
		{"persistence", "", "set state.persistence.existingClaim=edge-ackproxy.", ""},
		{"claim", "", "", "If you change nameOverride"},
		{"full", "", "get service kafka-gate --watch", budget},
		{"tls", "", "The certificate in /secrets/gate/tls.crt must be for edge-ackproxy.", ""},
		{"production", "", "bootstrap.servers=bootstrap.kafka.example.com:443\n  security.protocol=SSL", "WARNING"},
		{"minimal", "", "", "security.protocol"},
	} {
		t.Run(test.values+" "+test.set, func(t *testing.T) {
			t.Parallel()
			got := notes(t, "golden/values/"+test.values+".yaml", "--set", test.set)
			if !strings.Contains(got, test.want) || test.not != "" && strings.Contains(got, test.not) {
				t.Errorf("want %q, not %q:\n%s", test.want, test.not, got)
			}
		})
	}
}

// notes renders NOTES.txt as part of an object, because helm renders it only with a cluster.
func notes(t *testing.T, values string, more ...string) string {
	t.Helper()
	dir := t.TempDir()
	text, err := os.ReadFile(filepath.Join(chart, "templates", "NOTES.txt"))
	err = errors.Join(err, os.CopyFS(dir, os.DirFS(chart)), os.WriteFile(filepath.Join(dir, "notes"), text, 0o600),
		os.WriteFile(filepath.Join(dir, "templates", "notes.yaml"), []byte("notes: {{ tpl (.Files.Get \"notes\") . | quote }}\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	out, diag, err := helm(t, append([]string{"template", "edge", dir, "--kube-version", "1.33", "--values", values, "--show-only", "templates/notes.yaml"}, more...)...)
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	var o struct{ Notes string }
	if err := yaml.Unmarshal([]byte(out), &o); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return o.Notes
}
