package config

import (
	"os"
	"testing"
)

// In an injected sidecar, only the volume for state.dir is writable.
func TestSocketsWithAReadOnlyRoot(t *testing.T) {
	var c Config
	c.State.Dir, _ = os.MkdirTemp("/tmp", "") // the path of a socket must be short
	defer os.RemoveAll(c.State.Dir)
	t.Setenv("TMPDIR", "/proc")
	t.Chdir("/proc")
	spec := c.PluginSpec(Policy{Name: "p", Plugin: Plugin{Stock: "endpoints"}}, "")
	if mistakes := spec.Check(); len(mistakes) > 0 || spec.SocketDir != c.State.Dir {
		t.Errorf("got socket directory %q and errors %v, want the state directory and no errors",
			spec.SocketDir, mistakes)
	}
}
