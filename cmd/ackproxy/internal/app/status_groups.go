package app

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/wiring"
)

// groupStatuses returns the confirmed groups, those with a limit first.
func (a *App) groupStatuses(includeHeldRecords func(*proxystatus.Group) bool) []proxystatus.Group {
	limited := []proxystatus.Group{}
	others := []proxystatus.Group{}
	held := map[string]*proxystatus.Held{}
	for _, confirmed := range a.groupLister.Groups() {
		g := proxystatus.Group{Name: confirmed.Name, Remote: confirmed.Remote, Limit: a.strictestLimit(confirmed.Name)}
		for _, p := range a.rules {
			if g.SlowStart == nil && !g.IsStopped() {
				g.SlowStart = p.SlowStartOf(g.Name)
			}
		}

		if includeHeldRecords(&g) {
			g.Held = &proxystatus.Held{Members: confirmed.Members, NoFetch: confirmed.HeartbeatsOnly}
			held[g.Name] = g.Held
		}
		if g.Limit != "" {
			limited = append(limited, g)
		} else {
			others = append(others, g)
		}
	}

	if len(held) > 0 {
		a.countHeldRecords(held)
	}
	return append(limited, others...)
}

// strictestLimit returns the strictest limit of a group, or "".
func (a *App) strictestLimit(group string) proxystatus.Limit {
	var all []proxystatus.Limit
	for _, p := range a.rules {
		all = p.LimitsOn(all, group)
	}
	for _, limit := range []proxystatus.Limit{proxystatus.Paused, proxystatus.MemberRemoval, proxystatus.Rate} {
		if slices.Contains(all, limit) {
			return limit
		}
	}
	return ""
}

func (a *App) countHeldRecords(byGroup map[string]*proxystatus.Held) {
	holders, fetches := a.groupLister.Holders()
	for group, held := range byGroup {
		held.Fetches = fetches[group]
	}

	slices.SortFunc(holders, func(a, b wiring.Holder) int {
		return cmp.Or(cmp.Compare(min(b.Records, 1), min(a.Records, 1)), a.Since.Compare(b.Since),
			strings.Compare(a.MemberID, b.MemberID))
	})

	for _, h := range holders {
		held := byGroup[h.Group]
		if held == nil {
			continue
		}

		held.Records += h.Records
		if len(held.Holders) < proxystatus.MaxHolders {
			held.Holders = append(held.Holders, proxystatus.Holder{
				MemberID: truncateName(h.MemberID),
				ClientID: truncateName(h.ClientID),
				Records:  h.Records,
				Since:    h.Since.UTC(),
				Overdue:  h.Overdue,
			})
		}
	}
}

// truncateName keeps a name that a client has chosen from filling an audit event.
func truncateName(name string) string { return fmt.Sprintf("%.100s", name) }
