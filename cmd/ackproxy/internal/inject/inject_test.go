package inject

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// TestGolden compares each manifest in testdata with the expected one. e2e/k8s compares the same manifests with the
// result of the admission policy.
func TestGolden(t *testing.T) {
	files, err := filepath.Glob("testdata/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no manifests: %v", err)
	}

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			manifest, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}

			got := mustInject(t, string(manifest)).Manifest
			golden := strings.TrimSuffix(file, ".yaml") + ".golden"
			if *update {
				if err := os.WriteFile(golden, got, 0o644); err != nil {
					t.Fatal(err)
				}
			}

			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if string(want) != string(got) {
				t.Errorf("not as in %s; make golden rewrites it:\n%s", golden, got)
			}

			again, err := Manifest(got, Options{})
			if err != nil || again.Changed != 0 || string(again.Manifest) != string(got) {
				t.Errorf("second injection: changed %d pods with error %v, want an identical manifest",
					again.Changed, err)
			}
		})
	}
}

// TestRefused checks that each pod is refused with the right message.
func TestRefused(t *testing.T) {
	text, err := os.ReadFile("testdata/refused.txt")
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(string(text), "---\n") {
		comment, _, _ := strings.Cut(document, "\n")
		want := strings.TrimPrefix(comment, "# ")
		if _, err := Manifest([]byte(document), Options{}); err == nil || !strings.HasSuffix(err.Error(), ": "+want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

// describe returns a pod as JSON, and a line "container NAME=value" for each variable. $(NAME) is replaced as the
// kubelet does it: from the entries before.
func describe(t *testing.T, manifest []byte) string {
	t.Helper()
	pod := mustMean(t, manifest)
	out, _ := json.Marshal(pod)
	for _, c := range append(objectList(childObject(pod, "spec")["initContainers"]),
		objectList(childObject(pod, "spec")["containers"])...) {
		var earlier []string
		for _, e := range objectList(c["env"]) {
			value := strings.NewReplacer(earlier...).Replace(stringField(e, "value"))
			earlier = append(earlier, "$("+stringField(e, "name")+")", value)
			out = fmt.Appendf(out, "\n%s %s=%s", c["name"], e["name"], value)
		}
	}

	return string(out)
}

func mustInject(t *testing.T, manifest string) Result {
	t.Helper()
	r, err := Manifest([]byte(manifest), Options{})
	if err != nil {
		t.Fatalf("injection failed: %v\n%s", err, manifest)
	}
	return r
}

func contains(t *testing.T, got string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
}

// TestCases: the comments of each pod are parts of its description, and all its warnings.
func TestCases(t *testing.T) {
	cases, err := os.ReadFile("testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}

	for document := range strings.SplitSeq(string(cases), "---\n") {
		r := mustInject(t, document)
		for line := range strings.SplitSeq(document, "\n") {
			if want, ok := strings.CutPrefix(line, "# warning: "); ok {
				contains(t, fmt.Sprint(r.Warnings), want)
			} else if want, ok := strings.CutPrefix(line, "# "); ok {
				contains(t, describe(t, r.Manifest), want)
			}
		}

		if again := mustInject(t, string(r.Manifest)); again.Changed > 0 ||
			len(r.Warnings) != strings.Count(document, "# warning") {
			t.Errorf("warnings %q, changed again: %d\n%s", r.Warnings, again.Changed, document)
		}
	}
}

const podSpec = `{containers: [{name: app, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka:9092"}]}]}`

func TestWorkloads(t *testing.T) {
	for manifest, want := range map[string]int{
		"kind: Rollout\nspec: {template: {spec: %}}":                                       1,
		"kind: ScaledJob\nspec: {jobTargetRef: {template: {spec: %}}}":                     1,
		"kind: Own\nspec: {workers: [{podTemplate: {spec: %}}, {podTemplate: {spec: %}}]}": 2,
		"kind: PodList\nitems: [{kind: Pod, spec: %}]":                                     1,
		"kind: Prometheus\nspec: %":                                                        0,
	} {
		r := mustInject(t, strings.ReplaceAll(manifest, "%", podSpec))
		if r.Changed != want || strings.Count(string(r.Manifest), "initContainers") != want ||
			(want == 0) != (len(r.Warnings) > 0) {
			t.Errorf("%s: got %d changed pods and warnings %q, want %d pods, and warnings only for 0",
				manifest, r.Changed, r.Warnings, want)
		}
	}
}

func TestNewAnnotationsOnAnInjectedManifest(t *testing.T) {
	injected := string(mustInject(t, "kind: Pod\nmetadata: {annotations: {a: b}}\nspec: "+podSpec).Manifest)
	r := mustInject(t,
		strings.Replace(injected, "a: b",
			`ackproxy.io/image: "new:2", set.ackproxy.io/listen.bootstrap: "127.0.0.1:1", ackproxy.io/config: "policies: [{name: a, builtin: dlq}]"`, 1))
	contains(t, describe(t, r.Manifest), `"image":"new:2"`, "app KAFKA_BOOTSTRAP_SERVERS=127.0.0.1:1",
		"ACKPROXY_UPSTREAM_BOOTSTRAP=kafka:9092", "1088Mi")
	if n := strings.Count(string(r.Manifest), "restartPolicy"); n != 1 {
		t.Errorf("sidecars: got %d, want 1", n)
	}
}

func TestConfigMapOfTheManifest(t *testing.T) {
	const pod = "kind: Pod\nspec:\n  containers:\n  - {name: app, envFrom: [{configMapRef: {name: m}}]}\n"
	const configMap = "---\nkind: ConfigMap\nmetadata: {name: m}\ndata: {KAFKA_BOOTSTRAP_SERVERS: 'a:1', KAFKA_SECURITY_PROTOCOL: SASL_SSL}"
	contains(t, describe(t, mustInject(t, pod+configMap).Manifest), "app KAFKA_SECURITY_PROTOCOL=SASL_PLAINTEXT",
		"TLS_ENABLED=true")
	contains(t, fmt.Sprint(mustInject(t, pod).Warnings), "no sidecar was added")
	_, err := Manifest([]byte(pod+"  - {name: b, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: 'b:1'}]}\n"+configMap),
		Options{})
	contains(t, fmt.Sprint(err), "two Kafka clusters")
}

func TestHostNetworkIsNotSkippedSilently(t *testing.T) {
	r := mustInject(t,
		"kind: Pod\nspec: {hostNetwork: true, containers: [{name: app, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: 'a:1'}]}]}")
	contains(t, fmt.Sprint(r.Changed, r.Warnings), "0 [", "Remove hostNetwork")
}

func TestStockDLQHasRoomForItsSpool(t *testing.T) {
	r := mustInject(t,
		"kind: Pod\nmetadata: {annotations: {ackproxy.io/config: 'policies: [{name: a, plugin: {stock: dlq}}]'}}\nspec: "+
			podSpec)
	contains(t, describe(t, r.Manifest), "1088Mi")
}
