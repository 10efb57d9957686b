//go:build k8s

package k8s

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const manifests = root + "/cmd/ackproxy/internal/inject/testdata/"

type object = map[string]any

// TestManifestsAsByPolicy: "ackproxy inject" changes a manifest in the same way as the admission policy changes its
// pods.
func TestManifestsAsByPolicy(t *testing.T) {
	install(t)
	namespace(t, "all", "ackproxy.io/inject=true")
	files, err := filepath.Glob(manifests + "*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no manifests: %v", err)
	}
	joined := 0
	for _, file := range append(files, manifests+"cases.txt") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		injected, _ := inject(t, string(text))
		byHand := pods(t, injected)
		for i, pod := range pods(t, string(text)) {
			byPolicy, byHand := create(t, pod), create(t, byHand[i])
			if !reflect.DeepEqual(byPolicy, byHand) {
				t.Errorf("%s\nby the policy %s\nby hand       %s", pod, encoded(t, byPolicy), encoded(t, byHand))
			}
			if strings.Contains(encoded(t, byPolicy), "ackproxy-admin") {
				joined++
			}
		}
	}
	if joined < 10 {
		t.Errorf("%d pods have a sidecar", joined)
	}
}

// inject runs the command, and returns the manifest and the texts of the warnings.
func inject(t *testing.T, manifest string) (out string, warnings []string) {
	t.Helper()
	out = run(t, manifest, ackproxy+" inject -f -")
	warning := regexp.MustCompile(`(?m)^warning: -: line \d+: [^:]+: (.*)\n`)
	for _, m := range warning.FindAllStringSubmatch(out, -1) {
		warnings = append(warnings, m[1])
	}
	return warning.ReplaceAllString(out, ""), warnings
}

// TestWarnedAsByPolicy: both give the same warnings, and kubectl shows them.
func TestWarnedAsByPolicy(t *testing.T) {
	install(t)
	until(t, "Warning", `{name: KAFKA_BOOTSTRAP_SERVERS, value: "SSL://a:1"}`)
	text, err := os.ReadFile(manifests + "cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(string(text), "---\n") {
		_, want := inject(t, document)
		_, got, _ := strings.Cut(run(t, document, "kubectl create --dry-run=server -f -"), ": ackproxy: ")
		if got, _, _ = strings.Cut(got, "\n"); got != strings.Join(want, "; ") {
			t.Errorf("got %q, want %q for\n%s", got, want, document)
		}
	}
}

// TestLargePodAndValues: the policies stay within the API server's cost limit, and use the values of the chart.
func TestLargePodAndValues(t *testing.T) {
	install(t, "--set", "imagePullSecrets[0].name=registry,stateSize=1.5Gi")
	env, containers := kafka, ""
	for i := range 300 {
		env += fmt.Sprintf(", {name: SOME_LONG_NAME_OF_A_SETTING_%d, value: %s}", i, strings.Repeat("x", 100))
	}
	for i := range 5 {
		containers += fmt.Sprintf("{name: c%d, image: a, env: [%s]},", i, env)
	}
	pod := `apiVersion: v1
kind: Pod
metadata: {name: p, labels: {ackproxy.io/inject: "true"}, annotations: {ackproxy.io/config: "policies: [{builtin: dlq}]"}}
spec: {containers: [` + containers + "]}"
	if got := run(t, pod, "kubectl create --dry-run=server -f - -o", "jsonpath={.spec.imagePullSecrets[*].name} {..sizeLimit}"); got != "registry 2560Mi" {
		t.Error(got)
	}
}

// TestRefusedAsByPolicy: if a pod lacks something, both refuse it with the same message.
func TestRefusedAsByPolicy(t *testing.T) {
	install(t)
	text, err := os.ReadFile(manifests + "refused.txt")
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(string(text), "---\n") {
		comment, _, _ := strings.Cut(document, "\n")
		want := "denied request: ackproxy: " + strings.TrimPrefix(comment, "# ") + "\n"
		if out, err := try(document, "kubectl", "create", "--dry-run=server", "-f", "-"); err == nil || !strings.HasSuffix(out, want) {
			t.Errorf("%v, want %q, got %q", err, want, out)
		}
	}
}

// pods returns the pods of a manifest as JSON. Each pod template counts as a pod.
func pods(t *testing.T, manifest string) (all []string) {
	t.Helper()
	for document := range strings.SplitSeq(manifest, "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatal(err)
		}
		at := o
		for _, key := range []string{"spec", "jobTemplate", "spec", "template"} {
			if next, ok := at[key].(object); ok && o["kind"] != "Pod" {
				at = next
			}
		}
		if at["spec"] == nil {
			continue
		}
		metadata, _ := at["metadata"].(object)
		metadata["name"] = "p"
		spec, _ := at["spec"].(object)
		all = append(all, encoded(t, object{"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
	}
	return all
}

// create returns the spec that the API server gives to a pod in the namespace "all". It replaces the random name of the
// token volume.
func create(t *testing.T, pod string) any {
	t.Helper()
	out, err := try(pod, "kubectl", "create", "--namespace", "all", "--dry-run=server", "-o", "json", "-f", "-")
	out = regexp.MustCompile(`(?m)^Warning: .*\n`).ReplaceAllString(out, "")
	var o object
	if err == nil {
		err = json.Unmarshal([]byte(regexp.MustCompile("kube-api-access-[a-z0-9]+").ReplaceAllString(out, "token")), &o)
	}
	if err != nil {
		t.Fatalf("%v\n%s\nof %s", err, out, pod)
	}
	spec, _ := o["spec"].(object)
	volumes, _ := spec["volumes"].([]any)
	slices.SortFunc(volumes, func(a, b any) int { return strings.Compare(encoded(t, a), encoded(t, b)) }) // puts the token volume first or last
	return spec
}

func encoded(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
