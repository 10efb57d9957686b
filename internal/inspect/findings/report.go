package findings

import "time"

// Kind is a kind of finding.
type Kind string

// The kinds of findings.
const (
	Blocked       Kind = "blocked"        // one unsettled record blocks its partition
	Lost          Kind = "lost"           // records were rejected or given up, without a dead letter of ours
	Outlier       Kind = "outlier"        // a pod or client releases, rejects or lets expire far more than its peers, or is far slower
	LockTooShort  Kind = "lock_too_short" // members that work normally need longer than the lock
	Repeated      Kind = "repeated"       // records came again although their holder had not released them
	LogIncomplete Kind = "log_incomplete" // what the answer cannot cover
	Unseen        Kind = "unseen"         // the group has passed records without a delivery in the logs
	Failing       Kind = "failing"        // far more fails than before, or almost everything does
	Slow          Kind = "slow"           // the work takes far longer than before
	Behind        Kind = "behind"         // the backlog does not drain
	Poison        Kind = "poison"         // a record hangs or crashes whoever gets it
	Broker        Kind = "broker"         // the brokers keep the group from fetching or acknowledging, or refuse its dead letters
)

// Kinds has all kinds of findings, causes before their effects.
var Kinds = []Kind{Broker, Blocked, Poison, Failing, Outlier, LockTooShort, Slow, Behind, Unseen, Lost, Repeated, LogIncomplete}

// Question is what a report asks about each topic of each group.
type Question string

// The questions.
const (
	Accounted Question = "accounted" // does every record reach a known end?
	Succeeds  Question = "succeeds"  // does the work succeed as it did before?
	KeepsUp   Question = "keeps_up"  // does the backlog drain?
)

// Questions has all questions.
var Questions = []Question{Accounted, Succeeds, KeepsUp}

// Answer is the answer to a Question.
type Answer string

// The answers.
const (
	OK         Answer = "ok"
	Found      Answer = "finding"
	NotChecked Answer = "not_checked"
)

// Answers has all answers.
var Answers = []Answer{OK, Found, NotChecked}

// Balance has each offset of a topic in exactly one class.
type Balance struct {
	Offsets    int64 `json:"offsets"` // the sum of the others
	Accepted   int64 `json:"accepted"`
	DeadLetter int64 `json:"dead_letter"`
	Lost       int64 `json:"lost"`
	InFlight   int64 `json:"in_flight"`
	Waiting    int64 `json:"waiting"`
	NoRecord   int64 `json:"no_record"`
	Unseen     int64 `json:"unseen"`
	Unknown    int64 `json:"unknown"`

	unread int64 // the part of InFlight whose deliveries are newer than the lines that were read
}

// Rejected is no finding, but Records lists it: all records whose Reject the broker has applied.
const Rejected Kind = "rejected"

// Basis says how a finding is known.
type Basis string

// The values of Basis.
const (
	Seen     Basis = "seen"     // lines of the log, or the broker, state it
	Inferred Basis = "inferred" // it is the likely explanation of the lines
)

// Report is the result of an analysis. Its lists are never nil.
type Report struct {
	From     time.Time           `json:"from,omitzero"` // the first line that counts
	To       time.Time           `json:"to,omitzero"`   // "now"
	Lines    int64               `json:"lines"`
	Proxies  []string            `json:"proxies"`  // whose logs were read
	Checks   map[Question]Answer `json:"checks"`   // the worst answer of all topics
	Findings []Finding           `json:"findings"` // in the order of Kinds
	Notes    []string            `json:"notes"`    // worth knowing, but no sign of a fault
	Topics   []Topic             `json:"topics"`
	Pods     []Pod               `json:"pods"`
	Members  []Member            `json:"members"`
}

// Finding is something that is wrong. Fields that do not apply, or that have several values, are left out. In the
// sentences, names with invisible characters are quoted.
type Finding struct {
	Kind     Kind     `json:"kind"`
	Group    string   `json:"group"` // empty for a gap in the log that may concern several
	Text     string   `json:"text"`  // one sentence
	Basis    Basis    `json:"basis"`
	Evidence []string `json:"evidence,omitempty"` // sentences
	Advice   string   `json:"advice,omitempty"`
	Rule     string   `json:"rule,omitempty"`      // that the advice speaks of, as one line of YAML
	EffectOf Kind     `json:"effect_of,omitempty"` // a finding in the topic that was under way when this one began
	Ongoing  bool     `json:"ongoing"`             // nothing shows that it has ended

	Topic     string    `json:"topic,omitempty"`
	Partition *int32    `json:"partition,omitempty"`
	Offset    *int64    `json:"offset,omitempty"`
	Proxy     string    `json:"proxy,omitempty"`
	ClientID  string    `json:"client_id,omitempty"`
	Host      string    `json:"host,omitempty"` // of the client
	MemberID  string    `json:"member_id,omitempty"`
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"`    // if it is over
	Records   int64     `json:"records,omitempty"` // for Blocked, the records that wait, if the broker has said so

	// Or names the other suspect, if a pod was alone on a partition: that partition for Outlier, and else the pod.
	Or      string          `json:"or,omitempty"`
	Example *Record         `json:"example,omitempty"` // a record whose story shows the problem
	Causes  map[Cause]int64 `json:"causes,omitempty"`  // of Repeated, Lost, Unseen, Broker, Slow and Behind, in records

	AgeMs           int64 `json:"age_ms,omitempty"`            // of Blocked: since the delivery, across Renews
	LockMs          int64 `json:"lock_ms,omitempty"`           // of Blocked and LockTooShort
	EnoughLockMs    int64 `json:"enough_lock_ms,omitempty"`    // of LockTooShort
	EnoughBatchSize int64 `json:"enough_batch_size,omitempty"` // of LockTooShort, if smaller batches would do

	topicID     string   // if set, it tells the topic from others with its name
	groups      []string // if set, it concerns only these
	span        span
	questions   []Question // that it answers
	closed      bool       // its end was seen, so it does not go on even if it has recurred
	independent bool       // it is neither the cause nor the effect of another
}

// Record names a record.
type Record struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Counts are numbers of records. A record counts once for each delivery. Transaction markers do not count.
type Counts struct {
	Delivered   int64 `json:"delivered"`
	Redelivered int64 `json:"redelivered"` // of these, with a delivery count above 1
	Accepted    int64 `json:"accepted"`    // this and the next two as the broker applied them
	Released    int64 `json:"released"`
	Rejected    int64 `json:"rejected"`
	Refused     int64 `json:"refused"` // the broker refused the acknowledgement
	Expired     int64 `json:"expired"` // the lock expired
	Late        int64 `json:"late"`    // of these, acknowledged afterwards
	Held        int64 `json:"held"`    // at the end
}

// Hold describes the times from a delivery to its Accept, Release or Reject, whatever the broker answered. A record
// whose lock expired and that was never acknowledged counts with the length of its lock. Quantiles may be 2 % too high.
type Hold struct {
	Records int64   `json:"records"`
	P50Ms   float64 `json:"p50_ms"`
	P90Ms   float64 `json:"p90_ms"`
	P99Ms   float64 `json:"p99_ms"`
	MaxMs   float64 `json:"max_ms"`
}

// Topic is a topic in a group.
type Topic struct {
	Group   string              `json:"group"`
	Topic   string              `json:"topic"`             // the id, if no line has the name
	Deleted bool                `json:"deleted,omitempty"` // the topic no longer exists, though another may have its name
	Checks  map[Question]Answer `json:"checks"`
	Reasons map[Question]string `json:"reasons"` // sentences with the numbers, or with what it would take
	Balance Balance             `json:"balance"`
	Counts
	GivenUp      int64 `json:"given_up"` // by the broker, at the delivery limit
	DeadLettered int64 `json:"dead_lettered"`
	Lost         int64 `json:"lost"`
	Repeated     int64 `json:"repeated"`
	// Lag is the broker's count of unsettled records. It is nil unless that of every partition with a delivery is known.
	Lag    *int64 `json:"lag,omitempty"`
	LockMs int64  `json:"lock_ms,omitempty"` // of the latest delivery
	Hold   Hold   `json:"hold"`
	// AcceptedAtDelivery has the records that were accepted at their first delivery, at their second, and so on.
	AcceptedAtDelivery []int64   `json:"accepted_at_delivery"`
	LastDelivery       time.Time `json:"last_delivery,omitzero"`
	Timeline           Timeline  `json:"timeline"`

	Policies []PolicyCount `json:"policies,omitempty"`
}

// TimelineParts is the length of a Timeline.
const TimelineParts = 12

// Timeline counts deliveries in equal parts of a report's period.
type Timeline struct {
	Accepted [TimelineParts]int64 `json:"accepted"`
	Failed   [TimelineParts]int64 `json:"failed"` // released, rejected, expired, or not confirmed by the broker
}

// Pod is what one client id did behind one proxy. With sidecars, that is a pod.
type Pod struct {
	Group    string `json:"group"`
	Proxy    string `json:"proxy"`
	ClientID string `json:"client_id"`
	Members  int    `json:"members"`
	Counts
	Hold Hold `json:"hold"`
}

// Member is a member of a group, as one proxy saw it.
type Member struct {
	Group     string `json:"group"`
	Proxy     string `json:"proxy"`
	ClientID  string `json:"client_id"`
	MemberID  string `json:"member_id"`
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	Counts
	FirstSeen time.Time `json:"first_seen"`
	LastSeen  time.Time `json:"last_seen"`
	HeldSince time.Time `json:"held_since,omitzero"` // the delivery of the oldest record that it holds
	// Gone says that it has closed its session or lost its connection, or that its proxy has stopped or is silent.
	Gone bool `json:"gone"`
}

// Range is a range of records (both ends included) that Records lists.
type Range struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
	Cause     Cause  `json:"cause"`
	// The fields below are about the delivery that had the cause.
	Principal  *string   `json:"principal"` // nil if nobody has verified one
	Proxy      string    `json:"proxy"`
	ClientID   string    `json:"client_id"`
	MemberID   string    `json:"member_id"`
	Delivery   int       `json:"delivery,omitempty"` // its count
	Time       time.Time `json:"time"`               // of its end
	DeadLetter bool      `json:"dead_letter"`
}

// Cause says why records were repeated or lost.
type Cause string

// Causes of Repeated.
const (
	CauseLateAck          Cause = "late_ack"          // the lock expired, and the member acknowledged afterwards
	CauseLockExpired      Cause = "lock_expired"      // the lock expired, and no acknowledgement followed
	CauseConnectionClosed Cause = "connection_closed" // the member's connection ended, as in a crash
	CauseSessionClosed    Cause = "session_closed"    // the member closed its session cleanly
	CauseProxyStopped     Cause = "proxy_stopped"
	CauseBrokerClosed     Cause = "broker_closed"
	CauseLeaderChanged    Cause = "leader_changed"
	CauseAckRefused       Cause = "ack_refused"    // the broker refused an acknowledgement that came in time
	CauseAckUnanswered    Cause = "ack_unanswered" // the acknowledgement had no answer, or its transaction did not commit
	CausePolicy           Cause = "policy"         // a policy withheld the acknowledgement, or made it a Release
	CauseReplayed         Cause = "replayed"       // the record had been settled, as before a reset of the group
	CauseEndNotLogged     Cause = "end_not_logged" // no line ends the delivery, as on a killed pod; also a cause of Lost
)

// Causes of Lost. The first is also that of Rejected.
const (
	CauseRejected      Cause = "rejected"
	CauseDeliveryLimit Cause = "delivery_limit" // the broker gave the record up after its last delivery
	CauseLetterLost    Cause = "letter_lost"    // its dead letter was spooled, and never reached its topic
	CauseSkipped       Cause = "skipped"        // the client said that the offset has no record, but it had one
	CauseAcceptedLate  Cause = "accepted_late"  // given up at the limit, but a member had finished it and accepted it after its lock
	CauseTopicDeleted  Cause = "topic_deleted"  // its topic was deleted before the record was settled
)

// Causes of Unseen.
const (
	CauseNotLogged Cause = "not_logged" // a log is missing, a member has no proxy, or the cause is unknown
	CauseDeleted   Cause = "deleted"    // the topic no longer has the records
)

// Causes of Broker.
const (
	CauseStateTopic      Cause = "state_topic"
	CauseNoLeader        Cause = "no_leader"
	CauseBelowMinISR     Cause = "below_min_isr"
	CauseAcksFail        Cause = "acks_fail"
	CauseUnreachable     Cause = "unreachable"
	CauseThrottled       Cause = "throttled"
	CauseDeadLetterTopic Cause = "dead_letter_topic"
)

// CauseStalled is a cause of Broker and of Slow: records waited, and a partition had no delivery.
const CauseStalled Cause = "stalled"

// Causes of Behind.
const (
	CauseNoMembers       Cause = "no_members"
	CauseProxySilent     Cause = "proxy_silent"
	CauseNoAssignment    Cause = "no_assignment"
	CauseNotFetching     Cause = "not_fetching"
	CauseTooSlow         Cause = "too_slow"
	CauseHotPartition    Cause = "hot_partition"
	CauseWindowFull      Cause = "window_full"
	CauseOpenTransaction Cause = "open_transaction"
)
