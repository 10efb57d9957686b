package celtest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

const manifests = root + "/cmd/ackproxy/internal/inject/testdata/"

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// pods returns the pods of a manifest. Each pod template counts as a pod.
func pods(t *testing.T, manifest string) (all []*corev1.Pod) {
	t.Helper()
	for _, document := range documents(t, manifest) {
		var object map[string]any
		if err := json.Unmarshal(document, &object); err != nil {
			t.Fatal(err)
		}
		for _, path := range [][]string{nil, {"spec", "template"}, {"spec", "jobTemplate", "spec", "template"}} {
			template, _, _ := unstructured.NestedMap(object, path...)
			if _, found, _ := unstructured.NestedSlice(template, "spec", "containers"); !found {
				continue
			}
			var pod corev1.Pod
			if err := runtime.DefaultUnstructuredConverter.FromUnstructured(template, &pod); err != nil {
				t.Fatal(err)
			}
			all = append(all, &pod)
		}
	}
	return all
}

// command is the program ackproxy.
type command string

func build(t *testing.T) command {
	t.Helper()
	program := filepath.Join(t.TempDir(), "ackproxy")
	if _, stderr, err := run("", "go", "build", "-buildvcs=false", "-o", program, "./cmd/ackproxy"); err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	return command(program)
}

var warningLine = regexp.MustCompile(`(?m)^warning: -: line \d+: [^:]+: (.*)$`)

// inject returns the changed manifest, and the texts of the warnings.
func (c command) inject(t *testing.T, manifest string, flags ...string) (injected string, warned []string) {
	t.Helper()
	injected, stderr, err := run(manifest, append([]string{string(c), "inject", "-f", "-"}, flags...)...)
	if err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	for _, m := range warningLine.FindAllStringSubmatch(stderr, -1) {
		warned = append(warned, m[1])
	}
	return injected, warned
}

// TestAsByCommand checks that the policies and "ackproxy inject" agree about the manifests of the command's own tests.
func TestAsByCommand(t *testing.T) {
	s, ackproxy := install(t), build(t)

	t.Run("pods", func(t *testing.T) { comparePods(t, s, ackproxy) })

	values, _ := filepath.Glob(manifests + "values/*.yaml")
	if len(values) == 0 {
		t.Fatal("no values files")
	}
	for _, file := range append(values, root+"/helm/golden/inject/values/all.yaml") {
		t.Run(filepath.Base(file), func(t *testing.T) {
			flags := []string{"--values", strings.TrimPrefix(file, root+"/")}
			comparePods(t, install(t, flags...), ackproxy, flags...)
		})
	}

	t.Run("warnings", func(t *testing.T) {
		for document := range strings.SplitSeq(read(t, manifests+"cases.txt"), "---\n") {
			_, want := ackproxy.inject(t, document)
			warned, err := s.create(pods(t, document)[0], plain)
			_, got, _ := strings.Cut(strings.Join(warned, "\n"), ": ackproxy: ")
			if err != nil || got != strings.Join(want, "; ") {
				t.Errorf("%v, got %q, want %q for\n%s", err, warned, want, document)
			}
		}
	})

	t.Run("refusals", func(t *testing.T) {
		for document := range strings.SplitSeq(read(t, manifests+"refused.txt"), "---\n") {
			comment, _, _ := strings.Cut(document, "\n")
			want := "denied request: ackproxy: " + strings.TrimPrefix(comment, "# ")
			if _, err := s.create(pods(t, document)[0], plain); err == nil || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

// comparePods compares the pods from the policies with those from the command, which gets flags.
func comparePods(t *testing.T, s *server, ackproxy command, flags ...string) {
	files, _ := filepath.Glob(manifests + "*.yaml")
	sidecars := 0
	for _, file := range append(files, manifests+"cases.txt") {
		manifest := read(t, file)
		injected, _ := ackproxy.inject(t, manifest, flags...)
		byCommand := pods(t, injected)
		for i, pod := range pods(t, manifest) {
			if _, err := s.create(pod, labelled); err != nil {
				t.Fatalf("pod %d of %s: %v", i+1, file, err)
			}
			// The command's pod does not pass the policies, which would add a sidecar that it lacks.
			if diff := cmp.Diff(byCommand[i].Spec, pod.Spec, cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("pod %d of %s, - by the command, + by the policies:\n%s", i+1, file, diff)
			}
			delete(pod.Annotations, "ackproxy.io/warnings")              // the command prints them instead
			delete(byCommand[i].Annotations, "ackproxy.io/original-env") // a pod cannot lose its sidecar
			if diff := cmp.Diff(byCommand[i].Annotations, pod.Annotations, cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("the annotations of pod %d of %s, - by the command, + by the policies:\n%s", i+1, file, diff)
			}
			if slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == "ackproxy" }) {
				sidecars++
			}
		}
	}
	if sidecars < 10 {
		t.Errorf("%d pods have a sidecar", sidecars)
	}
}
