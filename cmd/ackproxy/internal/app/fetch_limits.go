package app

import (
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// decider is a policy of the chain.
type decider struct {
	name   string
	pauses pauseFunc
}

// fetchLimitHooks gives the proxy the rules for fetches, and lets it write its limits to the audit logs.
func (a *App) fetchLimitHooks() fetchlimit.Hooks {
	hooks := fetchlimit.Hooks{DownPolicy: a.firstPausingPolicy, Report: a.auditFetchLimit}
	for _, p := range a.rules {
		hooks.Rules = append(hooks.Rules, p)
	}
	return hooks
}

// firstPausingPolicy names the first policy that pauses all deliveries.
func (a *App) firstPausingPolicy() string {
	for _, d := range a.deciders {
		if d.pauses.Pauses() {
			return d.name
		}
	}
	return ""
}

// auditFetchLimit writes an event about a limit on fetches. The members come last, so that their names cannot crowd out
// the rest.
func (a *App) auditFetchLimit(kind string, c *event.Control) {
	if c.Hidden != nil {
		for _, l := range a.allLogs {
			l.Control(kind, audit.Field{Name: "hidden", Value: c.Hidden})
		}
		return
	}

	a.pauses.applyLimitEvent(c)
	fields := []audit.Field{{Name: "reason", Value: c.Reason}, {Name: "from", Value: c.From}}
	if !c.To.IsZero() {
		fields = append(fields, audit.Field{Name: "to", Value: c.To})
	}
	fields = append(fields, audit.Field{Name: "limit", Value: c.Limit}, audit.Field{Name: "members", Value: c.Members})
	for _, l := range a.allLogs {
		l.Control(kind, fields...)
	}
}
