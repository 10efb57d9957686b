package line

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// eventTime appends the member "time" of an event without a request.
func (f *Formatter) eventTime(at time.Time) {
	f.out.time(`,"time":{"event":`, at, &f.events)
	f.out.raw("}")
}

// requestTimes appends the member "time" of an exchange.
func (f *Formatter) requestTimes(b *buffer) {
	x := &f.record.Exchange
	answered := x.Reply.Received
	b.time(`,"time":{"request":`, x.Received.Wall(), &f.events)
	switch {
	case answered.IsZero():
		b.raw(`,"reply":null,"took_ms":null`)
	case x.Reply.State == policy.Lost:
		b.time(`,"reply":null,"took_ms":null,"lost_at":`, answered.Wall(), &f.events)
	default:
		b.time(`,"reply":`, answered.Wall(), &f.events)
		b.millis(`,"took_ms":`, answered.Sub(x.Received))
	}
	b.raw("}")
}

// parties appends the members "proxy", "actor" and "target". partition is nil if the event concerns none.
// They are a third of a line, and repeat for a member and topic, so their text is cached up to the partition's index.
func (f *Formatter) parties(b *buffer, partition *record.Target, topicName string) {
	actor := &f.record.Actor
	if partition == nil {
		f.formatParties(b, nil, "")
		b.raw("}")
		return
	}
	topic := record.Topic{ID: partition.Topic, Name: topicName}
	if cache := &actor.Cache; len(cache.Text) > 0 && cache.Topic == topic && bytes.Equal(cache.Names, actor.Names) {
		b.bytes(cache.Text[:cache.Split])
	} else {
		start := b.len()
		f.formatParties(b, &topic.ID, topicName)
		fillCache(actor, topic, b.b[start:])
	}
	b.int(`,"partition":`, int64(partition.Partition))
	b.raw("}")
}

// fillCache keeps the text of the parties, and after it the id of the connection.
func fillCache(actor *record.Actor, topic record.Topic, parties []byte) {
	if len(parties)+len(actor.Names) > maxCached {
		return
	}
	cache := &actor.Cache
	if !bytes.Equal(cache.Names, actor.Names) {
		cache.Names = bytes.Clone(actor.Names)
	}
	cache.Topic = topic
	cache.Text = append(cache.Text[:0], parties...)
	cache.Split = len(parties)
	if actor.Conn != nil {
		cache.Text = appendText(cache.Text, actor.Conn.ID)
	}
}

// connection appends the id of an actor's connection, which must not be nil.
func (b *buffer) connection(before string, actor *record.Actor) {
	if cache := &actor.Cache; len(cache.Text) > 0 {
		b.raw(before)
		b.bytes(cache.Text[cache.Split:])
	} else {
		b.text(before, actor.Conn.ID)
	}
}

// maxCached limits the cache of a connection, in bytes.
const maxCached = 1536

// formatParties leaves the member "target" open. topic is nil if the event concerns none.
func (f *Formatter) formatParties(b *buffer, topic *codec.UUID, topicName string) {
	actor := &f.record.Actor
	b.bytes(f.proxy)
	if actor.Conn != nil {
		b.text(`,"listener":`, actor.Conn.Listener)
	}
	b.raw("}")
	b.actor(actor)
	b.openTarget(actor, topic, topicName)
}

func (b *buffer) actor(a *record.Actor) {
	b.textOrNull(`,"actor":{"principal":`, a.Principal.Name)
	b.text(`,"principal_source":`, cmp.Or(a.Principal.Source, "none"))
	if a.Principal.Claim != "" {
		b.short(`,"principal_claim":`, a.Principal.Claim)
	}
	b.text(`,"verified_by":`, cmp.Or(a.Principal.VerifiedBy, "nobody"))
	if conn := a.Conn; conn != nil {
		b.textOrNull(`,"address":`, conn.Client)
		switch {
		case conn.Client == "":
			b.raw(`,"address_source":"omitted"`)
		case conn.LoadBalancer == "":
			b.raw(`,"address_source":"socket"`)
		default:
			b.raw(`,"address_source":"proxy_protocol"`)
		}
		if conn.Certificate != "" {
			b.text(`,"certificate":`, conn.Certificate)
		}
	}
	b.nullable(`,"claimed":{"client_id":`, a.ClientID)
	b.textOrNull(`,"software":`, a.Software)
	b.nullable(`},"member_id":`, a.Member)
	b.raw("}")
}

func (b *buffer) openTarget(a *record.Actor, topic *codec.UUID, topicName string) {
	if a.Conn == nil || a.Conn.BrokerID < 0 {
		b.null(`,"target":{"broker_id":`)
	} else {
		b.int(`,"target":{"broker_id":`, int64(a.Conn.BrokerID))
	}
	if a.Conn != nil {
		b.text(`,"upstream":`, a.Conn.Upstream)
	}
	b.nullable(`,"group":`, a.Group)
	if topic != nil {
		b.textOrNull(`,"topic":`, topicName)
		b.raw(`,"topic_id":"`)
		b.b = base64.RawURLEncoding.AppendEncode(b.b, topic[:])
		if topicName == "" {
			b.raw(`","topic_name_from":"unknown"`)
		} else {
			b.raw(`","topic_name_from":"metadata-cache"`)
		}
	}
}

// request appends what was sent. It adds the frame's hash if the event does not show the whole content.
func (f *Formatter) request(b *buffer, typ tally.Type) {
	r := f.record
	x := &r.Exchange
	b.bytes(f.apis.text(api{x.Kind, x.Carrier, x.APIKey, x.APIVersion}, (*buffer).api))
	b.int("", int64(x.CorrelationID))
	if r.Actor.Conn != nil {
		b.connection(`,"connection":`, &r.Actor)
	}
	session := x.Kind == policy.Acknowledgement && x.Carrier != policy.TxnShareAcknowledge
	if session {
		b.int(`,"session_epoch":`, int64(x.SessionEpoch))
	}
	b.bytes(f.flags.text(flags{session, x.ClosesSession(), x.RenewAck, x.Decode}, (*buffer).flags))
	irregular := x.Decode != codec.Exact || typ == tally.Undecodable
	if irregular {
		b.problem(x.Problem)
	}
	if irregular || typ == tally.Summary {
		b.int(`,"frame_bytes":`, int64(x.FrameBytes))
		b.raw(`,"frame_sha256":"`)
		b.b = hex.AppendEncode(b.b, x.FrameSum[:])
		b.raw(`"`)
	}
	b.raw("}")
}

// api says which kind of request a line is about.
type api struct {
	kind         policy.Kind
	carrier      policy.Carrier
	key, version int16
}

// api begins the member "request", up to the value of the correlation id.
func (b *buffer) api(a api) {
	b.textOrNull(`,"request":{"api":`, a.name())
	if a.kind != policy.AdminRequest && a.kind != policy.GroupRequest {
		b.word(`,"carrier":`, a.carrier.String())
	}
	b.int(`,"api_key":`, int64(a.key))
	b.int(`,"api_version":`, int64(a.version))
	b.raw(`,"correlation_id":`)
}

// flags are the members of "request" after the session's epoch.
type flags struct {
	session, closes, renews bool
	decode                  codec.Outcome
}

func (b *buffer) flags(f flags) {
	if f.session {
		b.bool(`,"closes_session":`, f.closes)
		b.bool(`,"renew_ack":`, f.renews)
	}
	b.word(`,"decode":`, f.decode.String())
}

func (b *buffer) problem(p *codec.Problem) {
	if p == nil {
		b.null(`,"problem":`)
		return
	}
	b.text(`,"problem":{"reason":`, p.Reason)
	b.int(`,"at":`, int64(p.At))
	b.textOrNull(`,"field":`, p.Field)
	b.raw("}")
}

// name returns the schema name of the request. Requests that carry acknowledgements are named after the carrier,
// because TxnShareAcknowledge has no fixed key.
func (a api) name() string {
	switch {
	case a.kind == policy.AdminRequest || a.kind == policy.GroupRequest:
		return codec.Name(a.key)
	case a.carrier == policy.ShareFetch:
		return "ShareFetch"
	case a.carrier == policy.ShareAcknowledge:
		return "ShareAcknowledge"
	}
	return "TxnShareAcknowledge"
}

var answerers = [...]string{join.Nobody: `,"answered_by":null`, join.Broker: `,"answered_by":"broker"`, join.Proxy: `,"answered_by":"proxy"`}

func (f *Formatter) verdict(v *join.Verdict) { f.out.bytes(f.verdicts.text(*v, (*buffer).verdict)) }

func (b *buffer) verdict(v join.Verdict) {
	b.word(`,"verdict":{"state":`, v.State.String())
	if v.Partition {
		b.raw(`,"scope":"partition"`)
	} else {
		b.raw(`,"scope":"request"`)
	}
	b.raw(answerers[v.By])
	if v.Reason != "" {
		b.word(`,"error_code":null,"error_name":null,"error_message":null,"reason":`, v.Reason)
	} else {
		b.int(`,"error_code":`, int64(v.Code))
		b.textOrNull(`,"error_name":`, join.ErrorName(v.Code))
		b.textOrNull(`,"error_message":`, v.Message)
	}
	b.raw("}")
}
