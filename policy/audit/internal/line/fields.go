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

// writeEventTime appends the field "time" of an event without a request.
func (f *Formatter) writeEventTime(at time.Time) {
	f.out.writeTime(`,"time":{"event":`, at, &f.eventTimes)
	f.out.writeRaw("}")
}

// writeRequestTimes appends the field "time" of an exchange.
func (f *Formatter) writeRequestTimes(b *jsonBuffer) {
	exchange := &f.record.Exchange
	respondedAt := exchange.Reply.Received
	b.writeTime(`,"time":{"request":`, exchange.Received.Wall(), &f.eventTimes)

	switch {
	case respondedAt.IsZero():
		b.writeRaw(`,"reply":null,"took_ms":null`)
	case exchange.Reply.State == policy.Lost:
		b.writeTime(`,"reply":null,"took_ms":null,"lost_at":`, respondedAt.Wall(), &f.eventTimes)
	default:
		b.writeTime(`,"reply":`, respondedAt.Wall(), &f.eventTimes)
		b.writeMillis(`,"took_ms":`, respondedAt.Sub(exchange.Received))
	}
	b.writeRaw("}")
}

// writeProxyActorTarget appends the fields "proxy", "actor" and "target". partition is nil if the event concerns none.
// They are a third of a line, and repeat for a member and topic, so their text is cached up to the partition's index.
func (f *Formatter) writeProxyActorTarget(b *jsonBuffer, partition *record.Target, topicName string) {
	actor := &f.record.Actor
	if partition == nil {
		f.writeProxyActorTargetUncached(b, nil, "")
		b.writeRaw("}")
		return
	}

	topic := record.Topic{ID: partition.Topic, Name: topicName}
	if cache := &actor.Cache; len(cache.Text) > 0 && cache.Topic == topic && bytes.Equal(cache.Names, actor.Names) {
		b.writeRawBytes(cache.Text[:cache.Split])
	} else {
		start := b.len()
		f.writeProxyActorTargetUncached(b, &topic.ID, topicName)
		cacheProxyActorTargetJSON(actor, topic, b.b[start:])
	}

	b.writeInt(`,"partition":`, int64(partition.Partition))
	b.writeRaw("}")
}

// cacheProxyActorTargetJSON keeps the text of the parties, and after it the id of the connection.
func cacheProxyActorTargetJSON(actor *record.Actor, topic record.Topic, parties []byte) {
	if len(parties)+len(actor.Names) > maxCachedBytes {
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
		cache.Text = appendJSONString(cache.Text, actor.Conn.ID)
	}
}

// writeConnectionID appends the id of an actor's connection, which must not be nil.
func (b *jsonBuffer) writeConnectionID(prefix string, actor *record.Actor) {
	if cache := &actor.Cache; len(cache.Text) > 0 {
		b.writeRaw(prefix)
		b.writeRawBytes(cache.Text[cache.Split:])
	} else {
		b.writeString(prefix, actor.Conn.ID)
	}
}

// maxCachedBytes limits the cache of a connection, in bytes.
const maxCachedBytes = 1536

// writeProxyActorTargetUncached leaves the field "target" open. topic is nil if the event concerns none.
func (f *Formatter) writeProxyActorTargetUncached(b *jsonBuffer, topic *codec.UUID, topicName string) {
	actor := &f.record.Actor
	b.writeRawBytes(f.proxy)
	if actor.Conn != nil {
		b.writeString(`,"listener":`, actor.Conn.Listener)
	}
	b.writeRaw("}")
	b.writeActor(actor)
	b.beginTargetField(actor, topic, topicName)
	if sourceTopic := f.lookup.SourceTopics.OfBytes(actor.Group, topicName); sourceTopic != topicName {
		b.writeString(`,"source_topic":`, sourceTopic)
	}
}

func (b *jsonBuffer) writeActor(a *record.Actor) {
	b.writeStringOrNull(`,"actor":{"principal":`, a.Principal.Name)
	b.writeString(`,"principal_source":`, cmp.Or(a.Principal.Source, "none"))
	if a.Principal.Claim != "" {
		b.writeShortString(`,"principal_claim":`, a.Principal.Claim)
	}

	b.writeString(`,"verified_by":`, cmp.Or(a.Principal.VerifiedBy, "nobody"))
	if conn := a.Conn; conn != nil {
		b.writeStringOrNull(`,"address":`, conn.Client)
		switch {
		case conn.Client == "":
			b.writeRaw(`,"address_source":"omitted"`)
		case conn.LoadBalancer == "":
			b.writeRaw(`,"address_source":"socket"`)
		default:
			b.writeRaw(`,"address_source":"proxy_protocol"`)
		}

		if conn.Certificate != "" {
			b.writeString(`,"certificate":`, conn.Certificate)
		}
	}

	b.writeNullableString(`,"claimed":{"client_id":`, a.ClientID)
	b.writeStringOrNull(`,"software":`, a.Software)
	b.writeNullableString(`},"member_id":`, a.Member)
	b.writeRaw("}")
}

func (b *jsonBuffer) beginTargetField(a *record.Actor, topic *codec.UUID, topicName string) {
	if a.Conn == nil || a.Conn.BrokerID < 0 {
		b.writeNull(`,"target":{"broker_id":`)
	} else {
		b.writeInt(`,"target":{"broker_id":`, int64(a.Conn.BrokerID))
	}
	if a.Conn != nil {
		b.writeString(`,"upstream":`, a.Conn.Upstream)
	}

	b.writeNullableString(`,"group":`, a.Group)
	if topic != nil {
		b.writeStringOrNull(`,"topic":`, topicName)
		b.writeRaw(`,"topic_id":"`)
		b.b = base64.RawURLEncoding.AppendEncode(b.b, topic[:])
		if topicName == "" {
			b.writeRaw(`","topic_name_from":"unknown"`)
		} else {
			b.writeRaw(`","topic_name_from":"metadata-cache"`)
		}
	}
}

// writeRequestField appends what was sent. It adds the frame's hash if the event does not show the whole content.
func (f *Formatter) writeRequestField(b *jsonBuffer, typ tally.Type) {
	r := f.record
	exchange := &r.Exchange
	b.writeRawBytes(f.apis.getOrFormat(requestAPI{
		kind:    exchange.Kind,
		carrier: exchange.Carrier,
		key:     exchange.APIKey,
		version: exchange.APIVersion,
	}, (*jsonBuffer).beginRequestField))

	b.writeInt("", int64(exchange.CorrelationID))
	if r.Actor.Conn != nil {
		b.writeConnectionID(`,"connection":`, &r.Actor)
	}

	session := exchange.Kind == policy.Acknowledgement && exchange.Carrier != policy.TxnShareAcknowledge
	if session {
		b.writeInt(`,"session_epoch":`, int64(exchange.SessionEpoch))
	}

	b.writeRawBytes(f.flags.getOrFormat(requestFlags{
		session: session,
		closes:  exchange.ClosesSession(),
		renews:  exchange.RenewAck,
		decode:  exchange.Decode,
	}, (*jsonBuffer).writeRequestFlags))

	irregular := exchange.Decode != codec.Exact || typ == tally.Undecodable
	if irregular {
		b.writeDecodeProblem(exchange.Problem)
	}
	if irregular || typ == tally.Summary {
		b.writeInt(`,"frame_bytes":`, int64(exchange.FrameBytes))
		b.writeRaw(`,"frame_sha256":"`)
		b.b = hex.AppendEncode(b.b, exchange.FrameSum[:])
		b.writeRaw(`"`)
	}

	b.writeRaw("}")
}

// requestAPI says which kind of request a line is about.
type requestAPI struct {
	kind         policy.Kind
	carrier      policy.Carrier
	key, version int16
}

// beginRequestField begins the field "request", up to the value of the correlation id.
func (b *jsonBuffer) beginRequestField(a requestAPI) {
	b.writeStringOrNull(`,"request":{"api":`, a.schemaName())
	if a.kind != policy.AdminRequest && a.kind != policy.GroupRequest {
		b.writeUnescapedString(`,"carrier":`, a.carrier.String())
	}
	b.writeInt(`,"api_key":`, int64(a.key))
	b.writeInt(`,"api_version":`, int64(a.version))
	b.writeRaw(`,"correlation_id":`)
}

// requestFlags are the fields of "request" after the session's epoch.
type requestFlags struct {
	session, closes, renews bool
	decode                  codec.Outcome
}

func (b *jsonBuffer) writeRequestFlags(f requestFlags) {
	if f.session {
		b.writeBool(`,"closes_session":`, f.closes)
		b.writeBool(`,"renew_ack":`, f.renews)
	}
	b.writeUnescapedString(`,"decode":`, f.decode.String())
}

func (b *jsonBuffer) writeDecodeProblem(p *codec.Problem) {
	if p == nil {
		b.writeNull(`,"problem":`)
		return
	}
	b.writeString(`,"problem":{"reason":`, p.Reason)
	b.writeInt(`,"at":`, int64(p.At))
	b.writeStringOrNull(`,"field":`, p.Field)
	b.writeRaw("}")
}

// schemaName returns the schema name of the request. Requests that carry acknowledgements are named after the carrier,
// because TxnShareAcknowledge has no fixed key.
func (a requestAPI) schemaName() string {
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

var responderFields = [...]string{
	join.Nobody: `,"answered_by":null`,
	join.Broker: `,"answered_by":"broker"`,
	join.Proxy:  `,"answered_by":"proxy"`,
}

func (f *Formatter) writeVerdictField(v *join.Verdict) {
	f.out.writeRawBytes(f.verdicts.getOrFormat(*v, (*jsonBuffer).writeVerdict))
}

func (b *jsonBuffer) writeVerdict(v join.Verdict) {
	b.writeUnescapedString(`,"verdict":{"state":`, v.State.String())
	if v.Partition {
		b.writeRaw(`,"scope":"partition"`)
	} else {
		b.writeRaw(`,"scope":"request"`)
	}

	b.writeRaw(responderFields[v.By])
	if v.Reason != "" {
		b.writeUnescapedString(`,"error_code":null,"error_name":null,"error_message":null,"reason":`, v.Reason)
	} else {
		b.writeInt(`,"error_code":`, int64(v.Code))
		b.writeStringOrNull(`,"error_name":`, join.ErrorName(v.Code))
		b.writeStringOrNull(`,"error_message":`, v.Message)
	}
	b.writeRaw("}")
}
