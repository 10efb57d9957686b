package fleet

import (
	"bytes"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
)

// groupFilter selects share groups. The zero value selects all.
type groupFilter struct {
	title   string
	matches func(group string) bool
}

// SelectGroups limits the page and its metrics to some groups, which title describes. Call it before Run and WatchLag.
func (p *Page) SelectGroups(title string, matches func(group string) bool) {
	p.groups = groupFilter{", only the groups " + title, matches}
	p.lag.selected = p.groups
	if p.monitor != nil {
		p.monitor.selected = p.groups
	}
}

func (f groupFilter) excludes(group string) bool { return f.matches != nil && !f.matches(group) }

func (f groupFilter) selects(group string) bool { return !f.excludes(group) }

// excludesEvent fully parses only events about limits. Events about the log itself stay, because they report its gaps.
func (f groupFilter) excludesLine(text []byte) bool {
	if f.matches == nil {
		return false
	}
	line := auditline.Scan(text)
	target, _ := line.Target()
	switch {
	case line.Control:
		e := limitlog.Parse(text)
		return e != nil && f.excludes(e.Control.Limit.Group)
	case target.Group == nil:
		return false
	case bytes.IndexByte(target.Group, '\\') >= 0:
		return f.excludes(auditline.Unquote(target.Group))
	}
	return f.excludes(string(target.Group))
}
