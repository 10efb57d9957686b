package inject

import (
	"fmt"
	"strings"
	"testing"
)

func TestAddressInAMountedFile(t *testing.T) {
	const manifest = `kind: Pod
spec:
  containers: [{name: app, volumeMounts: [{name: config}], env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka:9092"}, %s]}]
  volumes: [{name: config, %s}]
---
{kind: ConfigMap, metadata: {name: m}, data: {application.yaml: %[3]q}}
---
{kind: Secret, metadata: {name: s}, stringData: {application.yaml: %[3]q}}`

	const configMap, address = "configMap: {name: m}", "spring.kafka.bootstrap-servers: kafka:9092"
	for name, c := range map[string]struct {
		env, volume, content string
		warns                bool
	}{
		"ConfigMap":               {"", configMap, address, true},
		"Secret":                  {"", "secret: {secretName: s}", address, true},
		"projected":               {"", "projected: {sources: [{secret: {name: s}}]}", address, true},
		"default of another name": {"", configMap, "servers: ${BROKERS:kafka:9092}", true},
		"default of the variable": {"", configMap, "servers: ${KAFKA_BOOTSTRAP_SERVERS:kafka:9092}", false},
		"comment":                 {"", configMap, "# " + address, false},
		"other brokers":           {"", configMap, "servers: other:9092", false},
		"key is not mounted":      {"", "configMap: {name: m, items: [{key: other}]}", address, false},
		"overridden":              {"{name: " + springVariable + ", value: 'kafka:9092'}", configMap, address, false},
	} {
		r := mustInject(t, fmt.Sprintf(manifest, c.env, c.volume, c.content))
		if strings.Contains(fmt.Sprint(r.Warnings), "application.yaml of the volume config") != c.warns {
			t.Errorf("%s: got %q, want a warning: %v", name, r.Warnings, c.warns)
		}
	}
}
