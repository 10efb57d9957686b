package app

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func checkRules(p *config.Policy, _ *config.Config) error {
	return p.Settings().Err
}

func warnRules(p *config.Policy, proxy *config.Config) error {
	found := p.Settings().RuleMistakes
	found.Warnings = slices.Clone(found.Warnings)
	if !p.DryRun {
		rules.WarnOfLosses(p.Settings().Rules.Rules, proxy.DLQSupport(), &found)
	}
	return (&settings.Mistakes{All: found.Warnings}).Err()
}

func openRules(deps builtinDeps, name string, config []byte) (openedPolicy, error) {
	p, err := rules.New(name, config, rules.Options{
		Limit:        deps.awaitDeliveryLimit,
		LimitOutage:  deps.limitOutage,
		DeadLetters:  deps.hasDLQPolicy,
		DLQ:          deps.dlqSupport,
		SourceTopics: deps.sourceTopics,
		DryRun:       deps.dryRun,
		DryFetches:   deps.dryFetches,
		Instance:     deps.instance,
		StateDir:     deps.stateDir,
		Metrics:      deps.metrics,
		Log:          deps.log.With().Str("policy", name).Logger(),
	})
	if err != nil {
		return openedPolicy{}, err
	}

	return openedPolicy{policy: p, filter: p}, nil
}

// newRetriedByRuleCheck returns the check whether a rule may have retried a record, or nil if the proxy has no rules.
// Rules come before dlq, so all are open by now.
func (a *App) newRetriedByRuleCheck() wiring.RetryCheck {
	all := slices.Clone(a.rules)
	if len(all) == 0 {
		return nil
	}
	return func(r wiring.RetryRecord) bool {
		return slices.ContainsFunc(all, func(p *rules.Policy) bool { return p.MayHaveRetried(r) })
	}
}

// serveRuleFilePaths tells a user of this machine which file a command has to edit.
func (a *App) serveRuleFilePaths(w http.ResponseWriter, _ *http.Request) {
	all := []proxystatus.RuleFile{}
	for _, p := range a.rules {
		status := p.Status()
		all = append(all, proxystatus.RuleFile{
			Policy: p.Name(),
			File:   p.File(),
			SHA256: status.SHA256,
			Stale:  status.Stale,
		})
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(all) // the caller has gone
}

// auditedRule is a rule in the audit log.
type auditedRule struct {
	Name   string `json:"name"`
	Match  string `json:"match"`
	Do     string `json:"do"`
	DryRun bool   `json:"dry_run"`

	Note  string    `json:"note,omitempty"`
	Until time.Time `json:"until,omitzero"`
	// Groups is absent if the rule is for all groups, or names too many for one event.
	Groups []pattern.Pattern `json:"groups,omitempty"`
}

func groupPatternsOrNilIfTooLong(groups []pattern.Pattern) []pattern.Pattern {
	const maxBytes = 256
	if encoded, _ := json.Marshal(groups); len(encoded) > maxBytes { // it cannot fail
		return nil
	}
	return groups
}

const maxRuleBytesPerEvent = 3 << 10 // a larger set takes several events

// logAndAuditRules logs and audits a set of rules that takes effect.
func (a *App) logAndAuditRules(p *rules.Policy, set *rules.Set) {
	a.log.Info().Str("policy", p.Name()).Str("file", set.File).Str("sha256", set.SHA256).Int("rules", len(set.Rules)).
		Msg("rules take effect")
	parts := [][]auditedRule{{}}
	size := 0
	for _, r := range set.Rules {
		one := auditedRule{
			Name:   r.Name,
			Match:  r.Match.Short(),
			Do:     r.Do.String(),
			DryRun: p.IsDry(&r),
			Note:   r.Note,
			Until:  r.Until.UTC(),
			Groups: groupPatternsOrNilIfTooLong(r.Match.Group),
		}

		encoded, _ := json.Marshal(one) // cannot fail
		if size > 0 && size+len(encoded) > maxRuleBytesPerEvent {
			parts = append(parts, nil)
			size = 0
		}

		size += len(encoded)
		parts[len(parts)-1] = append(parts[len(parts)-1], one)
	}

	for _, part := range parts {
		var names []string
		for _, r := range part {
			names = append(names, r.Name)
		}

		fields := []audit.Field{
			{Name: "policy", Value: p.Name()},
			{Name: "sha256", Value: set.SHA256},
			{Name: "count", Value: len(set.Rules)},
			{Name: "rules", Value: part},
			{
				Name:  "detail",
				Value: strings.Join(names, ", "),
			},
			{Name: "file", Value: set.File},
		}

		for _, l := range a.allLogs {
			l.Control(event.KindRules, fields...)
		}
	}
}
