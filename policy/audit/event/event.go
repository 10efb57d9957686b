// Package event is the stored format of the audit log: its types, its names and its parser. Start with [Event]. It uses
// only the standard library. "make docs" copies the comment at the end of each field into docs/reference/audit.md.
package event

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// Event is a parsed line of the log. It has the fields that tools need to compare and search. Absent and null fields
// are zero values, or nil for pointers.
type Event struct {
	V      int    `json:"v"`    // the version of the format
	Type   string `json:"type"` // the type of the event
	ID     string `json:"id"`   // the id of the event, shared by all of its lines
	Stream struct {
		ID          string `json:"id"`  // identifies the run (one process, from start to exit) that wrote the line
		Seq         uint64 `json:"seq"` // the sequence number of the line within that run
		Part, Parts int    // set if an event needs several lines
	} `json:"stream"`
	Time struct {
		Request time.Time  `json:"request"` // when ackproxy read the request
		Reply   *time.Time `json:"reply"`   // when ackproxy saw the response
		LostAt  *time.Time `json:"lost_at"` // when ackproxy stopped waiting for the response
		Event   *time.Time `json:"event"`   // the time of an event without a request
		TookMs  *float64   `json:"took_ms"` // the time from the request to the response
	} `json:"time"`
	Proxy struct {
		Instance, Version, Listener string // the proxy's name and release, and the listener that the client used
	} `json:"proxy"`
	Actor     Actor     `json:"actor"`
	Target    Target    `json:"target"`
	Request   Request   `json:"request"`
	Ack       Ack       `json:"ack"`
	Lease     Lease     `json:"lease"`
	Verdict   Verdict   `json:"verdict"`
	Policy    []Action  `json:"policy"` // what policies did
	Control   *Control  `json:"control"`
	Requests  *Requests `json:"requests"`
	Note      string    `json:"note"`      // a human-readable remark
	Anomalies []string  `json:"anomalies"` // what looks wrong

	// DeadLetters names the records of the partition that have dead letters. It is nil if no policy has named any in
	// the whole request, and in logs from before the field existed. Use DeadLetter to read both kinds of log.
	DeadLetters   []DeadLetters `json:"dead_letters"`   // the records that have dead letters
	RecoveredFrom string        `json:"recovered_from"` // the killed run from whose journal this event was recovered
}

// Actor says who acknowledged.
type Actor struct {
	Principal       string `json:"principal"`        // the verified user, or "null"; SASL wins over a certificate
	PrincipalSource string `json:"principal_source"` // "sasl:MECHANISM", "mtls" or "delegation_token"
	PrincipalClaim  string `json:"principal_claim"`  // the claim of an OAuth token that has the name
	VerifiedBy      string `json:"verified_by"`      // "broker" for SASL, "proxy" for a client certificate
	Address         string `json:"address"`          // the client's address, or "null" with "audit.client_addresses: false"
	AddressSource   string `json:"address_source"`   // "socket", "proxy_protocol" if a load balancer named it, or "omitted"
	Claimed         struct {
		ClientID *string `json:"client_id"`
		Software string  `json:"software"`
	} `json:"claimed"` // what the client says about itself, unverified
	MemberID string `json:"member_id"` // the member of the share group
}

// Target says what an event is about.
type Target struct {
	BrokerID      *int32 `json:"broker_id"`       // the broker's id
	Upstream      string `json:"upstream"`        // the broker's address
	Group         string `json:"group"`           // the share group
	Topic         string `json:"topic"`           // "null" if ackproxy does not know the name
	TopicID       string `json:"topic_id"`        // the topic's id
	TopicNameFrom string `json:"topic_name_from"` // "metadata-cache" or "unknown"
	Partition     int32  `json:"partition"`       // the partition

	SourceTopic string `json:"source_topic,omitempty"` // if the topic is a retry topic of the group: the topic that its jobs came from
}

// Request describes the request that caused an event.
type Request struct {
	API           string `json:"api"`            // the name of the Kafka request
	Carrier       string `json:"carrier"`        // "share_fetch", "share_acknowledge" or "txn_share_acknowledge"
	APIKey        int16  `json:"api_key"`        // the API key
	APIVersion    int16  `json:"api_version"`    // the API version
	CorrelationID int32  `json:"correlation_id"` // identifies the request on its connection
	Connection    string `json:"connection"`     // identifies the connection
	SessionEpoch  *int32 `json:"session_epoch"`  // the epoch of the share session
	ClosesSession bool   `json:"closes_session"` // whether the request closes that session
	RenewAck      bool   `json:"renew_ack"`      // whether the request renews locks
	Decode        string `json:"decode"`         // "exact"; "tolerated" if it is malformed but brokers accept it; else "anomalous"
	Problem       *struct {
		Reason string `json:"reason"`
		At     int    `json:"at"`
		Field  string `json:"field"`
	} `json:"problem"` // what is malformed
	FrameBytes  int    `json:"frame_bytes"`  // the size of the request
	FrameSHA256 string `json:"frame_sha256"` // the hash of the request, if it is summarised or cannot be decoded
}

// Requests counts the requests of one client that got the same response, from From to the time of the event. Without an
// error, they are fetches that brought no records. An error concerns a partition only if Target.TopicID is set.
type Requests struct {
	API          string    `json:"api"`           // "ShareFetch", "ShareGroupHeartbeat" or "FindCoordinator"
	From         time.Time `json:"from"`          // when the first response arrived
	Count        int64     `json:"count"`         // the number of responses
	ErrorCode    int16     `json:"error_code"`    // the broker's error; absent for fetches without records
	ErrorName    string    `json:"error_name"`    // the name of the error, or "null" for an unknown code
	ErrorMessage string    `json:"error_message"` // the error message of the first response, if any
	Confirmed    bool      `json:"confirmed"`     // whether the broker has shown that the client may use the group
	LongestMs    float64   `json:"longest_ms"`    // the longest time from a request to its response
}

// Ack says what the client acknowledged, and what of it was forwarded to the broker.
type Ack struct {
	Mode          string    `json:"mode"`            // always "not_observable"
	Asked         []Range   `json:"asked"`           // the client's ranges: "accept", "release", "reject", "renew", "gap" (no record) or "other(n)"
	Forwarded     Forwarded `json:"forwarded"`       // what the broker got: "same", "[]", or the ranges as policies left them
	Records       Offset    `json:"records"`         // the number of offsets
	LockTimeoutMs int32     `json:"lock_timeout_ms"` // how long the broker locks records

	Delivery        []Delivery `json:"delivery"`         // up to four known deliveries of these records
	DeliveryOmitted int        `json:"delivery_omitted"` // the number of further deliveries that are not listed
	Limit

	Partitions  int               `json:"partitions"` // in "share.summary": the number of partitions
	First, Last Offset            // in "share.summary": the lowest and highest offset
	ByType      map[string]Offset `json:"records_by_type"` // in "share.summary": offsets by type
	Malformed   int               `json:"malformed"`       // in "share.summary": malformed batches
}

// Lease describes the leases in share.acquire, share.lease_lapsed and share.presumed_archived.
type Lease struct {
	Connection    string     `json:"connection"`      // the connection that delivered the records
	Ranges        []Delivery `json:"ranges"`          // the deliveries
	Records       Offset     `json:"records"`         // the number of offsets
	Markers       []Offset   `json:"markers"`         // in "share.acquire": offsets that are known to be transaction markers
	LockTimeoutMs int64      `json:"lock_timeout_ms"` // in "share.acquire": how long the broker locks the records, or "null"
	ThrottleMs    int64      `json:"throttle_ms"`     // in "share.acquire": the delays that a quota has put on this connection since its last delivery
	Reason        string     `json:"reason"`          // why the lease ended
	Confidence    string     `json:"confidence"`      // "inferred", or "confirmed" by a redelivery
	AssumedLimit  int        `json:"assumed_limit"`   // in "share.presumed_archived": the delivery limit, whatever its source
	Limit
}

// Limit is the delivery limit of the group, as the proxy knew it. Events about first deliveries do not have it.
type Limit struct {
	DeliveryLimit int    `json:"delivery_limit"` // the group's delivery limit, from the second delivery on
	LimitSource   string `json:"limit_source"`   // "broker", "configured" or "assumed"
}

// Delivery is a range of offsets (both ends included) that were delivered together. In a share.acquire, only the fields
// up to Count are set.
type Delivery struct {
	First    Offset    `json:"first"`
	Last     Offset    `json:"last"`
	Count    int       `json:"count"` // how often these records have been delivered, including this time
	Acquired time.Time `json:"acquired"`
	HeldMs   float64   `json:"held_ms"`
	LockMs   *float64  `json:"lock_ms"`
}

// Forwarded says what was forwarded to the broker: everything as asked (Same), or Ranges. If Same is false and Ranges
// is empty, nothing was forwarded.
type Forwarded struct {
	Same   bool
	Ranges []Range
}

// UnmarshalJSON reads "same" or a list of ranges.
func (f *Forwarded) UnmarshalJSON(b []byte) error {
	*f = Forwarded{}
	if string(b) == `"same"` {
		f.Same = true
		return nil
	}
	if err := json.Unmarshal(b, &f.Ranges); err != nil {
		return fmt.Errorf("forwarded: %w", err)
	}
	return nil
}

// Action says what a policy did. Name is empty for the actions answer, delay and close, which combine the decisions of
// all policies.
type Action struct {
	Name   string      `json:"name"`
	Action string      `json:"action"` // change, withhold, pass, failed, answer, delay, close or dry_run
	Ranges []EditRange `json:"ranges"` // for change, withhold and dry_run
	Reason string      `json:"reason"` // for those, and for pass; it is for people

	// These are for the same actions. Use Facts to read older logs, too.
	Cause string   `json:"cause"` // CauseNoDeadLetter, CauseNotHeld, CauseBreakerOpen or CauseDeadLetters
	Rules []string `json:"rules"` // the rule behind the ranges; for pass, those that have acted on the whole request

	Error   string  `json:"error"` // this and the next two fields are for failed
	Did     string  `json:"did"`   // forward, respond or close
	TookMs  float64 `json:"took_ms"`
	Omitted int     `json:"omitted"` // number of failures or dry runs that did not fit in the line

	Scope     string `json:"scope"` // partition or request; this and the next two fields are for answer
	ErrorCode int16  `json:"error_code"`
	ErrorName string `json:"error_name"`

	ForwardMs float64 `json:"forward_ms"` // this and the next field are for delay
	ReplyMs   float64 `json:"reply_ms"`
	At        string  `json:"at"` // for close: before, after, truncated or replied

	Would   string  `json:"would"`   // the action that was left undone; this and the next two fields are for dry_run
	Records Offset  `json:"records"` // Ranges may not list them all
	DelayMs float64 `json:"delay_ms"`
}

// EditRange is a range of offsets (both ends included) that a policy edited. To is empty if it was withheld.
type EditRange struct {
	First Offset `json:"first"`
	Last  Offset `json:"last"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// Range is a range of offsets (both ends included). If the batch broke the array rule, Type is empty and Types has its
// types.
type Range struct {
	First      Offset   `json:"first"`
	Last       Offset   `json:"last"`
	Type       string   `json:"type"`
	Types      []string `json:"types"`
	TypesCount int      `json:"types_count"`
	Superseded bool     `json:"superseded"`
}

// Verdict is the broker's response. If the acknowledgement was not forwarded (state not_sent), it is what the client
// was told.
type Verdict struct {
	State        string  `json:"state"`         // the broker's response: "accepted" (no error, also for a Reject), "refused", "unknown" or "not_sent"
	Scope        string  `json:"scope"`         // "partition", or "request" if the broker refused the whole request
	AnsweredBy   string  `json:"answered_by"`   // "broker", "proxy", or "null" if there was no response
	ErrorCode    *int16  `json:"error_code"`    // the broker's error, or what the client got if nothing was sent
	ErrorName    string  `json:"error_name"`    // the name of the error
	ErrorMessage *string `json:"error_message"` // the error message
	Reason       string  `json:"reason"`        // why the response is not known, or why nothing was sent
}

// MayBeApplied reports whether the broker may have applied the acknowledgement. That is so if the broker accepted it,
// if the response is not known, or if the broker failed after it had begun to store it. For example, a 4.4.0 broker
// that lost its leadership returned NOT_LEADER_OR_FOLLOWER, but the new leader never delivered the record again.
func (v *Verdict) MayBeApplied() bool {
	if v.State == VerdictNotSent || v.ErrorCode == nil {
		return v.State != VerdictNotSent
	}
	switch *v.ErrorCode {
	case 3, 29, 30, 35, 42, 100, 121, 122, 123: // the broker returns these before it stores anything
		return false
	}
	return true
}

// Control is the "control" object of an audit.control event. The fields after Lines are set in gap events only.
type Control struct {
	Kind            string            `json:"kind"`             // what the event reports
	Previous        []Previous        `json:"previous"`         // in "start": how the earlier log of each sink ended
	Policies        []Policy          `json:"policies"`         // in "start": the policies, in their order
	RequestErrors   bool              `json:"request_errors"`   // in "start": the run counts errors in "share.requests"
	EmptyFetches    bool              `json:"empty_fetches"`    // in "start": the run also counts fetches without records
	Reason          string            `json:"reason"`           // the cause, for example of a "gap"
	Sink            string            `json:"sink"`             // the sink that lacks the events
	Connection      string            `json:"connection"`       // in "coverage": the connection that could not be read
	Outcomes        uint64            `json:"outcomes"`         // in "missed": requests that did not reach the log
	Scenario        string            `json:"scenario"`         // in "chaos_armed": the scenario
	DryRun          bool              `json:"dry_run"`          // in "chaos_armed": whether it is a dry run
	ForMs           int64             `json:"for_ms"`           // in "chaos_armed": how long faults are injected
	Lines           uint64            `json:"lines"`            // in "skipped": lines that a slow reader missed
	Lost            map[string]uint64 `json:"lost"`             // in "gap": lost events by type
	FirstSeq        uint64            `json:"first_seq"`        // the sequence number of the first lost line
	LastSeq         uint64            `json:"last_seq"`         // the sequence number of the last lost line
	From            time.Time         `json:"from"`             // the time of the first lost event, or the start of an outage or a limit
	To              time.Time         `json:"to"`               // the time of the last lost event, or the end of a limit
	Groups          []string          `json:"groups"`           // up to 16 groups that have lost events
	GroupsTruncated bool              `json:"groups_truncated"` // whether more groups have lost events
	Detail          string            `json:"detail"`           // what was wrong with the sink, the address that is unreachable, or the names of the "rules"

	Limit   *FetchLimit     `json:"limit"`   // in "limited" and "limit_ended": the limit on the group's fetches
	Members []LimitedMember `json:"members"` // in "limited" and "limit_ended": up to 16 members that the limit has applied to within a minute

	Fetches *UnansweredFetches `json:"fetches"` // in "unanswered": fetches that may have acquired records between "from" and "to"

	Hidden *HiddenDelivery `json:"hidden"` // in "hidden_delivery": the records that no consumer has received
}

// UnansweredFetches counts fetches whose response the proxy has not seen. Each may have used up a delivery of any
// waiting record.
type UnansweredFetches struct {
	Group         string `json:"group"`
	BrokerID      int32  `json:"broker_id"`
	Count         int64  `json:"count"`
	DeliveryLimit int    `json:"delivery_limit,omitempty"` // 0 if the proxy did not know it
}

// Policy describes a configured policy. It has none of the policy's own settings, which may be secret.
type Policy struct {
	Name    string   `json:"name"`
	Builtin string   `json:"builtin,omitempty"`      // also for a stock plugin
	SHA256  string   `json:"sha256,omitempty"`       // checksum of a plugin's binary
	Files   []string `json:"files_sha256,omitempty"` // checksums of the plugin's other files
	// checksum of the settings of a built-in policy; the settings of other plugins may have secrets
	Config      string `json:"config_sha256,omitempty"`
	OnFailure   string `json:"on_failure"`
	DryRun      bool   `json:"dry_run,omitempty"`
	DeadLetters bool   `json:"dead_letters,omitempty"` // it is dlq, and writes dead letters for Rejects
}

// Offset is an offset or a count. In JSON it is a number or a string of digits.
type Offset int64

// UnmarshalJSON reads either form.
func (o *Offset) UnmarshalJSON(b []byte) error {
	if n := len(b); n >= 2 && b[0] == '"' {
		b = b[1 : n-1]
	}
	v, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return fmt.Errorf("offset: %w", err)
	}
	*o = Offset(v)
	return nil
}

// Parse parses one line of the log, with or without the line end.
func Parse(line []byte) (*Event, error) {
	e := new(Event)
	line = bytes.TrimLeft(line, "\x00") // copytruncate leaves these in front
	if err := json.Unmarshal(line, e); err != nil {
		return nil, fmt.Errorf("audit line: %w", err)
	}
	return e, nil
}

// Possible ends of an earlier log.
const (
	Stopped = "stopped" // it ends with a stop event
	CutOff  = "cut_off" // it ends without one: events after its last whole line are lost
	Unknown = "unknown" // the file is new, empty, or cannot be read back
)

// Previous describes the log that a file already contained at the start.
type Previous struct {
	Sink   string `json:"sink"`
	Ended  string `json:"ended"`            // Stopped, CutOff or Unknown
	Stream string `json:"stream,omitempty"` // Stream and Seq identify the last complete event
	Seq    uint64 `json:"seq,omitempty"`
	Torn   bool   `json:"torn,omitempty"` // an incomplete line follows the last whole one
}

// At returns when the event happened. For an acknowledgement, that is the time of the request, because the response can
// take as long as a fetch waits.
func (e *Event) At() time.Time {
	if e.Time.Event != nil {
		return *e.Time.Event
	}
	return e.Time.Request
}

// Client returns the name of the client: its client id, or else its member id.
func (e *Event) Client() string {
	if id := e.Actor.Claimed.ClientID; id != nil && *id != "" {
		return *id
	}
	return e.Actor.MemberID
}
