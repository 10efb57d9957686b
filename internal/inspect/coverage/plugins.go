package coverage

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// IsAcksOnly reports whether a stream says that it lacks deliveries and the ends of locks.
func IsAcksOnly(stream string) bool { return strings.HasSuffix(stream, auditline.AcksOnly) }

// IsOfPlugin reports whether an audit plugin wrote a stream. A plugin can miss events, or end, while its proxy goes on.
func IsOfPlugin(stream string) bool {
	return strings.HasSuffix(stream, auditline.OfPlugin) || IsAcksOnly(stream)
}

// IsSamePlugin reports whether two streams are from the audit plugin of one proxy.
func IsSamePlugin(a, b string) bool {
	return IsOfPlugin(a) && IsOfPlugin(b) && ProxyOf(a) == ProxyOf(b)
}

// MaxDeadLetterDelay is how long after a lapse an outage can hide the event about its dead letter. In that time, the
// proxy notices the lapse, reads the record again and produces it.
const MaxDeadLetterDelay = 30 * time.Second

// IsPluginOutage reports whether an audit plugin has missed events or ended in the gap.
func (g *Gap) IsPluginOutage() bool {
	return IsOfPlugin(g.Stream) && (g.Kind == Dropped || g.Kind == Killed || g.Kind == Silent)
}

// Extent is what was read of a stream.
type Extent struct {
	From, To time.Time
	Members  []string // the ids of the members in its events
}

// SupersededStreams returns the streams of audit plugins whose proxy has a built-in log for the same time. Two proxies
// can have the same name, so a stream with members must also share one with that log.
func SupersededStreams(extents map[string]*Extent) (superseded map[string]bool) {
	builtinByProxy := map[string][]*Extent{}
	for stream, extent := range extents {
		if !IsOfPlugin(stream) {
			builtinByProxy[ProxyOf(stream)] = append(builtinByProxy[ProxyOf(stream)], extent)
		}
	}

	superseded = map[string]bool{}
	for stream, extent := range extents {
		if IsOfPlugin(stream) && slices.ContainsFunc(builtinByProxy[ProxyOf(stream)], extent.isCopyOf) {
			superseded[stream] = true
		}
	}
	return superseded
}

func (e *Extent) isCopyOf(builtin *Extent) bool {
	if e.From.After(builtin.To) || builtin.From.After(e.To) {
		return false
	}
	isShared := func(member string) bool { return slices.Contains(builtin.Members, member) }
	return len(e.Members) == 0 || slices.ContainsFunc(e.Members, isShared)
}

// AcksOnly returns the gap of a stream that has only acknowledgements.
func AcksOnly(stream string, from, to time.Time) Gap {
	return newStreamGap(NoDeliveries, stream, "all deliveries that were not acknowledged, because a plugin wrote it",
		from, to)
}

// OnlyInPluginLog returns the gap for a part of a superseded stream that the built-in log does not cover.
func OnlyInPluginLog(stream string, from, to time.Time) Gap {
	return newStreamGap(Dropped, stream, "the events that only the audit plugin's log has (read that log alone)", from, to)
}
