package ledger

import (
	"encoding/json"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// rulesSource is what a run of a proxy has said about where its rules are. That cannot change without a restart.
type rulesSource struct{ noRules, inlineRules, rulesFile bool }

func (s *rulesSource) recordWhetherRulesExist(sets []proxystatus.RuleSet) {
	s.noRules = sets != nil && len(sets) == 0
}

func (s *rulesSource) recordRulesLocation(e *story.Event) {
	var line struct{ Control struct{ File *string } }
	switch err := json.Unmarshal(e.Line, &line); {
	case err != nil, line.Control.File == nil:
	case *line.Control.File == "":
		s.inlineRules = true
	default:
		s.rulesFile = true
	}
}

// ProxiesWithoutRulesFile returns the running proxies of a group that are known to have no rules file.
func (v *View) ProxiesWithoutRulesFile(group string) (proxies []string) {
	for proxy, s := range v.latestRunByProxy(group) {
		if s == nil || v.hasEnded(s) {
			continue
		}
		if (s.noRules || s.inlineRules) && !s.rulesFile {
			proxies = append(proxies, proxy)
		}
	}
	slices.Sort(proxies)
	return proxies
}

// latestRunByProxy returns the latest run of each proxy of a group, or nil for one whose audit events were not read.
func (v *View) latestRunByProxy(group string) map[string]*Stream {
	latest := map[string]*Stream{}
	for _, proxy := range v.ProxiesServing(group, v.From, v.End) {
		latest[proxy] = nil
	}

	for _, m := range v.ByGroup[group] {
		latest[m.Client.Proxy] = nil
	}

	for proxy := range latest {
		for _, s := range v.runsByProxy[proxy] {
			isNewer := latest[proxy] == nil || s.Last > latest[proxy].Last
			if isNewer && s.firstAt <= v.until {
				latest[proxy] = s
			}
		}
	}
	return latest
}
