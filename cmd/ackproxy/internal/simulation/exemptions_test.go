package simulation

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// This file has all cases in which the judge does not demand the truth, each because no reader can know it.

// isInPeriod reports whether a report must cover a time. Without the brokers, it ends with its log, and says so.
func (j *judge) isInPeriod(at time.Duration) bool {
	// The broker's state is read each second, and an event has the time of its request.
	const uncertainty = 2 * time.Second
	if at < j.query.Since+uncertainty || at > j.query.At {
		return false
	}
	if j.query.BrokerFlags != nil || at <= j.To.Sub(j.Start) {
		return true
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(j.lastLoggedDeliveries())), func(logged time.Duration) bool {
		return logged >= at
	})
}

// hasWorkInPeriod reports whether a check has anything to go by. An idle period is "not checked".
func (j *judge) hasWorkInPeriod() bool {
	return j.countRecords(func(r *record) bool {
		return r.State == stateAccepted && j.isOld(r) && r.History[0].At > j.query.Since+time.Second
	}) > 0
}

// isArchivingDelayed reports whether a record is held for the last time, and an outage that drops packets may keep the
// broker from noticing that the holder's connection has ended. It archives the record when the lock expires.
func (j *judge) isArchivingDelayed(r *record) bool {
	isLastDelivery := r.State == stateHeld && r.History[len(r.History)-1].Count == int64(j.DeliveryLimit)
	return isLastDelivery && slices.ContainsFunc(j.Steps, func(s step) bool {
		return s.IsSilent && (s.Kind == stepOutage || s.Kind == stepCut) && s.end() >= r.ChangedAt
	})
}

// mayBeInGap reports whether a killed proxy may have taken the events about a record's end along.
func (j *judge) mayBeInGap(r *record) bool {
	return j.hasFinding("log_incomplete") && j.hasStepDuring(r.SettledAt-logDelay, r.SettledAt+logDelay, stepKill, stepWipe)
}

// mayKeepOldEnding reports whether a record that had an ending before a reset may still have it in the log. No event
// shows a reset. So if a fault on the path hides all deliveries after it, the record seems untouched.
func (j *judge) mayKeepOldEnding(id recordID, r *record, hadEnding bool) bool {
	if !hadEnding || !j.hasStepDuring(r.ReplayedAt-time.Second, r.ChangedAt+logDelay, pathFaults...) {
		return false
	}
	topicLacksEvents := j.query.readsTopic() && j.hasStepDuring(r.ReplayedAt, j.At, stepWipe) &&
		(j.hasFinding("log_incomplete") || j.hasFinding("unseen"))
	return topicLacksEvents || j.lastLoggedDeliveries()[id] < r.ReplayedAt-time.Second
}

// lastLoggedDeliveries returns the time of the last share.acquire event with each record.
func (j *judge) lastLoggedDeliveries() map[recordID]time.Duration {
	if j.loggedDeliveries != nil {
		return j.loggedDeliveries
	}

	j.loggedDeliveries = map[recordID]time.Duration{}
	for _, file := range j.files {
		for line := range bytes.Lines(readFile(file)) {
			var e struct {
				Time   struct{ Event time.Time }
				Target struct{ Partition int }
				Lease  struct{ Ranges []struct{ First, Last int64 } }
			}
			if !bytes.Contains(line, []byte(`"type":"share.acquire"`)) {
				continue
			}

			check(json.Unmarshal(line, &e))
			for _, r := range e.Lease.Ranges {
				for offset := r.First; offset <= r.Last; offset++ {
					delivered := recordID{Partition: e.Target.Partition, Offset: offset}
					j.loggedDeliveries[delivered] = max(j.loggedDeliveries[delivered], e.Time.Event.Sub(j.Start))
				}
			}
		}
	}
	return j.loggedDeliveries
}

// mayLateAckHaveCounted reports whether the broker has reported no error for a late acknowledgement of a record, and
// neither the log nor the query has the delivery limit. The record may be archived, or settled by any member.
func (j *judge) mayLateAckHaveCounted(id recordID) bool {
	if j.query.BrokerFlags != nil {
		return false
	}

	type offsets struct{ First, Last int64 }
	hasRecord := func(r offsets) bool { return r.First <= id.Offset && id.Offset <= r.Last }
	for _, file := range j.files {
		for line := range bytes.Lines(readFile(file)) {
			isLimitAssumed := bytes.Contains(line, []byte(`"limit_source":"assumed"`))
			if !isLimitAssumed || !bytes.Contains(line, []byte(`"late_ack"`)) {
				continue
			}

			var e struct {
				Target  struct{ Partition int }
				Ack     struct{ Asked []offsets }
				Verdict struct{ State string }
			}
			check(json.Unmarshal(line, &e))
			if e.Verdict.State == "accepted" && e.Target.Partition == id.Partition &&
				slices.ContainsFunc(e.Ack.Asked, hasRecord) {
				return true
			}
		}
	}
	return false
}

// hasPodVanishedInOutage reports whether a proxy has died before it could log the end of an outage, and has no next run
// under its name. Its file cannot tell that the outage is over.
func (j *judge) hasPodVanishedInOutage() bool {
	return slices.ContainsFunc(j.Steps, func(s step) bool {
		return s.IsRenamed && j.hasStepDuring(s.From-logDelay, s.From, brokerOutages...)
	})
}

// hasKillSince says that a run of report must not be judged if it has read the proxies' own files. A simulated kill
// changes these for a moment, unlike a real one.
func (t *truth) hasKillSince(at time.Duration) bool {
	return slices.ContainsFunc(t.Steps, func(s step) bool {
		return (s.Kind == stepKill || s.Kind == stepWipe) && s.From >= at-time.Second
	})
}
