package page

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestProxies: even a page without records shows its proxy, and a name stays text.
func TestProxies(t *testing.T) {
	testenv.Needs(t, "Chromium")
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	must(t, os.WriteFile(rules, []byte("rules: [{name: retry, match: {type: reject}, do: {change: release}}]"), 0o600))
	g, err := gateway.Start(t.Context(), gateway.Options{
		Upstream: testkit.Broker(t).ListenAddrs()[0], Brokers: 1, Dir: t.TempDir(),
		Args: []string{"--rules", rules}, Env: []string{"ACKPROXY_AUDIT_INSTANCE=<img src=x>"},
	})
	must(t, err)
	t.Cleanup(func() { g.Kill() })
	ctx := browser(t, "http://"+g.Admin+"/")
	until[bool](t, ctx, `document.querySelector('#proxies tbody th')?.textContent === '<img src=x>' && document.querySelector('#proxies').checkVisibility()`)
	until[bool](t, ctx, `!document.querySelector('#proxies :is(img, .marked)')`)

	must(t, os.Remove(rules))
	until[bool](t, ctx, `document.querySelector('#proxies td.marked')?.textContent.endsWith(', STALE)')`)
	for _, width := range []int64{1440, 400} {
		resize(t, ctx, width, 900)
		for _, e := range eval(t, ctx, chromedp.Evaluate[[]string](overflowing)) {
			t.Errorf("%d wide, this does not fit: %s", width, e)
		}
	}
	axe(t, ctx)
}
