package ledger

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// evictBefore drops what has left the window.
func (l *Ledger) evictBefore(from micros.Time) {
	oldPeriod := func(p *periodTotals) bool { return p.start.Add(l.periodWidth()) <= from }
	l.deliveryEnds = slices.DeleteFunc(l.deliveryEnds, func(o deliveryEnd) bool { return o.at < from })
	l.Gaps = slices.DeleteFunc(l.Gaps, func(gap coverage.Gap) bool {
		isOld := micros.FromTime(gap.To) < from
		if isOld {
			l.addEarlierGap(gap)
		}
		return isOld
	})
	maps.DeleteFunc(l.totals, func(key totalKey, _ *Total) bool {
		return key.period.Add(l.periodWidth()) <= from
	})
	l.limitReports.EvictBefore(from, func(id string) bool {
		return l.Streams[id] == nil || l.Streams[id].Stopped || l.Streams[id].Killed
	})
	l.unmatchedAcks.evictBefore(from)
	l.evictSightingsBefore(from)
	maps.DeleteFunc(l.unanswered, func(_ string, all coverage.Unanswered) bool {
		return micros.FromTime(all[len(all)-1].To) < from
	})

	if l.Dropped.lastAt < from {
		l.Dropped = droppedCounts{}
	}

	clients := map[*Client]bool{}
	streams := map[*Stream]bool{}
	topics := map[*Topic]bool{}

	partitions := map[*Partition]bool{}
	proxies := map[string]bool{}
	for key, m := range l.members {
		l.evictMemberDataBefore(m, from)
		if m.LastSeen < from && len(m.batches) == 0 && len(m.Series) == 0 {
			delete(l.members, key)
			l.unmatchedAcks.removeReceiver(m)
			continue
		}

		clients[m.Client] = true
		streams[m.Origin] = true
		proxies[m.Client.Proxy] = true

		for _, s := range m.Series {
			partitions[s.Partition] = true
		}

		for _, b := range m.batches {
			for i := range b.ranges {
				partitions[b.ranges[i].partition] = true
			}
		}
	}

	maps.DeleteFunc(l.clients, func(_ ClientKey, c *Client) bool {
		c.Periods = slices.DeleteFunc(c.Periods, oldPeriod)
		return !clients[c]
	})

	withLetters := l.retainRunsWithDeadLetters(from)
	for id, s := range l.Streams {
		s.served.evictBefore(from)
		s.waited.evictBefore(from.Add(-2 * micros.Minute)) // a member waits for up to a minute beyond its last event
		maps.DeleteFunc(s.firstWaited, func(group string, _ micros.Time) bool { return !s.waited.has(group) })
		if s.Last < from && !streams[s] && !withLetters[s] {
			l.Used.SequenceRuns -= s.readSequences.Len()
			delete(l.Streams, id)
		}
	}

	for key, p := range l.partitions {
		if p.lastEventAt.Add(l.periodWidth()) >= from || partitions[p] {
			topics[p.Topic] = true
			l.evictBurstsBefore(p, from.Add(-micros.FromDuration(l.Options.Window)))
			continue
		}
		l.Used.Runs -= p.History.Len()
		l.Used.Marks -= p.countMarkersEndingsAndReleases()
		l.Used.Stamps -= p.accepts.Len() + p.discards.Len()
		l.Used.Bursts -= len(p.bursts)
		delete(l.partitions, key)
	}

	maps.DeleteFunc(l.GroupsByName, func(_ string, g *group) bool {
		maps.DeleteFunc(g.Topics, func(_ string, t *Topic) bool {
			t.Periods = slices.DeleteFunc(t.Periods, oldPeriod)
			t.Late = slices.DeleteFunc(t.Late, func(b *LateBatch) bool { return b.Acquired.Add(b.Hold) < from })
			maps.DeleteFunc(t.spools, func(proxy string, s spoolActivity) bool {
				return max(s.spooledAt, s.producedAt) < from && !proxies[proxy]
			})

			l.Used.TotalCells -= t.Total.evictCellsBefore(from, t.TotalWidth)
			if !topics[t] {
				l.Used.TotalCells -= len(t.Total.Cells)
			}

			// A burst, or a backlog that was longer than the window, must not leave the intervals wide for ever. Old
			// cells stay as they are, because a wide interval begins where a narrow one does.
			if l.Used.Cells < l.Limits.Cells/4 {
				t.Width = max(t.Width/2, micros.Second)
			}
			if l.Used.TotalCells < l.Limits.TotalCells/4 {
				t.TotalWidth = max(t.TotalWidth/2, micros.Second)
			}
			return !topics[t]
		})
		return len(g.Topics) == 0
	})

	maps.DeleteFunc(l.Activities, func(group string, groupActivity *groupTimeline) bool {
		isOld := func(_ string, at micros.Time) bool { return at < from }
		maps.DeleteFunc(groupActivity.proxies, isOld)
		maps.DeleteFunc(groupActivity.fetched, isOld)
		return groupActivity.EvictBefore(from) && l.GroupsByName[group] == nil
	})

	oldRefusals := func(_ refusalKey, r *Refusals) bool { return r.To < from }
	maps.DeleteFunc(l.refusals, oldRefusals)
	maps.DeleteFunc(l.unconfirmedRefusals, oldRefusals)
}

// evictBurstsBefore keeps the burst before a time, because it tells when a pause began, and what was usual.
func (l *Ledger) evictBurstsBefore(p *Partition, from micros.Time) {
	old := max(p.countBurstsStartedBy(from)-1, 0)
	p.bursts = slices.Delete(p.bursts, 0, old)
	l.Used.Bursts -= old
}

func (l *Ledger) evictMemberDataBefore(m *Member, from micros.Time) {
	m.batches = slices.DeleteFunc(m.batches, func(b *Batch) bool {
		if b.lastActivityTime() >= from {
			return false
		}
		l.Used.Ranges -= len(b.ranges)
		return true
	})
	m.Series = slices.DeleteFunc(m.Series, func(s *Series) bool {
		l.Used.Cells -= s.evictCellsBefore(from, s.Topic.Width)
		return len(s.Cells) == 0
	})
}
