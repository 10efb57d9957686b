package inject

import (
	"fmt"
	"strings"
	"testing"
)

// The admission policy sees no ConfigMaps and Secrets. cases.txt has what it does see.
func TestOtherVariablesInConfigMapsAndSecrets(t *testing.T) {
	const sources = `
---
{kind: ConfigMap, metadata: {name: kafka}, data: {KAFKA_BOOTSTRAP_SERVERS: "a:1,b:1"}}
---
{kind: ConfigMap, metadata: {name: both}, data: {KAFKA_BOOTSTRAP_SERVERS: "a:1", SPRING_KAFKA_BOOTSTRAP_SERVERS: "a:1"}}
---
{kind: ConfigMap, metadata: {name: other}, data: {SPRING_KAFKA_BOOTSTRAP_SERVERS: "aa:1", HOST: b}}
---
{kind: Secret, metadata: {name: tls}, stringData: {SPRING_KAFKA_SECURITY_PROTOCOL: SSL}}
---
{kind: Secret, metadata: {name: secret}, data: {SERVERS: Yjox}}` // b:1

	const kafka = "{configMapRef: {name: kafka}}"
	for _, c := range []struct {
		container  string
		redirected bool
		warning    string
	}{
		{"envFrom: [{configMapRef: {name: both}}]", true, ""},
		{"envFrom: [{configMapRef: {name: both}}], env: [{name: COPY, value: '$(" + springVariable + ")'}]", true, ""},
		{"envFrom: [{configMapRef: {name: both}}, {secretRef: {name: tls}}]", true, "SASL_SSL was not changed"},
		{"envFrom: [" + kafka + ", {prefix: SPRING_, configMapRef: {name: kafka}}]", true, ""},
		{"envFrom: [" + kafka + "], env: [{name: " + springVariable +
			", valueFrom: {secretKeyRef: {name: secret, key: SERVERS}}}]", true, ""},
		{"envFrom: [" + kafka + ", {configMapRef: {name: other}}]", false, "so Spring bypasses the sidecar"},
		{"envFrom: [{configMapRef: {name: both}}, {secretRef: {name: unseen}}]", false, "also in " + springVariable},
		{"envFrom: [" + kafka + ", {prefix: MY_, secretRef: {name: secret}}]", false, "also in MY_SERVERS"},
		{"envFrom: [" + kafka + ", {configMapRef: {name: other}}], env: [{name: JOINED, value: '$(HOST):1'}]", false,
			"also in JOINED"},
		{"envFrom: [{configMapRef: {name: other}}]", false, "ackproxy.io/variable: " + springVariable},
	} {
		t.Run(c.container, func(t *testing.T) {
			pod := "kind: Pod\nmetadata: {labels: {ackproxy.io/inject: 'true'}, annotations: {ackproxy.io/protocol: PLAINTEXT}}\nspec: {containers: [{name: app, " +
				c.container + "}]}"
			r := mustInject(t, pod+sources)

			injected, _, _ := strings.Cut(string(r.Manifest), "---")
			if got := describe(t, []byte(injected)); strings.Contains(got,
				"app "+springVariable+"=127.0.0.1:19092") != c.redirected {
				t.Errorf("want redirected=%v in\n%s", c.redirected, got)
			}

			contains(t, fmt.Sprint(r.Warnings), c.warning)
			if c.warning == "" && r.Warnings != nil {
				t.Errorf("got %q, want no warning", r.Warnings)
			}
			if mustInject(t, string(r.Manifest)).Changed+mustInject(t, injected).Changed > 0 {
				t.Error("want no change from a second injection")
			}

			removed := mustInject(t, optOut(t, []byte(injected)))
			if got, want := toJSON(mustMean(t, removed.Manifest)), optOut(t, []byte(pod)); got != want {
				t.Errorf("after the removal got\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestPodWithOnlyAnotherVariable(t *testing.T) {
	r := mustInject(t, "kind: Pod\nspec: "+strings.Replace(podSpec, defaultVariable, springVariable, 1))
	contains(t, fmt.Sprint(r.Changed, r.Warnings), "0 [", "no sidecar was added",
		"ackproxy.io/variable: "+springVariable)
}

func TestInitContainerWithTheAddressFromAConfigMap(t *testing.T) {
	pod := strings.Replace(podSpec, "{containers",
		"{initContainers: [{name: first, envFrom: [{configMapRef: {name: m}}]}], containers", 1)
	r := mustInject(t,
		"kind: Pod\nspec: "+pod+"\n---\n{kind: ConfigMap, metadata: {name: m}, data: {SEEDS: 'kafka:9092'}}")
	contains(t, fmt.Sprint(r.Warnings), "an init container")
}
