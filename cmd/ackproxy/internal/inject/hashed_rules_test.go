package inject

import (
	"fmt"
	"strings"
	"testing"
)

func TestHashedRulesConfigMap(t *testing.T) {
	t.Parallel()
	const manifest = `{kind: ConfigMap, metadata: {name: %s}}
---
kind: Pod
metadata: {annotations: {ackproxy.io/rules: configmap/%s}}
spec: {containers: [{name: a, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "a:1"}]}]}
`
	for _, c := range []struct {
		inManifest, mounted string
		wantWarning         bool
	}{
		{"rules-7g2h9kt5bd", "rules", true},
		{"rules-7g2h9kt5bd", "rules-7g2h9kt5bd", true},
		{"other-7g2h9kt5bd", "rules", false},
		{"rules-production", "rules-production", false},
	} {
		result, err := Manifest(fmt.Appendf(nil, manifest, c.inManifest, c.mounted), Options{})
		if err != nil || strings.Contains(fmt.Sprint(result.Warnings), "hashed name") != c.wantWarning {
			t.Errorf("got %v and %q, want %+v", err, result.Warnings, c)
		}
	}
}
