package findings

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// Kind is a kind of finding.
type Kind string

// The kinds of findings.
const (
	Blocked Kind = "blocked" // one unsettled record blocks its partition
	Lost    Kind = "lost"    // records were rejected or archived, without a dead letter of ours
	// a pod or client releases, rejects or lets expire far more than its peers, or is far slower
	Outlier       Kind = "outlier"
	LockTooShort  Kind = "lock_too_short" // members that work normally need longer than the lock
	Repeated      Kind = "repeated"       // records came again although their holder had not released them
	LogIncomplete Kind = "log_incomplete" // what the report cannot cover
	Unseen        Kind = "unseen"         // the group has passed records without a delivery in the logs
	Failing       Kind = "failing"        // far more fails than before, or almost everything does
	Slow          Kind = "slow"           // the work takes far longer than before
	Behind        Kind = "behind"         // the backlog does not drain
	Poison        Kind = "poison"         // nobody who got a record has acknowledged it
	// the brokers keep the group from fetching or acknowledging, or refuse its dead letters
	Broker  Kind = "broker"
	Limited Kind = "limited" // the proxies pause or limit the deliveries, for a rule or a policy
)

// kindTable has all kinds of findings, causes before their effects, each with the question that it answers.
var kindTable = []struct {
	kind    Kind
	answers Question
}{
	{Limited, KeepsUp}, {Broker, Succeeds}, {Blocked, KeepsUp}, {Poison, Succeeds}, {Failing, Succeeds},
	{Outlier, Succeeds},
	{LockTooShort, Succeeds}, {Slow, Succeeds}, {Behind, KeepsUp}, {Unseen, Accounted}, {Lost, Accounted},
	{Repeated, Succeeds},
	{LogIncomplete, ""}, // it only makes checks inconclusive
}

// Kinds has all kinds of findings, causes before their effects.
var Kinds, questionByKind = listKindsAndTheirQuestions()

func listKindsAndTheirQuestions() (all []Kind, questions map[Kind]Question) {
	questions = map[Kind]Question{}
	for _, row := range kindTable {
		all = append(all, row.kind)
		questions[row.kind] = row.answers
	}
	return all, questions
}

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

// CheckResult is the result of checking a Question.
type CheckResult string

// The check results.
const (
	OK         CheckResult = "ok"
	Found      CheckResult = "finding"
	NotChecked CheckResult = "not_checked"
)

// CheckResults has all check results.
var CheckResults = []CheckResult{OK, Found, NotChecked}

// Basis says how a finding is known.
type Basis string

// The values of Basis.
const (
	Seen     Basis = "seen"     // events of the log, or the broker, state it
	Inferred Basis = "inferred" // it is the likely explanation of the events
)

// Report is the result of an analysis. Its lists are never nil.
type Report struct {
	From     time.Time                `json:"from,omitzero"`    // the time of the first event that counts
	To       time.Time                `json:"to,omitzero"`      // "now"
	Limits   []FetchLimit             `json:"limits,omitempty"` // active limits first
	Injected []Injection              `json:"injected,omitempty"`
	Lines    int64                    `json:"lines"`
	Proxies  []string                 `json:"proxies"`  // whose logs were read
	Checks   map[Question]CheckResult `json:"checks"`   // the worst result of all topics
	Findings []Finding                `json:"findings"` // in the order of Kinds
	Notes    []string                 `json:"notes"`    // worth knowing, but no sign of a fault
	Topics   []Topic                  `json:"topics"`
	Pods     []Pod                    `json:"pods"`
	Members  []Member                 `json:"members"`

	// Failure is the note about the groups whose analysis has panicked. It is empty if there are none.
	Failure string `json:"-"`

	LoneProxy bool `json:"-"` // only one proxy is known, so sentences need not name it
}

// Finding is something that is wrong. Fields that do not apply, or that have several values, are left out. In the
// sentences, names with invisible characters are quoted.
type Finding struct {
	Kind     Kind     `json:"kind"`
	Group    string   `json:"group"` // empty for a gap in the log that may concern several
	Text     string   `json:"text"`  // Lead and Details
	Basis    Basis    `json:"basis"`
	Evidence []string `json:"evidence,omitempty"` // sentences
	Advice   string   `json:"advice,omitempty"`
	Rule     string   `json:"rule,omitempty"` // the rule in the advice, as one line of YAML
	// Lead is the first sentence of Text, and Details has the others. A rule writes its first sentence into Text, and
	// Snapshot completes both.
	Lead    string   `json:"-"`
	Details []string `json:"-"`
	// AdviceBesideRemedy is Advice without the effect of Remedy. It is set only with Remedy.
	AdviceBesideRemedy string `json:"-"`
	// LimitID is the ID of the FetchLimit that a Limited finding is about.
	LimitID int `json:"-"`
	// for Limited: the part of the evidence and the advice that even a summary needs
	Urgent string  `json:"-"`
	Remedy *Remedy `json:"remedy,omitempty"`
	// NoRulesFile has the proxies of the group on which no command can add or remove a rule.
	NoRulesFile []string `json:"no_rules_file,omitempty"`
	EffectOf    Kind     `json:"effect_of,omitempty"`  // a finding in the topic that was under way when this one began
	Error       string   `json:"error,omitempty"`      // the name of the brokers' error, for CauseRefused
	LimitedBy   string   `json:"limited_by,omitempty"` // for Limited: the name of the rule, or else of the policy
	Ongoing     bool     `json:"ongoing"`              // nothing shows that it has ended
	// EndUnknown says of Limited that its proxies no longer report it, and have not reported its end. It lasted at
	// least to Until.
	EndUnknown bool `json:"end_unknown,omitempty"`

	Topic     string    `json:"topic,omitempty"`
	Partition *int32    `json:"partition,omitempty"`
	Offset    *int64    `json:"offset,omitempty"`
	Proxy     string    `json:"proxy,omitempty"`
	ClientID  string    `json:"client_id,omitempty"`
	Host      string    `json:"host,omitempty"` // the client's host
	MemberID  string    `json:"member_id,omitempty"`
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"`    // if it is over
	Records   int64     `json:"records,omitempty"` // for Blocked, the records that wait, if the broker has said so

	// Or names the other suspect, if a pod was alone on a partition: that partition for Outlier, and else the pod.
	Or string `json:"or,omitempty"`
	// OrClient is the pod that Or names, for other kinds than Outlier.
	OrClient ledger.ClientKey `json:"-"`
	Example  *ledger.Record   `json:"example,omitempty"` // a record whose history shows the problem
	// for Repeated, Lost, Unseen, Broker, Slow, Behind and Limited, in records
	Causes map[ledger.Cause]int64 `json:"causes,omitempty"`

	AgeMs           int64 `json:"age_ms,omitempty"`            // for Blocked: since the delivery, across Renews
	LockMs          int64 `json:"lock_ms,omitempty"`           // for Blocked and LockTooShort
	EnoughLockMs    int64 `json:"enough_lock_ms,omitempty"`    // for LockTooShort, if brokers can allow it
	EnoughBatchSize int64 `json:"enough_batch_size,omitempty"` // for LockTooShort, if smaller batches would do

	topicID       string   // if set, it tells the topic from others with its name
	groups        []string // if set, it concerns only these
	span          ledger.Span
	around        textAroundTopic // if set, findings about other topics can share the sentence
	isFitLockOnly bool            // for Limited: the rule has only fit_lock
	questions     []Question      // the checks that it fails; nil means the check of its kind
}

// Remedy is what would stop the harm of a finding.
type Remedy struct {
	Effect string   `json:"effect"` // the sentences of the advice that are about it
	Rules  []string `json:"rules"`  // each as one line of YAML; the first is Finding.Rule
	// Pause says that "ackproxy pause" does the same: for the group, or for Pod if that is set.
	Pause bool   `json:"pause,omitempty"`
	Pod   string `json:"pod,omitempty"`
}

// Trend says where a lag is going.
type Trend string

// The trends.
const (
	Falls    Trend = "falls"
	Stays    Trend = "stays"
	Grows    Trend = "grows"
	NotKnown Trend = ""
)

// Hold describes the times from a delivery to its Accept, Release or Reject, whatever the broker responded. A record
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
	Group string `json:"group"`
	Topic string `json:"topic"` // the id, if no event has the name
	// SourceTopic is set if the topic is a retry topic of the group.
	SourceTopic string `json:"source_topic,omitempty"`
	// the topic no longer exists, though another may have its name
	Deleted bool                     `json:"deleted,omitempty"`
	Checks  map[Question]CheckResult `json:"checks"`
	Reasons map[Question]string      `json:"reasons"` // sentences with the numbers, or with what it would take
	Balance ledger.Balance           `json:"balance"`
	ledger.Counts
	GivenUp      int64 `json:"given_up"` // archived by the broker at the delivery limit
	DeadLettered int64 `json:"dead_lettered"`
	// FailedRounds counts the dead letters of jobs that had failed before, and that a scheduled retry had sent again.
	FailedRounds int64 `json:"failed_rounds,omitempty"`
	// dead letters that are not known to have left the disk of their proxy
	Spooled  int64 `json:"spooled,omitempty"`
	Lost     int64 `json:"lost"`
	Repeated int64 `json:"repeated"`
	// Replayed counts the lost or skipped records that a redrive has written to the topic again. They are not in Lost.
	Replayed int64 `json:"replayed,omitempty"`
	// SkippedInPause counts the offsets that the group seems to have skipped after a pause or a restart, and
	// that were not replayed.
	SkippedInPause int64 `json:"skipped_in_pause,omitempty"`
	// MaybeArchived counts the waiting records that are lost if the delivery limit is lower than assumed.
	MaybeArchived int64 `json:"-"`
	// DeliveryLimitAdvice says how to get the delivery limit from the brokers. It may be empty.
	DeliveryLimitAdvice string `json:"-"`
	// UnlistedSkips has sentences about further records that a pause may have cost.
	UnlistedSkips []string `json:"-"`
	Upstream      string   `json:"-"` // the address of one of its brokers, if the log has one
	// Lag is the broker's count of unsettled records. It is nil unless the lag of every partition with a delivery is
	// known.
	Lag *int64 `json:"lag,omitempty"`
	// PartitionsWithoutLag counts the partitions whose records are not in Lag, because the group has acknowledged
	// nothing there.
	PartitionsWithoutLag int `json:"partitions_without_lag,omitempty"`
	// ReasonsWithoutNotes has a shorter form of each reason that ends with a note of the report.
	ReasonsWithoutNotes map[Question]string `json:"-"`
	// HasEvidence has the checks that had numbers to go by, whether or not those decide.
	HasEvidence map[Question]bool `json:"-"`
	// OldestWaitingMs is the age of the oldest record of the lag, at least.
	OldestWaitingMs int64 `json:"oldest_waiting_ms,omitempty"`
	LagTrend        Trend `json:"lag_trend,omitempty"`
	LockMs          int64 `json:"lock_ms,omitempty"` // the lock duration of the latest delivery
	Hold            Hold  `json:"hold"`
	// AcceptedAtDelivery has the records that were accepted at their first delivery, at their second, and so on.
	AcceptedAtDelivery []int64   `json:"accepted_at_delivery"`
	LastDelivery       time.Time `json:"last_delivery,omitzero"`
	Timeline           Timeline  `json:"timeline"`

	Policies []ledger.PolicyCount `json:"policies,omitempty"`
	Pauses   []Pause              `json:"pauses,omitempty"`
}

// Pause is an unusual time without a delivery from a partition.
type Pause struct {
	Partition int32     `json:"partition"`
	Since     time.Time `json:"since"`
	Until     time.Time `json:"until"`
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
	ledger.Counts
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
	ledger.Counts
	FirstSeen time.Time `json:"first_seen"`
	LastSeen  time.Time `json:"last_seen"`
	HeldSince time.Time `json:"held_since,omitzero"` // the delivery of the oldest record that it holds
	// Gone says that it has closed its session or lost its connection, or that its proxy has stopped or is silent.
	Gone bool `json:"gone"`
}

// Causes of Broker.
const (
	CauseStateTopic      ledger.Cause = "state_topic"
	CauseNoLeader        ledger.Cause = "no_leader"
	CauseBelowMinISR     ledger.Cause = "below_min_isr"
	CauseAcksFail        ledger.Cause = "acks_fail"
	CauseUnreachable     ledger.Cause = "unreachable"
	CauseThrottled       ledger.Cause = "throttled"
	CauseDeadLetterTopic ledger.Cause = "dead_letter_topic"
)

// Other causes.
const (
	// for Slow: a partition had no delivery, and its member no response to a fetch
	CauseStalled   ledger.Cause = "stalled"
	CauseRefused   ledger.Cause = "refused"             // for Failing and Broker: requests got an error
	CauseNoPayload ledger.Cause = ledger.CauseNoPayload // for Lost: the dead letter has only headers

	// for Failing: the group rejects so many records that dlq holds back their dead letters
	CauseBreakerOpen ledger.Cause = "breaker_open"
)

// Causes of Behind.
const (
	CauseNoMembers       ledger.Cause = "no_members"
	CauseProxySilent     ledger.Cause = "proxy_silent"
	CauseNoAssignment    ledger.Cause = "no_assignment"
	CauseNotFetching     ledger.Cause = "not_fetching"
	CauseTooSlow         ledger.Cause = "too_slow"
	CauseHotPartition    ledger.Cause = "hot_partition"
	CauseWindowFull      ledger.Cause = "window_full"
	CauseOpenTransaction ledger.Cause = "open_transaction"
)
