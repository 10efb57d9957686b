package kafkalog

import (
	"cmp"
	"context"
	"maps"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// Silent is a proxy that has neither stopped nor sent a heartbeat lately. It has died with its journal, or it cannot
// reach the topic. Either way, its last events are missing.
type Silent struct {
	Stream string
	Groups []string  // its own and the groups of its replicas; empty: any
	Heard  time.Time // its last heartbeat, or else its start, by the brokers' clock
	// NearRecord says that it had offsets close to the record.
	NearRecord bool
	// Early says that it fell silent before the record's last event. It concerns only groups without any event.
	Early bool
}

// proxyRun is one run of a proxy, with what it has to do with the record of a search.
type proxyRun struct {
	*roster.Run
	announcedAt  time.Time // its latest layout, by the brokers' clock
	servedGroups []string  // the groups to which it has delivered from the record's partition
	nearRecord   bool      // one of its spans has the record
}

func (s *recordSearch) getOrAddRun(id string) *proxyRun {
	if s.streams[id] == nil {
		s.streams[id] = &proxyRun{Run: s.runs.GetOrAdd(id)}
	}
	return s.streams[id]
}

// readHeartbeats reads the newest heartbeats, and those from the time of the record's last event.
func (s *recordSearch) readHeartbeats(ctx context.Context) error {
	const window = audittopic.SilentAfter
	if s.index == nil {
		return nil
	}
	if err := s.readHeartbeatsInPeriod(ctx, s.newestHeartbeatAt.Add(-window), 2*window); err != nil {
		return err
	}
	if s.lastEventAt.IsZero() {
		return nil
	}
	return s.readHeartbeatsInPeriod(ctx, s.lastEventAt.Add(-window), 2*window)
}

// readHeartbeatsInPeriod reads the heartbeats of a period. It begins with the first heartbeat at or after from, so that
// an outage of the cluster does not make all proxies look dead.
func (s *recordSearch) readHeartbeatsInPeriod(ctx context.Context, from time.Time, length time.Duration) error {
	startOffsets, err := s.topic.offsetsAt(ctx, s.index, from)
	if err != nil {
		return err
	}

	s.replicas = s.runs.Replicas() // built on first use, which is after the period is read
	partitions := []int32{audittopic.HeartbeatPartition(s.index.partitionCount())}
	if s.layouts[1] && partitions[0] != 0 { // some proxies have seen the index with only one partition
		partitions = append(partitions, 0)
	}

	for _, p := range partitions {
		c := s.topic.newCursor(s.index, p, startOffsets[p], math.MaxInt64)
		r, err := c.peek(ctx)
		if r != nil {
			err = s.readHeartbeatsUntil(ctx, c, r.Timestamp.Add(length))
		}
		if err != nil {
			return err
		}
		s.topic.Total.Add(c.next - c.end) // the rest is not read
	}

	return nil
}

func (s *recordSearch) readHeartbeatsUntil(ctx context.Context, c *cursor, until time.Time) error {
	for {
		r, err := c.peek(ctx)
		if r == nil || !r.Timestamp.Before(until) {
			return err
		}
		if e := new(Skipped).decodeIndexEntry(r); e.Kind == audittopic.KindHeartbeat {
			s.runs.AddEntry(e, r.Timestamp)
			s.getOrAddRun(e.Stream) // findUnresponsiveProxies looks only at these
		}
		c.records = c.records[1:]
	}
}

// findUnresponsiveProxies lists the proxies that are silent at a time, and whose missing events may be about the
// record.
func (s *recordSearch) findUnresponsiveProxies(ctx context.Context, now time.Time) error {
	s.found.End = times.Later(s.found.End, now)
	s.found.Silent = nil
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		run := s.streams[id]
		if !run.IsUnresponsive(now, time.Time{}) {
			continue
		}
		if !s.lastEventAt.IsZero() && s.runVanishedBeforeRecordsLastEvent(run) && !s.servedGroupWithoutEvents(run) {
			continue
		}
		if err := s.learnGroupsOfTopic(ctx); err != nil {
			return err
		}
		if err := s.findLastHeartbeat(ctx, run, now); err != nil {
			return err
		}

		// A pod that has had nothing from the partition can only have died with its first events about it.
		longAgo := s.lastEventAt.IsZero() && len(run.servedGroups) == 0 && now.Sub(run.LastSeenAt) > time.Hour
		if run.HasEnded() || longAgo || !s.mayServeRecordTopic(run) {
			continue
		}

		s.found.Silent = append(s.found.Silent, Silent{
			Stream:     id,
			Groups:     s.replicas.Groups(run.Run),
			Heard:      cmp.Or(run.LastHeartbeatAt, run.announcedAt, run.LastSeenAt),
			NearRecord: run.nearRecord,
			Early:      s.runVanishedBeforeRecordsLastEvent(run),
		})
	}

	return nil
}

func (s *recordSearch) runVanishedBeforeRecordsLastEvent(run *proxyRun) bool {
	return !run.nearRecord && run.LastSeenAt.Before(s.lastEventAt.Add(-audittopic.SilentAfter))
}

func (s *recordSearch) servedGroupWithoutEvents(run *proxyRun) bool {
	return slices.ContainsFunc(run.servedGroups, func(group string) bool { return !s.groupsWithEvents[group] })
}

// mayServeRecordTopic reports whether a proxy may have served a group that reads the record's topic.
func (s *recordSearch) mayServeRecordTopic(run *proxyRun) bool {
	return len(run.servedGroups) > 0 || s.replicas.MayServe(run.Run, func(group string) bool {
		return s.groupsOfTopic[group]
	})
}

// learnGroupsOfTopic reads the rest of the index if the record's partition has no spans. Only other partitions can then
// tell which groups read the topic.
func (s *recordSearch) learnGroupsOfTopic(ctx context.Context) error {
	if len(s.found.GroupStreams) > 0 {
		return nil
	}
	for p := int32(2); p < s.index.partitionCount(); p++ {
		if err := s.readIndexPartition(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// heartbeatSlot returns the number of the period of SilentAfter that has a time. A proxy has a heartbeat in each slot
// of its life.
func heartbeatSlot(t time.Time) int64 { return t.UnixMilli() / audittopic.SilentAfter.Milliseconds() }

// findLastHeartbeat reads the last heartbeat of a silent proxy, by a binary search over slots. It gives up as soon as a
// heartbeat shows that the proxy serves only other groups.
func (s *recordSearch) findLastHeartbeat(ctx context.Context, run *proxyRun, now time.Time) error {
	alive := heartbeatSlot(cmp.Or(times.Later(run.LastHeartbeatAt, run.announcedAt), run.LastSeenAt))
	dead := heartbeatSlot(now) + 1
	for dead-alive > 1 && s.mayServeRecordTopic(run) {
		// This is the roundest number between the two, so that the searches for several proxies share their first
		// reads.
		shift := bits.Len64(uint64(alive^(dead-1))) - 1
		middle := (dead - 1) >> shift << shift
		if err := s.readHeartbeatSlot(ctx, middle); err != nil {
			return err
		}
		if heartbeatSlot(run.LastHeartbeatAt) >= middle {
			alive = heartbeatSlot(run.LastHeartbeatAt)
		} else {
			dead = middle
		}
	}

	if !s.mayServeRecordTopic(run) {
		return nil
	}
	return s.readHeartbeatSlot(ctx, alive)
}

func (s *recordSearch) readHeartbeatSlot(ctx context.Context, n int64) error {
	if s.slotsRead[n] {
		return nil
	}
	s.slotsRead[n] = true
	return s.readHeartbeatsInPeriod(ctx, time.UnixMilli(n*audittopic.SilentAfter.Milliseconds()),
		audittopic.SilentAfter)
}

// ConfirmSilent completes Silent and End. Find takes the newest heartbeat for the present, and so cannot notice that
// the last proxies have fallen silent, too. ConfirmSilent may wait up to audittopic.SilentAfter for another heartbeat.
// That is needless if the record is settled.
func (f *Found) ConfirmSilent(ctx context.Context) error {
	s := f.search
	seemsAlive := func(run *proxyRun) bool {
		isResponsive := !run.HasEnded() && !run.LastSeenAt.IsZero() &&
			!run.IsUnresponsive(s.newestHeartbeatAt, time.Time{})
		return isResponsive && s.mayServeRecordTopic(run)
	}
	if s.index == nil || f.Offline != "" || !slices.ContainsFunc(slices.Collect(maps.Values(s.streams)), seemsAlive) {
		return nil
	}

	now, _, err := s.topic.estimateBrokerTime(ctx, s.index, s.describedAt, s.newestHeartbeatAt)
	if err != nil {
		return err
	}
	return s.findUnresponsiveProxies(ctx, now)
}
