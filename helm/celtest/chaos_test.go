package celtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestChaos checks that only the values allow faults, both with the policies and with the command.
func TestChaos(t *testing.T) {
	const manifest = `
kind: Pod
metadata:
  namespace: %q
  labels: {ackproxy.io/inject: "true"}
  annotations: {ackproxy.io/upstream: "kafka:9092"}
spec: {containers: [{name: a}]}`
	file := filepath.Join(t.TempDir(), "values.yaml")
	values := "chaos: {namespaces: [" + labelled + `], protect: ["group:payments-*", "principal:User:CN=O'Neil & Co\\"]}`
	if err := os.WriteFile(file, []byte(values), 0o600); err != nil {
		t.Fatal(err)
	}
	s, ackproxy := install(t, "--values", file), build(t)
	for namespace, want := range map[string][]string{
		plain:    nil,
		labelled: {"--allow-chaos", "--chaos-protect=group:payments-*", `--chaos-protect=principal:User:CN=O'Neil & Co\`},
	} {
		text := fmt.Sprintf(manifest, namespace)
		admitted := pods(t, text)[0]
		admitted.Annotations["ackproxy.io/config"] = "chaos: {allowed: true}" // the command refuses this unknown key
		if _, err := s.create(admitted, namespace); err != nil {
			t.Fatal(err)
		}
		once, _ := ackproxy.inject(t, text, "--values", file)
		twice, _ := ackproxy.inject(t, once, "--values", file)
		for _, pod := range append(pods(t, once+"\n---\n"+twice), admitted) {
			if got := pod.Spec.InitContainers[0].Args[3:]; !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", namespace, got, want)
			}
		}
		if _, warned := ackproxy.inject(t, once); strings.Contains(fmt.Sprint(warned), "still allows faults") != (want != nil) {
			t.Errorf("%s, again without values: %q", namespace, warned)
		}
		if off, _ := ackproxy.inject(t, once, "--values", "helm/ackproxy-inject/values.yaml"); strings.Contains(off, "--allow-chaos") {
			t.Errorf("the default values allow faults:\n%s", off)
		}
	}
	unknown, warned := ackproxy.inject(t, fmt.Sprintf(manifest, ""), "--values", file)
	if strings.Contains(unknown, "--allow-chaos") || !strings.Contains(fmt.Sprint(warned), "names no namespace") {
		t.Errorf("without a namespace: %q\n%s", warned, unknown)
	}
}
