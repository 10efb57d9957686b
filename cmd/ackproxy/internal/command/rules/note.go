package rules

import (
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/util/release"
)

// userForNote returns the user's name, or "" unless all proxies have reported a release that accepts notes. An older
// proxy would refuse the whole file.
func (e *edit) userForNote() string {
	mayRefuse := func(p proxy) bool { return !release.Parse(p.release).Has(release.Notes) }
	knowsAllProxies := len(e.initial.proxies) > 0 && len(e.initial.gaps) == 0
	if !knowsAllProxies || slices.ContainsFunc(e.initial.proxies, mayRefuse) {
		return ""
	}

	if m, ok := e.store.(*configMap); ok {
		return cli.LookUpUser(e.ctx, m.kubectlCmd)
	}
	return cli.LookUpUser(e.ctx, nil)
}

// runningNote returns the note of a rule that has not expired, or "".
func runningNote(d *ruleedit.Document, name string) string {
	if rule := d.Rule(name); rule != nil && !rule.Expired() {
		return rule.Note
	}
	return ""
}
