package config

import (
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// checkAuditStorage checks the files that the audit log needs. paths has the key of each sink.
func (l *loader) checkAuditStorage(sinks []audit.Sink, paths []string) {
	report := func(below string, err error) {
		for _, m := range Mistakes(err) {
			path := settings.Join(below, m.Key)
			l.add(l.around(path), path, m.Problem, m.Hint)
		}
	}
	c := l.config
	report("audit.digest", c.Audit.Digest.Check())
	if c.Audit.Journal.Intents == audit.IntentsRequired && c.State.Dir == "" {
		const path = "audit.journal.intents"
		l.add(l.around(path), path, "required needs a journal, but state.dir is empty", "set state.dir, or write best_effort")
	}
	for i, s := range sinks {
		if s.Cluster != nil && !l.failed("upstream") {
			_, err := s.Resolve(c.Upstream.Client()).Cluster.Options("")
			report(paths[i]+".cluster", err)
		}
	}
}
