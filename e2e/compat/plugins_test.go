//go:build unix

package compat

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/plugin"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestPluginProtocol runs buf breaking against the last release.
func TestPluginProtocol(t *testing.T) {
	t.Parallel()
	const dir = "plugins/pluginpb"
	released := filepath.Join(lastRelease(t).source(t), dir)
	output(t, filepath.Join(root(t), dir), "npx", "--yes", "@bufbuild/buf@1.75.0", "breaking", "--against", released)
}

// TestPluginsAcrossReleases runs the example plugins of the last release under the checkout, and the reverse.
func TestPluginsAcrossReleases(t *testing.T) {
	testenv.Track(t)
	released := lastRelease(t)
	python := plugin.Python(t)
	libraries := os.Getenv("PYTHONPATH")

	for name, pair := range map[string]struct{ proxy, pluginSource string }{
		"released plugins": {proxy: current(t), pluginSource: released.source(t)},
		"released proxy":   {proxy: released.program(t), pluginSource: root(t)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("PYTHONPATH", filepath.Join(pair.pluginSource, "plugins/python")+":"+libraries)
			var posted sync.Map
			webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				var message struct{ Topic, Key string }
				_ = json.NewDecoder(r.Body).Decode(&message) // the test then misses the message
				posted.Store(message.Topic+" "+message.Key, true)
			}))
			defer webhook.Close()

			runCheck := func(program string, args ...string) string {
				return output(t, t.TempDir(), pair.proxy, append([]string{
					"plugins", "check", "--rounds", "1", "--timeout", "20s", "--socket-dir", "/tmp",
					"--settings", fmt.Sprintf(`{"topic": "orders", "url": %q}`, webhook.URL),
					"--path", program, "--sha256", fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, program)))),
				}, args...)...)
			}
			runExample := func(example string) string {
				if strings.HasSuffix(example, ".py") {
					return runCheck(python.Path, "--env", "PYTHONPATH", "--env", "PYTHONDONTWRITEBYTECODE",
						"--arg", filepath.Join(pair.pluginSource, "examples/plugin-python-sdk", example))
				}
				dir := t.TempDir()
				output(t, pair.pluginSource, "go", "build", "-buildvcs=false", "-o", dir, "./examples/"+example)
				check(t, errors.Join(os.Chmod(dir, 0o700), os.Chmod(filepath.Join(dir, example), 0o700)))
				return runCheck(filepath.Join(dir, example))
			}

			wants := map[string]string{
				"plugin-go": "reject 0-2 becomes release", "retry.py": "reject 0-2 becomes release",
				"plugin-webhook": "took all 6", "webhook.py": "took all 6",
				"plugin-lapses": "took all", "lapses.py": "took all",
			}

			for example, want := range wants {
				if got := runExample(example); !strings.Contains(got, want) || !strings.Contains(got, "  ok: ") {
					t.Errorf("%s: want ok and %q in\n%s", example, want, got)
				}
				if _, found := posted.LoadAndDelete("orders key-2"); !found && strings.Contains(example, "webhook") {
					t.Errorf("%s: got no post with the topic and the key of the last record", example)
				}
			}
		})
	}
}
