package inject

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func TestSidecarPrintsEnvelopesUnlessAFormatIsWritten(t *testing.T) {
	const pod = `{apiVersion: v1, kind: Pod, metadata: {name: a, annotations: {ackproxy.io/config: %q, %s}},
spec: {containers: [{name: app, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka:9092"}]}]}}`
	for name, c := range map[string]struct {
		values, annotation, config string
		wantEnvelope               bool
	}{
		"nothing is written":     {wantEnvelope: true},
		"only a file":            {config: "audit: {sinks: ['file:/var/lib/ackproxy/audit.jsonl']}", wantEnvelope: true},
		"in the values":          {values: "audit: {format: original}"},
		"in the settings":        {values: "settings: {audit.format: original}"},
		"in an annotation":       {annotation: "set.ackproxy.io/audit.format: original"},
		"in the pod's config":    {config: "audit:\n  format: original"},
		"the pod wants envelope": {values: "audit: {format: original}", config: "audit: {format: envelope}", wantEnvelope: true},
	} {
		sources := config.Sources{File: filepath.Join(t.TempDir(), "config.yaml")}
		if err := os.WriteFile(sources.File, []byte(c.config), 0o600); err != nil {
			t.Fatal(err)
		}

		injected := mustMean(t, injectWith(t, fmt.Sprintf(pod, c.config, c.annotation), c.values).Manifest)
		sidecar := objectList(childObject(injected, "spec")["initContainers"])[0]
		for _, variable := range objectList(sidecar["env"]) {
			sources.Environ = append(sources.Environ, stringField(variable, "name")+"="+stringField(variable, "value"))
		}

		loaded, report := config.Load(sources)
		if got := loaded.Audit.UsesEnvelope(); got != c.wantEnvelope || len(report.Problems)+len(report.Warnings) > 0 {
			t.Errorf("%s: got envelopes: %v and the report %v, want %v and an empty report",
				name, got, report, c.wantEnvelope)
		}
	}
}
