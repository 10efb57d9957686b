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
	p.groups = groupFilter{title: ", only the groups " + title, matches: matches}
	p.lag.selected = p.groups
	if p.monitor != nil {
		p.monitor.selected = p.groups
	}
}

func (f groupFilter) excludesGroup(group string) bool { return f.matches != nil && !f.matches(group) }

func (f groupFilter) selectsGroup(group string) bool { return !f.excludesGroup(group) }

// excludesEvent fully parses only events about limits. Events about the log itself stay, because they report its gaps.
func (f groupFilter) excludesEvent(text []byte) bool {
	if f.matches == nil {
		return false
	}

	line := auditline.Scan(text)
	target, _ := line.Target()
	switch {
	case line.Control:
		e := limitlog.Parse(text)
		return e != nil && f.excludesGroup(e.Control.Limit.Group)
	case target.Group == nil:
		return false
	case bytes.IndexByte(target.Group, '\\') >= 0:
		return f.excludesGroup(auditline.Unquote(target.Group))
	}

	return f.excludesGroup(string(target.Group))
}
