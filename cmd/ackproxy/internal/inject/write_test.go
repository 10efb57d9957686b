package inject

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"strings"
	"testing"

	kubernetes "sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

func mustMean(t *testing.T, manifest []byte) (o object) {
	t.Helper()
	if err := kubernetes.Unmarshal(manifest, &o); err != nil {
		t.Fatalf("parsing the manifest: %v\n%s", err, manifest)
	}
	return o
}

// awkward has values that YAML libraries read or write in different ways. § stands for a comment.
var awkward = []string{
	"yes §", "No", "on", `"yes"`, "y", "~", "", "0644 §", "0o17", "1e3", "1.10", "!!str 1.10", "1_000", "12:30",
	"2026-01-02", "9007199254740993", "=",
	"a\tb", "'a\tb' §", `"\u2028\x01"`, "é \U0001f600", "\"a\n b\"", "a\n b\n\n c", "!!binary aGk=", "!!float 1",
	"| §\n a\tb \n\n", "|+\n a\n", "|-\n a\n # text", "> §\n a\n b\n\n  c\n d", ">-\n\n a", "|2\n   a\n  b",
	"[curl, http://localhost:8080/health] §", "[-f, -]", "[a:, b]", "{a: , on: off, 1: 2} §", "[] §", "{} §",
	"[\n a, §\n b §\n ]",
	"*shared §", "{<<: *shared, z: 1}", "§\n <<: *shared §\n z: 1", "§\n - a §\n §\n - - b", "\n a: 1\n §\n",
}

func randomPod(r *rand.Rand) string {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	fields := func(indent, prefix string) (out string) {
		for i := range r.IntN(4) {
			out += pick("", "", "\n", indent+"§\n") + fmt.Sprintf("%s%s%d: %s\n",
				indent, prefix, 9-i, strings.ReplaceAll(pick(awkward...), "\n", "\n"+indent))
		}
		return out
	}

	pod := pick("", "§\n", "§\n\n") + "kind: Pod\nshared: &shared {a: yes}\n" + fields("", "key_a") + "spec: §\n" +
		fields("  ", "key_b") +
		"  containers:\n  §\n  - name: app §\n" + pick("", "    <<: *shared §\n") + fields("    ", "key_c") +
		"    env: &env" + pick(" [{name: KAFKA_BOOTSTRAP_SERVERS, value: kafka:9092}] §\n",
		"\n    §\n    - name: KAFKA_BOOTSTRAP_SERVERS §\n      §\n      value: kafka:9092 §\n    §\n",
		"\n      - {value: 'kafka:9092', name: KAFKA_BOOTSTRAP_SERVERS} §\n") +
		"  volumes: " + pick("[] §\n", "[{name: own}] §\n", "§\n  - name: own §\n") +
		pick("", "copy: *env §\nagain: *env\n") + fields("", "key_d") + pick("", "§\n")

	for i := 0; strings.Contains(pod, "§"); i++ {
		pod = strings.Replace(pod, "§", fmt.Sprintf("# comment %d.", i), 1)
	}
	return pod
}

// Without the additions, the output means to Kubernetes what the input meant. It has all comments, and the same order.
func TestOnlyAdditions(t *testing.T) {
	comment, key := regexp.MustCompile(`# comment \d+\.`), regexp.MustCompile(`key_\w+`)
	for seed := uint64(0); seed < uint64(testenv.Rounds(500, 80)) && !t.Failed(); seed++ {
		in := randomPod(rand.New(rand.NewPCG(seed, 0)))
		out := mustInject(t, in).Manifest
		got := mustMean(t, out)
		spec := childObject(got, "spec")
		delete(spec, "initContainers")
		contains(t, toJSON(got["metadata"]),
			toJSON(object{"annotations": object{safeToEvict: stateVolume, markedAnnotation: "true"}}))
		delete(got, "metadata")
		spec["volumes"] = spec["volumes"].([]any)[:len(objectList(spec["volumes"]))-len(
			objectList(chartDefaults()["volumes"]))]
		address := objectList(objectList(spec["containers"])[0]["env"])[0]
		contains(t, stringField(address, "value"), "127.0.0.1:19092")
		address["value"] = "kafka:9092"
		contains(t, string(out), comment.FindAllString(in, -1)...)

		if t.Failed() || !reflect.DeepEqual(got, mustMean(t, []byte(in))) ||
			!reflect.DeepEqual(key.FindAllString(in, -1), key.FindAllString(string(out), -1)) {
			t.Errorf("seed %d:\n%s\nbecame\n%s", seed, in, out)
		}
	}
}

func TestFormsOfAManifest(t *testing.T) {
	const kept = "kind: Pod # a comment\nmode: 0644\nflag: yes\ntag: !!str 1.10\n"
	const manifest = "kind: Service\n---\n" + kept + "wrapped: \"a\n  b\"\nspec: " + podSpec
	want := string(mustInject(t, manifest).Manifest)
	contains(t, want, kept, `"a b"`)

	for name, form := range filestest.Forms(manifest) {
		if got := string(mustInject(t, string(form)).Manifest); got != want {
			t.Errorf("manifest as %s: got\n%s\nwant\n%s", name, got, want)
		}
	}

	asJSON, _ := kubernetes.YAMLToJSON([]byte("kind: Pod\nanswer: 'yes'\nspec: " + podSpec))
	for n := 1; n <= 2; n++ {
		if r := mustInject(t, strings.Repeat(string(asJSON)+"\n", n)); r.Changed != n ||
			mustMean(t, r.Manifest)["answer"] != "yes" {
			t.Errorf("%d objects in JSON:\n%s", n, r.Manifest)
		}
	}
}

func TestLimits(t *testing.T) {
	aliases := "a: &a [" + strings.Repeat("1,", 100) + "]\nb: [" + strings.Repeat("*a,", 50) + "]\n---\n"
	for manifest, want := range map[string]string{
		"---\na: " + strings.Repeat("[", 200_000): "line 2, column 104: values are nested more than 100",
		"a: [" + strings.Repeat("1,", maxValues):  "more than 1000000 values",
		strings.Repeat("---\n", maxDocuments):     "more than 50000 documents",
		strings.Repeat(aliases, 30):               "behind aliases",
	} {
		_, err := Manifest([]byte(manifest), Options{})
		contains(t, fmt.Sprint(err), want)
	}
}

// Whatever the injection prints, it can read again.
func FuzzManifest(f *testing.F) {
	for seed := range uint64(8) {
		f.Add([]byte(randomPod(rand.New(rand.NewPCG(seed, 1)))))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if r, err := Manifest(in, Options{}); err == nil && r.Changed > 0 {
			if _, err := readDocuments(r.Manifest); err != nil {
				t.Errorf("reading the injected manifest: %v\n%s", err, r.Manifest)
			}
		}
	})
}
