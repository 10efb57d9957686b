package inject

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

func mustRead(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func injectWith(t *testing.T, manifest string, values ...string) Result {
	t.Helper()
	var in []File
	for _, text := range values {
		in = append(in, File{"values.yaml", []byte(text)})
	}

	v, err := ReadValues(in...)
	if err != nil {
		t.Fatal(err)
	}

	r, err := Manifest([]byte(manifest), Options{Values: v})
	if err != nil {
		t.Fatalf("injection failed: %v\n%s", err, manifest)
	}
	return r
}

func TestMistakesInValues(t *testing.T) {
	for values, want := range map[string]string{
		"settings:\n  drain.timout: 5s":                                       "values.yaml:2:3: settings.drain.timout: unknown setting (the nearest is drain.timeout)",
		"settings: {drain: {timeout: 5s}}":                                    "settings.drain: is not a single value",
		"settings: {drain.timeout: soon}":                                     "settings.drain.timeout: \"soon\"",
		"deadletters: {enabled: true}":                                        "1:1: deadletters: unknown key (the nearest known key is deadLetters)",
		"deadLetters: {enabled: 'yes'}":                                       "deadLetters.enabled: \"yes\" is neither true nor false",
		"deadLetters:\n  config: {infre: true}":                               "2:12: deadLetters.config.infre: unknown key",
		"audit: {topic: a, cluster: {tls: {cas: /a}}}":                        "audit.cluster.tls.cas: unknown key",
		"audit: {topic: a, cluster: {sasl: {mechanism: PLAIN, username: u}}}": "set audit.secret",
		"audit: {topic: a, secret: s}":                                        "audit.secret: is not used",
		"audit: {stdout: unsent}":                                             "audit.topic: is missing",
		"live: {cluster: {sasl: {usernam: u}}}":                               "live.cluster.sasl.usernam: unknown key",
		"resources: {limits: {memroy: 1Gi}}":                                  "resources.limits.memroy: unknown resource",
		"resources: {limits: {memory: 48Mi}}":                                 "48Mi is below the request of 64Mi",
		"defaultAnnotations: {ackproxy.io/ca: kafka-ca}":                      "write secret/NAME or configmap/NAME",
		"chaos: {namespaces: ['*']}":                                          "chaos.namespaces[0]",
		"chaos: {protect: ['group:payments-.*']}":                             "regular expression",
		"chaos: {protect: [payments]}":                                        "write group:NAME",
		"chaos: {protect: ['group:$(A)']}":                                    "chaos.protect[0]",
		"enabled: false":                                                      "values.yaml:1:10: enabled: false switches nothing off",
		"enabled: off":                                                        "enabled: false switches nothing off",
		"enabled: 'false'":                                                    "enabled: \"false\" is neither true nor false",
		"enabeld: true":                                                       "enabeld: unknown key",
		"runAsUser: 0":                                                        "runAsUser",
		"image: {tag: 1.10}":                                                  "write it in quotes",
		"- a":                                                                 "where keys are expected",
		"a: " + strings.Repeat("[", 200_000):                                  "nested more than",
	} {
		_, err := ReadValues(File{"values.yaml", []byte(values)})
		contains(t, fmt.Sprint(err), want)
	}
}

// A value that the chart gains must not be refused here.
func TestEveryValueOfTheChartIsKnown(t *testing.T) {
	const chart = "../../../../helm/ackproxy-inject/"
	injectWith(t, "", mustRead(t, chart+"values.yaml"))
	var schema struct {
		Properties map[string]struct{ Properties object }
	}
	if err := json.Unmarshal([]byte(mustRead(t, chart+"values.schema.json")), &schema); err != nil {
		t.Fatal(err)
	}

	all := object{}
	for name, section := range schema.Properties {
		all[name] = nil
		for key := range section.Properties {
			ensureChild(all, name)[key] = nil
		}
	}

	_, err := ReadValues(File{"values.yaml", []byte(toJSON(all))})
	if len(all) < 10 || strings.Contains(fmt.Sprint(err), "unknown key") {
		t.Errorf("chart values: got %d and error %v, want at least 10 and no unknown key", len(all), err)
	}
}

func TestLaterValuesOverride(t *testing.T) {
	r := injectWith(t, "kind: Pod\nspec: "+podSpec, "runAsUser: 5\nimage: {repository: ackproxy, tag: a}", "runAsUser: 6")
	contains(t, describe(t, r.Manifest), `"runAsUser":6`, "ackproxy:a")
}

func TestValuesOfAParentChart(t *testing.T) {
	const manifest = "kind: Pod\nspec: " + podSpec
	want := string(injectWith(t, manifest, "{}").Manifest)
	for _, files := range [][]string{{"enabled: true"}, {"enabled: false", "enabled: true"}, {"enabled: null"}} {
		if got := string(injectWith(t, manifest, files...).Manifest); got != want {
			t.Errorf("%q: got\n%s\nwant\n%s", files, got, want)
		}
	}
}

func TestOnlyTheSidecarMountsTheToken(t *testing.T) {
	const manifest = "kind: Pod\nspec: " + podSpec
	injected := injectWith(t, manifest, mustRead(t, "testdata/values/identity.yaml")).Manifest
	spec := childObject(mustMean(t, injected), "spec")
	contains(t, toJSON(spec["volumes"]),
		`{"audience":"https://keycloak.example.com/realms/kafka","expirationSeconds":3600,"path":"token"}`)
	contains(t, toJSON(spec["initContainers"]), `{"mountPath":"/secrets/identity","name":"ackproxy-identity","readOnly":true}`)
	if application := toJSON(spec["containers"]); strings.Contains(application, "identity") {
		t.Errorf("got the application %s, want it without the token", application)
	}
	if again := injectWith(t, string(injected), "{}").Manifest; strings.Contains(string(again), "identity") {
		t.Errorf("without the value: got\n%s\nwant no token", again)
	}

	const sasl = "{cluster: {sasl: {mechanism: OAUTHBEARER, token_file: /secrets/identity/token}}}"
	for _, values := range []string{"audit: {topic: a, " + sasl[1:], "deadLetters: {enabled: true, config: " + sasl + "}"} {
		_, err := ReadValues(File{"values.yaml", []byte(values)})
		contains(t, fmt.Sprint(err), "kafkaClient.tokenAudience: is missing")
		injectWith(t, manifest, values, "kafkaClient: {tokenAudience: kafka}")
	}
}

func TestExcludedNamespace(t *testing.T) {
	r := injectWith(t, "kind: Pod\nmetadata: {namespace: a}\nspec: "+podSpec, "excludedNamespaces: [a]")
	contains(t, fmt.Sprint(r.Changed, r.Warnings), "0 [", "excludedNamespaces")
}

// Nothing of earlier values stays, and the same values change nothing.
func TestNewValuesOnAnInjectedManifest(t *testing.T) {
	recipe := mustRead(t, "testdata/values/recipe.yaml")
	for pod := range strings.SplitSeq(mustRead(t, "testdata/cases.txt"), "---\n") {
		first := string(injectWith(t, pod, recipe).Manifest)
		if again := injectWith(t, first, recipe); again.Changed > 0 {
			t.Errorf("changed again:\n%s\nbecame\n%s", first, again.Manifest)
		}
		got := describe(t, injectWith(t, first, "openshift: true").Manifest)
		if want := describe(t, injectWith(t, pod, "openshift: true").Manifest); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}

// Server-side apply refuses a list that has a key twice.
func TestNoKeyTwice(t *testing.T) {
	recipe := mustRead(t, "testdata/values/recipe.yaml")
	pods := strings.Split(mustRead(t, "testdata/cases.txt"), "---\n")
	for _, pod := range append(pods, mustRead(t, "testdata/released.txt")) {
		for _, r := range []Result{mustInject(t, pod), injectWith(t, pod, recipe)} {
			spec := childObject(mustMean(t, r.Manifest), "spec")
			once := func(list any, key string) {
				seen := map[any]bool{}
				for _, item := range objectList(list) {
					if seen[item[key]] {
						t.Errorf("%v is there twice in\n%s", item[key], r.Manifest)
					}
					seen[item[key]] = true
				}
			}

			once(spec["volumes"], "name")
			once(spec["imagePullSecrets"], "name")
			once(spec["hostAliases"], "ip")

			for _, c := range append(objectList(spec["initContainers"]), objectList(spec["containers"])...) {
				once(c["env"], "name")
				once(c["volumeMounts"], "mountPath")
				once(c["ports"], "containerPort")
			}
		}
	}
}
