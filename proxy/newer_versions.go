package proxy

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// The proxy skips nothing silently because a broker is newer than it is. Most APIs whose bodies it reads are offered
// only in versions that it knows. For the others it logs what a newer version costs.

// isVersionCapped reports whether an API is offered only in the versions that the proxy knows.
func isVersionCapped(key int16) bool {
	return key == codec.KeyShareGroupHeartbeat || isSASL(key) || frames.HasBrokerAddresses(key, codec.MaxVersion(key))
}

// unknownVersionConsequence says what the proxy cannot do with a request in a version that it does not know. It returns
// "" for an API whose body it never reads.
func unknownVersionConsequence(key int16) string {
	switch key {
	case codec.KeyApiVersions:
		return "it reads only the fields that also exist in older versions"
	case codec.KeySASLHandshake, codec.KeySASLAuthenticate:
		return "the client's principal may be unknown"
	case codec.KeyShareGroupHeartbeat, codec.KeyInitProducerID, codec.KeyEndTxn:
		return "policies and faults skip these requests"
	case codec.KeyAddRaftVoter:
		return "the audit log does not have the responses to these requests"
	}
	return ""
}

// loggedNewerVersions remembers what was logged about newer versions. It is safe for concurrent use.
type loggedNewerVersions struct {
	offered, used sync.Map // by API key
}

// logCappedVersionOnce logs, once for each API, that a broker has versions which clients are not offered.
func (s *Server) logCappedVersionOnce(api kmsg.ApiVersionsResponseApiKey, upstream string) {
	known := codec.MaxVersion(api.ApiKey)
	if api.MaxVersion <= known || !isVersionCapped(api.ApiKey) {
		return
	}
	if _, logged := s.loggedVersions.offered.LoadOrStore(api.ApiKey, true); logged {
		return
	}

	entry := s.log.Info()
	text := "the broker has a newer version of this API than ackproxy reads: clients are offered the older ones"
	if api.MinVersion > known {
		entry = s.log.Warn()
		text = "the broker has only newer versions of this API than ackproxy reads: clients cannot use it (update ackproxy)"
	}

	entry.Str("api", codec.Name(api.ApiKey)).Int16("version", api.MaxVersion).Int16("reads_up_to", known).
		Str("upstream", upstream).Msg(text)
}

// logUnknownVersion logs, once for each API, that a request had a version which the proxy does not know. Call it when
// the broker has served the request: any client can claim a version.
func (r *responseHandler) logUnknownVersion() {
	s := r.conn.srv
	x := &r.exchange
	consequence := unknownVersionConsequence(x.key)
	if consequence == "" {
		return
	}
	if _, logged := s.loggedVersions.used.LoadOrStore(x.key, true); logged {
		return
	}

	s.log.Warn().Str("api", codec.Name(x.key)).Int16("version", x.version).
		Int16("reads_up_to", codec.MaxVersion(x.key)).
		Str("client", r.conn.info.Client).
		Msg("a client uses a newer version of this API than ackproxy knows: " + consequence + " (update ackproxy)")
}
