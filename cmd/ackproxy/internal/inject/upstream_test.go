package inject

import (
	"strings"
	"testing"
)

// Server-side apply refuses a container that has one variable twice.
func TestUpstreamVariablesAreNumberedForAnyImage(t *testing.T) {
	const pod = "kind: Pod\nmetadata: {labels: {ackproxy.io/inject: 'true'}}\nspec:\n  containers:\n" +
		"  - {name: app, envFrom: [{configMapRef: {name: m}}, {secretRef: {name: s}}]}\n"
	digest := "@sha256:" + strings.Repeat("0", 64)
	for _, version := range []string{":0.1.0", ":v0.5.12", ":0.3.0" + digest, digest, ":own", ":0.15.0", ""} {
		result, err := Manifest([]byte(pod), Options{Image: "example.com/ackproxy" + version})
		if err != nil {
			t.Fatal(err)
		}

		for _, suffix := range []string{"", "_1", "_2"} {
			name := upstreamVariable + suffix
			if n := strings.Count(string(result.Manifest), "name: "+name+"\n"); n != 1 {
				t.Errorf("image version %q: got %s %d times, want it once:\n%s", version, name, n, result.Manifest)
			}
		}
	}
}
