package redrive

import "slices"

// Result says what a redrive has done, or would do.
type Result struct {
	Topic    string         `json:"topic"`
	Group    string         `json:"group"` // the beginning of the run's transactional id
	DryRun   bool           `json:"dry_run"`
	Read     int64          `json:"read"`
	Redriven int64          `json:"redriven"`
	To       map[string]int `json:"to"` // records written to each topic
	Filtered int64          `json:"filtered"`
	Skipped  Skipped        `json:"skipped"`
	// dead letters that the filter older leaves for a later run
	Younger   int64 `json:"younger"`
	Done      bool  `json:"done"` // everything that was there at the start is handled, except Younger
	Remaining int64 `json:"remaining"`
	// HasNoDeadLetters says that the topic has records, and that none is a dead letter.
	HasNoDeadLetters bool `json:"-"`
	// HasScheduledTopic says that the topic's jobs may be retried in rounds.
	HasScheduledTopic bool `json:"-"`

	Duplicates int64 `json:"duplicates"` // dead letters whose record was replayed already, or has a fuller dead letter
	Accepted   int64 `json:"accepted"`   // dead letters whose group accepted the record afterwards
	// AcceptedLate counts the replayed records that a member had finished, and accepted after its lock. That work runs
	// again.
	AcceptedLate int64 `json:"accepted_late"`
	// RedrivenScheduled counts the replayed records that were waiting for their round.
	RedrivenScheduled int64 `json:"redriven_scheduled,omitempty"`
	// OtherGroups has, by topic, the groups that receive a replayed record although they did not reject it.
	OtherGroups map[string][]string `json:"other_groups,omitempty"`
	// AlsoFailedGroups has, by topic, the groups that receive one whose open dead letter the run has not selected.
	AlsoFailedGroups map[string][]string `json:"also_failed_groups,omitempty"`
	Warnings         []string            `json:"warnings,omitempty"` // what the run could not check or remember
	// ShareGroups has the share groups that would receive the records of a dry run, as far as they are known.
	ShareGroups []string `json:"share_groups,omitempty"`
	// Unpaced has the share groups that could not set the pace, each with the cause: stopped, paused, behind or
	// unreadable.
	Unpaced map[string]string `json:"unpaced,omitempty"`

	Discarded    int64 `json:"discarded"`           // not replayed, because of Discard
	Scheduled    int64 `json:"scheduled,omitempty"` // not replayed, because they wait for their round
	NoRecord     int64 `json:"no_record"`           // offsets of transaction markers, and of aborted or compacted records
	KnownExpired int64 `json:"known_expired"`       // expired records that an earlier run has reported
	Limited      bool  `json:"limited"`             // Options.Limit has ended the run
	// NoPayloadTopics divides Skipped.NoPayload by source topic.
	NoPayloadTopics map[string]int64 `json:"no_payload_topics,omitempty"`
	// UncertainCauses has the values for Options.Include that would replay Skipped.Uncertain.
	UncertainCauses []string `json:"uncertain_causes,omitempty"`

	// RepeatingGroups has, by target topic, the groups that would have repeated their work for Skipped.OtherGroups.
	RepeatingGroups map[string][]string `json:"repeating_groups,omitempty"`
	// UnsubscribedGroups has, by target topic, the groups that would not have received Skipped.NoGroup.
	UnsubscribedGroups map[string][]string `json:"unsubscribed_groups,omitempty"`

	hasHiddenGroups bool // that may receive a replayed record
}

// Skipped counts records that were not replayed. Each run tries them again.
type Skipped struct {
	Hops      int64 `json:"hops"`       // too many hops
	NoPayload int64 `json:"no_payload"` // the dead letter has only headers
	NoTopic   int64 `json:"no_topic"`   // the original topic is not known, or does not exist
	// refused by the target topic, for example because the record is too large or has no key
	Refused  int64 `json:"refused"`
	NoLetter int64 `json:"no_letter"` // not a dead letter

	Superseded int64 `json:"superseded"` // the target is compacted, and the key has a newer value or was deleted
	Newer      int64 `json:"newer"`      // the dead letter has a later version of the format

	Expired int64 `json:"expired"` // retention has deleted the record from its source topic
	// the source topic was recreated or truncated, so the offset means another record
	Recreated int64 `json:"recreated"`
	Timestamp int64 `json:"timestamp"` // the timestamp at the offset suggests another record
	Uncertain int64 `json:"uncertain"` // the record may not have been lost

	// For the following, see Options.IgnoreGroups.

	OtherGroups int64 `json:"other_groups"` // groups in which the record has not failed would get it again
	NoGroup     int64 `json:"no_group"`     // no group reads Options.To
	Behind      int64 `json:"behind"`       // always 0
}

// Letters returns how many selected dead letters were not replayed.
func (s *Skipped) Letters() int64 {
	return s.Hops + s.NoPayload + s.NoTopic + s.Refused + s.Superseded + s.Newer +
		s.Expired + s.Recreated + s.Timestamp + s.Uncertain + s.OtherGroups + s.NoGroup
}

func (r *Result) countSkippedWithoutPayload(topic string, count int64) {
	if r.NoPayloadTopics == nil {
		r.NoPayloadTopics = map[string]int64{}
	}
	r.NoPayloadTopics[topic] += count
	r.Skipped.NoPayload += count
}

func (r *Result) countSkippedAsUncertain(cause string, count int64) {
	if at, found := slices.BinarySearch(r.UncertainCauses, cause); !found {
		r.UncertainCauses = slices.Insert(r.UncertainCauses, at, cause)
	}
	r.Skipped.Uncertain += count
}

// Unsettled returns how many of the selected dead letters or listed records still need a decision.
func (r *Result) Unsettled() int64 {
	if r.Topic == "" { // nobody can discard a line of a list
		return r.Skipped.Letters()
	}
	return r.Skipped.Letters() + r.KnownExpired + r.NoRecord
}

// countClosed counts a dead letter in a state that needs no replay. It ignores others.
func (r *Result) countClosed(state string) {
	switch state {
	case stateReplayed:
		r.Duplicates++
	case stateAccepted:
		r.Accepted++
	case stateDiscarded:
		r.Discarded++
	case stateScheduled:
		r.Scheduled++
	}
}

// forNextAttempt keeps what has happened, and drops what the next attempt counts again.
func (r *Result) forNextAttempt() Result {
	next := Result{Topic: r.Topic, Group: r.Group, DryRun: r.DryRun, To: map[string]int{}}
	next.Warnings = r.Warnings
	next.Unpaced = r.Unpaced
	if !r.DryRun {
		next.Redriven = r.Redriven
		next.RedrivenScheduled = r.RedrivenScheduled
		next.To = r.To
		next.AcceptedLate = r.AcceptedLate
		next.OtherGroups = r.OtherGroups
		next.AlsoFailedGroups = r.AlsoFailedGroups
	}
	return next
}
