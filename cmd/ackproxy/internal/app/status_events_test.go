package app

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestStatusLinesInAnHour(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	waiting := func(n int) proxystatus.Status {
		return proxystatus.Status{Letters: []proxystatus.Letters{{Waiting: n, Oldest: time.Now()}}}
	}

	for _, c := range []struct {
		name string
		at   func(second int) (proxystatus.Status, logProgress)
		want int
	}{
		{"idle", func(int) (proxystatus.Status, logProgress) { return waiting(0), logProgress{events: 4} }, 1},
		{"idle with letters", func(int) (proxystatus.Status, logProgress) {
			return waiting(3), logProgress{events: 4}
		}, 12},
		{"busy", func(s int) (proxystatus.Status, logProgress) {
			return waiting(0), logProgress{events: uint64(s)}
		}, 12},
		{"a growing spool", func(s int) (proxystatus.Status, logProgress) {
			return waiting(s + 1), logProgress{}
		}, 120},
		{"a spool that has grown", func(s int) (proxystatus.Status, logProgress) {
			return waiting(min(s, 40) + 1), logProgress{}
		}, 3 + 11},
		{"one loss", func(s int) (proxystatus.Status, logProgress) {
			return waiting(0), logProgress{lost: uint64(min(s, 1))}
		}, 2},
		{"a client causes changes", func(s int) (proxystatus.Status, logProgress) {
			return proxystatus.Status{PausedOmitted: s}, logProgress{}
		}, statusBurst + 359},
	} {
		schedule := newStatusSchedule()
		start := time.Now()
		lines := 0
		for second := range 3600 {
			status, log := c.at(second)
			if schedule.claimWriteIfDue(&status, log, start.Add(time.Duration(second)*time.Second)) {
				lines++
			}
		}

		if lines != c.want {
			t.Errorf("%s: %d lines, want %d", c.name, lines, c.want)
		}
	}
}

func TestPauseThatReplacesAnother(t *testing.T) {
	t.Parallel()
	var set activeFetchLimits
	report := func(kind, reason string, from int64, limit event.FetchLimit) {
		set.applyLimitEvent(&event.Control{Kind: kind, Reason: reason, From: time.Unix(from, 0), Limit: &limit})
	}
	pause := event.FetchLimit{Group: "billing", Rule: "down", Pause: true}
	report(event.KindLimited, event.ReasonRule, 1, pause)
	report(event.KindLimited, event.ReasonRule, 2, pause)
	report(event.KindLimitEnded, event.ReasonRule, 1, pause)
	report(event.KindLimited, event.ReasonRule, 1, event.FetchLimit{Group: "dry", Pause: true, DryRun: true})
	report(event.KindLimited, event.ReasonRule, 1, event.FetchLimit{Group: "capped", MaxRecords: 1})
	report(event.KindLimited, event.ReasonDrain, 1, event.FetchLimit{Group: "drained", Pause: true})

	if got := set.listPaused(); len(got) != 1 || got[0].Group != "billing" {
		t.Errorf("paused: %v, want only billing", got)
	}

	report(event.KindLimitEnded, event.ReasonRule, 2, pause)
	if got := set.listPaused(); len(got) != 0 {
		t.Errorf("paused after the end: %v", got)
	}
}

func TestGroupIsSlowedOnlyWhileAPositionIsUnstored(t *testing.T) {
	t.Parallel()
	var set activeFetchLimits
	unstored := &event.Positions{Unstored: []event.TopicPartitions{{Topic: "orders", Partitions: []int32{1}}}}
	for _, step := range []struct {
		positions *event.Positions
		want      int
	}{{nil, 0}, {unstored, 1}, {new(event.Positions), 0}} {
		limit := &event.FetchLimit{Group: "billing", Rule: "slowly", RatePerMember: 1, Positions: step.positions}
		set.applyLimitEvent(&event.Control{Kind: event.KindLimited, Reason: event.ReasonRule, Limit: limit})
		if slowed, paused := len(set.listSlowed()), len(set.listPaused()); slowed != step.want || paused != 0 {
			t.Errorf("with the positions %v, %d groups are slowed, and %d paused; want %d and 0",
				step.positions, slowed, paused, step.want)
		}
	}
}
