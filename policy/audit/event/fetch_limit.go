package event

import "time"

// FetchLimit says how the proxy limits the fetches of a group. Control.Reason says why, and Control.From since when.
// The event is repeated each minute, and soon after the limit has met another member.
type FetchLimit struct {
	Group  string `json:"group"`
	Policy string `json:"policy,omitempty"` // that has the rule, is down, or has failed
	Cause  string `json:"cause,omitempty"`  // why the policy holds the group, for people
	Rule   string `json:"rule,omitempty"`
	Match  string `json:"match,omitempty"` // the conditions of the rule, in words

	Pause         bool      `json:"pause,omitempty"` // the fetches take no records
	Leave         bool      `json:"leave,omitempty"` // the members also leave their group
	MaxRecords    int32     `json:"max_records,omitempty"`
	FitLock       bool      `json:"fit_lock,omitempty"`        // each member takes what it finishes in half a lock
	RatePerMember float64   `json:"rate_per_member,omitempty"` // records a second
	Until         time.Time `json:"until,omitzero"`            // when the rule expires
	DryRun        bool      `json:"dry_run,omitempty"`         // nothing is limited

	// it applies to each member of the group that uses this proxy
	AllMembers     bool  `json:"all_members"`
	MembersOmitted bool  `json:"members_omitted,omitempty"` // it has met more members than Control.Members names
	Fetches        int64 `json:"fetches"`                   // that it has met since Control.From
	// with Leave: the proxy has waited in vain for a heartbeat of some member
	LeaveUnseen bool `json:"leave_unseen,omitempty"`
	AtStop      bool `json:"at_stop,omitempty"` // it has ended only because the proxy has stopped

	Positions *Positions `json:"positions,omitempty"` // start offsets in a pause, once the proxy has queried a broker
}

// Positions names the partitions in which the brokers have stored no start offset for a paused group. Such a group can
// skip the records that wait there.
type Positions struct {
	Unstored []TopicPartitions `json:"unstored,omitempty"`
	Omitted  int               `json:"omitted,omitempty"` // further partitions that did not fit in the line
	Unknown  bool              `json:"unknown,omitempty"` // the broker has not told of all partitions
}

// TopicPartitions names some partitions of a topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// LimitedMember is a member whose fetches are limited.
type LimitedMember struct {
	MemberID string `json:"member_id"`
	ClientID string `json:"client_id"`
}

// HiddenDelivery names records that the proxy has taken from a broker and not passed on, so that the broker saves the
// start offset of a paused group. They have lost a delivery attempt.
type HiddenDelivery struct {
	Group         string `json:"group"`
	Topic         string `json:"topic"`
	TopicID       string `json:"topic_id"`
	Partition     int32  `json:"partition"`
	First         Offset `json:"first"`
	Last          Offset `json:"last"`
	DeliveryCount int    `json:"delivery_count"`
}
