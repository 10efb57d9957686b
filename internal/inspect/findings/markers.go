package findings

import (
	"cmp"
	"fmt"

	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// This file finds partitions that stand still behind a transaction marker. librdkafka 2.16 does not acknowledge a marker
// that it gets without a record. The broker's window then stays there until the marker has used up its deliveries.

// redeliveredMarker is a marker that was redelivered while many later offsets had been delivered.
type redeliveredMarker struct {
	offset int64
	ahead  int64 // offsets from it to the highest that was delivered
	client clientKey
	// from is about when it was first delivered, and until is when its latest lock ends.
	from, until int64
}

// noteRedeliveredMarker keeps the latest marker of a partition that may have filled the window.
func (p *partition) noteRedeliveredMarker(b *batch, offset, deliveries int64) {
	lock := cmp.Or(b.lock, defaultLock)
	m := &redeliveredMarker{offset: offset, ahead: p.highest - offset + 1, client: b.member.client.clientKey, until: b.acquired + lock}
	m.from = m.until - deliveries*lock
	if m.ahead >= smallestWindow && (p.redeliveredMarker == nil || p.redeliveredMarker.until < m.until) {
		p.redeliveredMarker = m
	}
}

// markerExplains reports whether a marker had filled the window when a partition stopped.
func (v *view) markerExplains(p pause) bool {
	m := p.partition.redeliveredMarker
	if m == nil {
		return false
	}
	window := cmp.Or(v.configOf(p.partition.topic).Number(sharelag.Window), defaultWindow)
	return m.ahead >= window && m.from <= p.from && p.from < m.until && p.to <= m.until+lasting
}

// blockedByMarkers is the rule.
func (v *view) blockedByMarkers(t *topic) (found []Finding) {
	for _, c := range v.accounts[t] {
		m := c.redeliveredMarker
		if m == nil {
			continue
		}
		for _, p := range v.pausesAround(t, span{m.from, m.until, v.now < m.until+lasting}) {
			if p.partition == c.partition && v.markerExplains(p) {
				found = append(found, markerFinding(m, p))
			}
		}
	}
	return found
}

func markerFinding(m *redeliveredMarker, p pause) Finding {
	record := p.partition.record(m.offset)
	return Finding{
		Group: p.partition.topic.group.name, Basis: Seen, span: p.span,
		Topic: record.Topic, Partition: &record.Partition, Offset: &record.Offset, Example: record,
		Proxy: m.client.proxy, ClientID: m.client.id, AgeMs: (p.to - m.from) / 1000,
		Text: fmt.Sprintf("The transaction marker %s %s its partition: %s %s not acknowledge it.",
			name(record.String()), p.tense("blocks", "blocked"), m.client.title(), p.tense("does", "did")),
		Evidence: []string{fmt.Sprintf("The broker's window filled behind it, and no record was delivered for %s.", duration(p.to-p.from))},
		Advice: "This ends once the marker has used up its deliveries. librdkafka leaves a marker unacknowledged if it comes without a record, " +
			"as after a redrive. Set share.isolation.level=read_committed on the group.",
	}
}
