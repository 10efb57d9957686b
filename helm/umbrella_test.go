package helm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// umbrellaChart returns the directory of a chart that depends on one of ours. condition may be empty.
func umbrellaChart(t *testing.T, dependency, condition string) string {
	t.Helper()
	dir := t.TempDir()
	metadata := fmt.Sprintf("apiVersion: v2\nname: shop\nversion: 1.0.0\n"+
		"dependencies: [{name: %s, version: '>=0.0.0-0', condition: %q}]\n", dependency, condition)
	err := errors.Join(os.CopyFS(filepath.Join(dir, "charts", dependency), os.DirFS(dependency)),
		os.WriteFile(filepath.Join(dir, "Chart.yaml"), []byte(metadata), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestEnabled(t *testing.T) {
	required := map[string]string{
		chart:       "{brokers: {ids: [1]}, config: {upstream: {bootstrap: ['kafka:9092']}}}",
		injectChart: "{}",
	}
	for name, values := range required {
		withCondition, withoutCondition := umbrellaChart(t, name, name+".enabled"), umbrellaChart(t, name, "")
		for what, c := range map[string]struct {
			chart, set   string
			wantsObjects bool
			wantError    string
		}{
			"switched on":  {chart: withCondition, set: name + ".enabled=true", wantsObjects: true},
			"switched off": {chart: withCondition, set: name + ".enabled=false"},
			"misspelt":     {chart: withCondition, set: name + ".enabeld=false", wantError: "'enabeld' not allowed"},
			"no boolean":   {chart: withCondition, set: name + ".enabled=no", wantError: "want boolean"},
			"no condition": {chart: withoutCondition, set: name + ".enabled=false", wantError: name + `.enabled" to`},
			"true alone":   {chart: name, set: "enabled=true", wantsObjects: true},
			"false alone":  {chart: name, set: "enabled=false", wantError: "false switches nothing off"},
		} {
			t.Run(name+"/"+what, func(t *testing.T) {
				t.Parallel()
				text := values
				if c.chart != name {
					text = name + ": " + values
				}
				file := filepath.Join(t.TempDir(), "values.yaml")
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}

				out, diag, err := helm(t, "template", "shop", c.chart, "--kube-version", "1.36", "--values", file,
					"--set", c.set)
				if (err != nil) != (c.wantError != "") || !strings.Contains(diag, c.wantError) {
					t.Fatalf("got %v and %q, want the error %q", err, diag, c.wantError)
				}
				if strings.Contains(out, "\nkind: ") != c.wantsObjects {
					t.Errorf("got\n%s\nwant objects: %t", out, c.wantsObjects)
				}
			})
		}
	}
}
