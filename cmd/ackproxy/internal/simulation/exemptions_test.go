package simulation

import "time"

// This file has all cases in which the judge does not demand the truth, each because no reader can know it.

// isInPeriod reports whether a report must cover a time. Without the brokers, it says that it ends with its log.
func (j *judge) isInPeriod(at time.Duration) bool {
	end := j.query.At
	if j.query.BrokerFlags == nil {
		end = min(end, j.To.Sub(j.Start))
	}
	// The broker's state is read each second, and an event has the time of its request.
	const uncertainty = 2 * time.Second
	return j.query.Since+uncertainty <= at && at <= end
}

// hasWorkInPeriod reports whether a check has anything to go by. An idle period is "not checked".
func (j *judge) hasWorkInPeriod() bool {
	return j.countRecords(func(r *record) bool {
		return r.State == stateAccepted && j.isOld(r) && r.History[0].At > j.query.Since+time.Second
	}) > 0
}

// mayBeInGap reports whether a killed proxy may have taken the events about a record's end along.
func (j *judge) mayBeInGap(r *record) bool {
	return j.hasFinding("log_incomplete") && j.hasStepDuring(r.SettledAt-logDelay, r.SettledAt+logDelay, stepKill, stepWipe)
}

// mayKeepOldEnding reports whether a record that had an ending before a reset may still have it in the log. No event
// shows a reset. So if a fault on the path hides all deliveries after it, the record seems untouched.
func (j *judge) mayKeepOldEnding(r *record, hadEnding bool) bool {
	return hadEnding && j.hasStepDuring(r.ReplayedAt-time.Second, r.ReplayedAt+2*time.Second, pathFaults...)
}
