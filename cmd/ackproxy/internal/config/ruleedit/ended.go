package ruleedit

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/rules"
)

const endedHeader = `# ackproxy keeps the pauses and limits that its commands have removed here. They are never enforced.
# Proxies apply slow start for an hour after each "until". After that, this file can be deleted.
rules:
`

// WithEnded returns the record of ended rules, plus each ending rule that causes slow start. It returns nil if none
// does. Of two rules with one name, the first stays. A broken record is replaced, since no proxy can use it.
func WithEnded(record []byte, ending []*rules.Rule) (*Document, error) {
	var names, lines []string
	add := func(r *rules.Rule, ended time.Time) {
		causesSlowStart := r.HoldsBacklog() && rules.IsRecentEnd(ended)
		if causesSlowStart && !slices.Contains(names, r.Name) && len(lines) < rules.MaxEnded {
			names = append(names, r.Name)
			lines = append(lines, formatEndedRule(r, ended))
		}
	}

	now := time.Now().UTC()
	for _, r := range ending {
		if r.Expired() {
			add(r, r.Until.UTC())
		} else {
			add(r, now)
		}
	}

	if lines == nil {
		return nil, nil
	}
	if earlier, err := Parse(record); err == nil {
		for _, r := range earlier.Rules {
			add(&r, r.Until.UTC())
		}
	}
	return Parse([]byte(endedHeader + strings.Join(lines, "")))
}

func formatEndedRule(r *rules.Rule, ended time.Time) string {
	m := &r.Match
	match := "type: fetch" + formatMatchCondition("group", m.Group) + formatMatchCondition("client_id", m.ClientID) +
		formatMatchCondition("member", m.Member) +
		formatMatchCondition("principal", m.Principal) + formatMatchCondition("source", m.Source) +
		formatMatchCondition("proxy", m.Proxy)

	var do string
	switch {
	case r.Do.Pause:
		do = "pause: true"
	case r.Do.RatePerMember > 0:
		do = fmt.Sprintf("rate_per_member: %g", r.Do.RatePerMember)
	case r.Do.MaxRecords > 0:
		do = fmt.Sprintf("max_records: %d", r.Do.MaxRecords)
	default:
		do = "fit_lock: true"
	}

	if r.Do.Ease != nil {
		do += fmt.Sprintf(", ease: %t", *r.Do.Ease)
	}

	return fmt.Sprintf("  - {name: %q, match: {%s}, do: {%s}, until: %s}\n",
		r.Name, match, do, ended.Format(time.RFC3339Nano))
}

func formatMatchCondition[T any](key string, values []T) string {
	if values == nil {
		return ""
	}
	var quoted []string
	for _, value := range values {
		quoted = append(quoted, strconv.Quote(fmt.Sprint(value)))
	}
	return fmt.Sprintf(", %s: [%s]", key, strings.Join(quoted, ", "))
}
