package roster

import (
	"strings"
	"testing"
)

func TestRestartOfAuditPlugin(t *testing.T) {
	t.Parallel()
	const restart = `"kind":"start","previous":[{"ended":"cut_off","stream":"a/9-plugin"}]`
	for name, c := range map[string]struct {
		then               func(*index)
		want               string
		wantPluginRestarts int
	}{
		"alone":                 {func(x *index) { x.proxy("a/2-plugin", 99, 1, "s") }, "a/2-plugin running", 1},
		"no status yet":         {func(*index) {}, "a/2-plugin unknown ?", 1},
		"with its proxy":        {func(x *index) { x.proxy("a/2-plugin", 5, 1, "s") }, "a/2-plugin running restarts=1 kills=1", 0},
		"beside a built-in log": {func(x *index) { x.proxy("a/1", 99, 1, "s") }, "a/1 running", 0},
		"with its proxy, and again before a status": {func(x *index) {
			x.line("a/3-plugin", 1, 3, "0.8.0", strings.Replace(restart, "a/9", "a/2", 1), "")
			x.proxy("a/3-plugin", 5, 1, "s")
		}, "a/3-plugin running restarts=1 kills=1", 1},
		"alone, and again before a status": {func(x *index) {
			x.line("a/3-plugin", 1, 3, "0.8.0", strings.Replace(restart, "a/9", "a/2", 1), "")
			x.proxy("a/3-plugin", 99, 1, "s")
		}, "a/3-plugin running", 2},
		"with its proxy, beside a proxy of the same name": {func(x *index) {
			x.proxy("a/other-plugin", 500, 2, "s")
			x.proxy("a/2-plugin", 5, 1, "s")
		}, "a/2-plugin running restarts=1 kills=1; a/other-plugin running", 0},
	} {
		x := &index{}
		x.proxy("a/9-plugin", 99, 50, "s")
		x.line("a/2-plugin", 1, 5, "0.8.0", restart, "")
		c.then(x)

		got := x.Roster(View{Now: now})
		if summary(got) != c.want || got.Proxies[0].PluginRestarts != c.wantPluginRestarts {
			t.Errorf("%s: got %q with %d restarts of the plugin, want %q with %d",
				name, summary(got), got.Proxies[0].PluginRestarts, c.want, c.wantPluginRestarts)
		}
	}
}
