// Package event is the stored format of the audit log: its types, its names and its parser. It uses only the standard
// library. docs/reference/audit.md describes the lines.
package event

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// Event is a parsed line of the log. It has the members that tools need to compare and search. Absent and null members
// are zero values, or nil for pointers.
type Event struct {
	V      int    `json:"v"`
	Type   string `json:"type"`
	ID     string `json:"id"`
	Stream struct {
		ID          string `json:"id"`
		Seq         uint64 `json:"seq"`
		Part, Parts int
	} `json:"stream"`
	Time struct {
		Request time.Time  `json:"request"`
		Reply   *time.Time `json:"reply"`
		LostAt  *time.Time `json:"lost_at"`
		Event   *time.Time `json:"event"` // for events without a request
		TookMs  *float64   `json:"took_ms"`
	} `json:"time"`
	Proxy struct {
		Instance, Version, Listener string
	} `json:"proxy"`
	Actor     Actor    `json:"actor"`
	Target    Target   `json:"target"`
	Request   Request  `json:"request"`
	Ack       Ack      `json:"ack"`
	Lease     Lease    `json:"lease"`
	Verdict   Verdict  `json:"verdict"`
	Policy    []Action `json:"policy"`
	Control   *Control `json:"control"`
	Note      string   `json:"note"`
	Anomalies []string `json:"anomalies"`

	// DeadLetters names the records of the partition that have dead letters. It is nil if no policy has named any in the
	// whole request, and in logs from before the field existed. Use DeadLetter to read both kinds of log.
	DeadLetters []DeadLetters `json:"dead_letters"`
	// RecoveredFrom is the stream of a killed process, if the next process wrote this line for it.
	RecoveredFrom string `json:"recovered_from"`
}

// Actor says who acknowledged.
type Actor struct {
	Principal       string `json:"principal"`
	PrincipalSource string `json:"principal_source"`
	PrincipalClaim  string `json:"principal_claim"` // the claim of an OAuth token that has the name
	VerifiedBy      string `json:"verified_by"`
	Address         string `json:"address"`
	AddressSource   string `json:"address_source"`
	Claimed         struct {
		ClientID *string `json:"client_id"`
		Software string  `json:"software"`
	} `json:"claimed"`
	MemberID string `json:"member_id"`
}

// Target says what an event is about.
type Target struct {
	BrokerID      *int32 `json:"broker_id"`
	Upstream      string `json:"upstream"`
	Group         string `json:"group"`
	Topic         string `json:"topic"`
	TopicID       string `json:"topic_id"`
	TopicNameFrom string `json:"topic_name_from"`
	Partition     int32  `json:"partition"`
}

// Request describes the request that caused an event.
type Request struct {
	API           string `json:"api"`
	Carrier       string `json:"carrier"`
	APIKey        int16  `json:"api_key"`
	APIVersion    int16  `json:"api_version"`
	CorrelationID int32  `json:"correlation_id"`
	Connection    string `json:"connection"`
	SessionEpoch  *int32 `json:"session_epoch"`
	ClosesSession bool   `json:"closes_session"`
	RenewAck      bool   `json:"renew_ack"`
	Decode        string `json:"decode"`
	Problem       *struct {
		Reason string `json:"reason"`
		At     int    `json:"at"`
		Field  string `json:"field"`
	} `json:"problem"`
	FrameBytes  int    `json:"frame_bytes"`
	FrameSHA256 string `json:"frame_sha256"`
}

// Ack says what was asked, and what of it was forwarded to the broker.
type Ack struct {
	Mode          string    `json:"mode"`
	Asked         []Range   `json:"asked"`
	Forwarded     Forwarded `json:"forwarded"`
	Records       Offset    `json:"records"`
	LockTimeoutMs int32     `json:"lock_timeout_ms"`

	Delivery        []Delivery `json:"delivery"` // the known deliveries of these records
	DeliveryOmitted int        `json:"delivery_omitted"`
	Limit

	Partitions  int               `json:"partitions"` // this and all fields below are set in share.summary only
	First, Last Offset            // lowest and highest offset
	ByType      map[string]Offset `json:"records_by_type"`
	Malformed   int               `json:"malformed"` // number of malformed batches
}

// Lease describes the leases in share.acquire, share.lease_lapsed and share.presumed_archived.
type Lease struct {
	Connection    string     `json:"connection"`
	Ranges        []Delivery `json:"ranges"`
	Records       Offset     `json:"records"`
	Markers       []Offset   `json:"markers"`         // in share.acquire: offsets that are known to be transaction markers
	LockTimeoutMs int64      `json:"lock_timeout_ms"` // in share.acquire only; the fields below are in the others only
	Reason        string     `json:"reason"`
	Confidence    string     `json:"confidence"`
	AssumedLimit  int        `json:"assumed_limit"` // in share.presumed_archived only
	Limit
}

// Limit is the delivery limit of the group, as the proxy knew it. Lines about first deliveries do not have it.
type Limit struct {
	DeliveryLimit int    `json:"delivery_limit"`
	LimitSource   string `json:"limit_source"` // LimitFromBroker, LimitConfigured or LimitAssumed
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
	Action string      `json:"action"` // change, withhold, pass, failed, answer, delay or close
	Ranges []EditRange `json:"ranges"` // for change and withhold
	Reason string      `json:"reason"` // for change, withhold and pass

	Error   string  `json:"error"` // this and the next two fields are for failed
	Did     string  `json:"did"`   // forward, respond or close
	TookMs  float64 `json:"took_ms"`
	Omitted int     `json:"omitted"` // number of failures that did not fit in the line

	Scope     string `json:"scope"` // partition or request; this and the next two fields are for answer
	ErrorCode int16  `json:"error_code"`
	ErrorName string `json:"error_name"`

	ForwardMs float64 `json:"forward_ms"` // this and the next field are for delay
	ReplyMs   float64 `json:"reply_ms"`
	At        string  `json:"at"` // for close: before, after, truncated or replied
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

// Verdict is the broker's answer. If the acknowledgement was not forwarded (state not_sent), it is what the client was
// told.
type Verdict struct {
	State        string  `json:"state"`
	Scope        string  `json:"scope"`
	AnsweredBy   string  `json:"answered_by"`
	ErrorCode    *int16  `json:"error_code"`
	ErrorName    string  `json:"error_name"`
	ErrorMessage *string `json:"error_message"`
	Reason       string  `json:"reason"` // why there is no error code
}

// MayBeApplied reports whether the broker may have applied the acknowledgement. That is so if the broker accepted it,
// if the answer is not known, or if the broker failed after it had begun to store it. For example, a 4.4.0 broker that
// lost its leadership answered NOT_LEADER_OR_FOLLOWER, but the new leader never delivered the record again.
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
	Kind            string            `json:"kind"`
	Previous        []Previous        `json:"previous"` // in a start event: one for each file
	Reason          string            `json:"reason"`
	Sink            string            `json:"sink"`
	Connection      string            `json:"connection"`
	Outcomes        uint64            `json:"outcomes"` // in a missed event: requests that did not reach the log
	Scenario        string            `json:"scenario"` // this and the next two fields are for chaos_armed
	DryRun          bool              `json:"dry_run"`
	ForMs           int64             `json:"for_ms"`
	Lines           uint64            `json:"lines"` // in a skipped event: lines that a follower of the log missed
	Lost            map[string]uint64 `json:"lost"`
	FirstSeq        uint64            `json:"first_seq"`
	LastSeq         uint64            `json:"last_seq"`
	From            time.Time         `json:"from"`
	To              time.Time         `json:"to"`
	Groups          []string          `json:"groups"`
	GroupsTruncated bool              `json:"groups_truncated"`
	Detail          string            `json:"detail"` // what was wrong with Sink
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
	Stream string `json:"stream,omitempty"` // of the last whole line; Seq, too
	Seq    uint64 `json:"seq,omitempty"`
	Torn   bool   `json:"torn,omitempty"` // an incomplete line follows the last whole one
}

// At returns when the event happened. For an acknowledgement, that is the time of the request, because the answer can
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
