package event

// Version is the version of the format, the field "v" of every line. New fields do not change it.
const Version = 1

// Prefix is how every line of this version begins.
const Prefix = `{"v":1,`

// Values of Event.Type.
const (
	TypeAcquire          = "share.acquire"
	TypeAck              = "share.ack"
	TypeLeaseLapsed      = "share.lease_lapsed"
	TypePresumedArchived = "share.presumed_archived"
	TypeDeadLetter       = "share.dead_letter"
	TypeRequests         = "share.requests"
	TypeSummary          = "share.summary"
	TypeSession          = "share.session"
	TypeUndecodable      = "share.undecodable"
	TypePolicyAction     = "policy.action"
	TypeAdminRequest     = "admin.request"
	TypeControl          = "audit.control"
)

// Values of Range.Type.
const (
	AckGap     = "gap"
	AckAccept  = "accept"
	AckRelease = "release"
	AckReject  = "reject"
	AckRenew   = "renew"
)

// Values of Verdict.State.
const (
	VerdictAccepted = "accepted"
	VerdictRefused  = "refused"
	VerdictUnknown  = "unknown"
	VerdictNotSent  = "not_sent"
)

// ReasonAlreadySettled is the Verdict.Reason of acknowledgements that were not sent, because a policy had settled their
// records at an earlier Renew.
const ReasonAlreadySettled = "already_settled"

// Values of Action.Cause.
const (
	CauseNoDeadLetter = "no_dead_letter" // records need a dead letter, and have got none
	CauseNotHeld      = "not_held"       // the proxy has not seen the member receive the records
	CauseBreakerOpen  = "breaker_open"   // records get no dead letter, because their group rejects too many
	CauseDeadLetters  = "dead_letters"   // for pass: the policy has written dead letters for the request
)

// Values of Control.Kind.
const (
	KindStart      = "start"
	KindStop       = "stop"
	KindGap        = "gap"      // the queue or a sink lost events
	KindSkipped    = "skipped"  // a reader of the admin port was too slow
	KindMissed     = "missed"   // requests did not reach a log that runs as a plugin
	KindCoverage   = "coverage" // a connection could not be read
	KindDigest     = "digest"
	KindChaosArmed = "chaos_armed"
	KindChaosOff   = "chaos_off"
	KindRules      = "rules" // a set of rules takes effect

	KindUnreachable = "unreachable" // the proxy cannot connect to brokers
	KindReachable   = "reachable"   // that has ended

	KindUnanswered = "unanswered" // connections have ended before the responses to fetches

	KindLimited    = "limited"     // the proxy has begun to pause or limit the deliveries to a group, or still does
	KindLimitEnded = "limit_ended" // that has ended

	KindHiddenDelivery = "hidden_delivery" // the proxy has used a delivery attempt to save a start offset
)

// Values of Control.Reason for KindLimited and KindLimitEnded.
const (
	ReasonRule         = "rule"          // a rule with the type fetch
	ReasonPolicyDown   = "policy_down"   // the process of a policy is down
	ReasonPolicyFailed = "policy_failed" // a policy has failed to decide about the group's records
	ReasonDrain        = "drain"         // the proxy stops
	ReasonDelay        = "delay"         // a policy has delayed the fetch
	ReasonUndelivered  = "undelivered"   // the client will not get the response
	ReasonMemory       = "memory"        // the response must fit in protocol.max_buffered
	// slow start: a pause or a limit has ended, and its members get what fits their locks
	ReasonEasing = "easing"
	ReasonQuota  = "quota" // a broker has throttled a fetch that was capped
	// the take-out of a rule has ended, and the member stays out until it holds nothing
	ReasonHoldsRecords = "holds_records"
	// the take-out of a rule has ended, and the member's client does not join again
	ReasonNotRejoined = "not_rejoined"
)

// Values of Control.Reason for KindUnreachable and KindReachable.
const (
	ReasonOneBroker  = "one_broker"
	ReasonAllBrokers = "all_brokers"
)

// Values of Lease.Reason.
const (
	ReasonLockTimeout      = "lock_timeout"
	ReasonSessionClosed    = "session_closed"
	ReasonConnectionClosed = "connection_closed"
	ReasonBrokerClosed     = "broker_closed"
	ReasonProxyStopped     = "proxy_stopped"
	ReasonRedelivered      = "redelivered"
	ReasonLeaderChanged    = "leader_changed"
	ReasonReleased         = "released"
)

// Values of Limit.LimitSource.
const (
	LimitFromBroker = "broker"
	LimitConfigured = "configured"
	LimitAssumed    = "assumed"
)

// CarrierTransaction is the Request.Carrier of acknowledgements that take effect when their transaction commits.
const CarrierTransaction = "txn_share_acknowledge"
