package proxy

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// illegalSASLState is the error code with which a broker refuses a step that it does not expect, such as a second
// authentication when sessions do not expire. The client keeps its earlier identity.
const illegalSASLState = 34

// saslState is the state of a client's SASL exchange, as the request loop sees it.
type saslState struct {
	mechanism string
	name      string // the name that the client claims; not proven yet
	source    string // how the name was found
	// the last step sent; its response decides who the client is, and how the next request is read
	pendingStep   *saslStep
	rawTokensLeft int // tokens without a header that the client will still send
}

// saslStep is one request of a SASL exchange. It is kept until its response arrives.
type saslStep struct {
	mechanism string
	rawTokens bool              // a SaslHandshake v0: the tokens after it have no header
	accepted  bool              // set by the response loop before the response is written
	principal *policy.Principal // who the client is if the broker accepts this step
}

// handleSASLHandshake follows a SaslHandshake. After v1, tokens are sent in SaslAuthenticate requests. After an
// accepted v0, they are sent without a header.
func (r *requestHandler) handleSASLHandshake(x *exchange, body []byte) {
	m := kmsg.NewPtrSASLHandshakeRequest()
	m.SetVersion(x.version)
	if m.ReadFrom(body) != nil || len(m.Mechanism) > maxNameLen {
		return
	}
	r.sasl = saslState{mechanism: m.Mechanism, source: "sasl:" + m.Mechanism}
	r.expectSASLResponse(x, &saslStep{mechanism: m.Mechanism, rawTokens: x.version == 0})
}

// expectSASLResponse makes the next request wait for the response to x.
func (r *requestHandler) expectSASLResponse(x *exchange, step *saslStep) {
	x.flags |= flagSASL
	x.sasl, r.sasl.pendingStep = step, step
}

// awaitSASLResponse waits for the response to the last SASL step, because that response decides as whom the client
// sends its next request. Well-behaved clients wait for it, too, so normally it has already been written.
func (r *requestHandler) awaitSASLResponse() error {
	if !r.conn.inFlight.isEmptyOrWait(false) {
		if err := r.half.PrepareWait(); err != nil {
			return err
		}
		stop := r.conn.link.WatchForReset()
		responded := r.conn.inFlight.isEmptyOrWait(true)
		stop()
		if !responded {
			return relay.ErrClosed
		}
	}

	step := r.sasl.pendingStep
	r.sasl.pendingStep = nil
	if !step.rawTokens || !step.accepted {
		return nil
	}

	r.sasl.rawTokensLeft = codec.BareTokens(step.mechanism)
	if r.sasl.rawTokensLeft > 0 {
		return nil
	}
	if !r.conn.srv.cfg.SASLv0Relay {
		return fmt.Errorf("%w: %q", errSASL, step.mechanism)
	}
	if r.conn.clusterUnverified.Load() && r.conn.route.Node == topology.BootstrapNode {
		return fmt.Errorf("%w: an unread connection cannot check the cluster of a remembered broker",
			topology.ErrRerouted)
	}

	r.conn.passthrough.Store(true)
	r.conn.srv.notifyObservers(&policy.Outcome{
		Kind: policy.CoverageGap,
		Request: policy.Request{
			Conn:      r.conn.info,
			Principal: *r.conn.principal.Load(),
			Received:  r.conn.info.Opened,
		},
		Note: "SaslHandshake v0 with " + step.mechanism +
			": the rest of the connection is relayed unread (protocol.sasl_v0: relay)",
	})
	return nil
}

// handleSASLAuthenticate follows a SaslAuthenticate request. If we cannot read it but the broker accepts it, the client
// has no name.
func (r *requestHandler) handleSASLAuthenticate(x *exchange, body []byte) {
	m := kmsg.NewPtrSASLAuthenticateRequest()
	m.SetVersion(x.version)
	if m.ReadFrom(body) != nil {
		r.sasl.name = ""
		r.expectSASLResponse(x, &saslStep{mechanism: r.sasl.mechanism, principal: r.claimedPrincipal()})
		return
	}
	r.parseSASLToken(x, m.SASLAuthBytes)
}

// parseSASLToken reads the name that a client claims. Nothing else from the token is kept. The name counts only after
// the broker has accepted the exchange.
func (r *requestHandler) parseSASLToken(x *exchange, token []byte) {
	step := &saslStep{mechanism: r.sasl.mechanism}
	name, isFinal := parseSASLUser(r.sasl.mechanism, token, r.oauthClaim())
	if strings.HasPrefix(r.sasl.mechanism, "SCRAM-") && usesDelegationToken(token) {
		name = ""
		r.sasl.source = "delegation_token"
	}
	if name != "" && len(name) <= maxNameLen {
		r.sasl.name = "User:" + name
	}
	if key := extractAccessKeyID(r.sasl.mechanism, token); key != "" {
		r.sasl.name = accessKeyPrefix + key
	}
	if isFinal {
		step.principal = r.claimedPrincipal()
	}

	r.expectSASLResponse(x, step)
}

func (r *requestHandler) claimedPrincipal() *policy.Principal {
	p := &policy.Principal{Name: r.sasl.name, Source: r.sasl.source, VerifiedBy: "broker"}
	switch {
	case strings.HasPrefix(p.Name, accessKeyPrefix):
		p.Claim = credentialField
	case r.sasl.mechanism == "OAUTHBEARER":
		p.Claim = r.oauthClaim()
	}
	return p
}

// oauthClaim returns the claim that names the user.
func (r *requestHandler) oauthClaim() string {
	return cmp.Or(r.conn.srv.cfg.OAuthPrincipalClaim, "sub")
}

// parseSASLUser reads the user name from a client's token, if the mechanism shows it. isFinal is true if the exchange
// is complete once the broker accepts this token.
func parseSASLUser(mechanism string, token []byte, claim string) (name string, isFinal bool) {
	switch {
	case mechanism == "PLAIN": // RFC 4616: authzid NUL authcid NUL password
		if parts := bytes.Split(token, []byte{0}); len(parts) == 3 {
			name = string(parts[1])
		}
		return name, true
	case strings.HasPrefix(mechanism, "SCRAM-"): // RFC 5802
		if bytes.HasPrefix(token, []byte("c=")) {
			return "", true
		}
		for _, field := range strings.Split(string(token), ",") {
			if strings.HasPrefix(field, "n=") {
				return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(field[2:]), false
			}
		}
	case mechanism == "OAUTHBEARER": // RFC 7628
		return extractJWTClaim(token, claim), true
	default:
		return "", true
	}

	return "", false
}

// usesDelegationToken reports whether a client begins SCRAM with a delegation token (KIP-48). The name in the message
// is then the token's id. The user is the token's owner, and only brokers know the owner.
func usesDelegationToken(token []byte) bool {
	return strings.EqualFold(lastValueForKey(string(token), ",", "tokenauth"), "true")
}

// lastValueForKey returns the value of a key in a list of pairs like key=value. If the key occurs several times,
// brokers use the last one, so a client could otherwise claim one name here and another there.
func lastValueForKey(pairs, separator, key string) (value string) {
	for pair := range strings.SplitSeq(pairs, separator) {
		if k, v, _ := strings.Cut(pair, "="); k == key {
			value = v
		}
	}
	return value
}

// extractBearerToken returns what follows the word Bearer in an OAUTHBEARER token.
func extractBearerToken(token []byte) string {
	_, value, _ := strings.Cut(lastValueForKey(string(token), "\x01", "auth"), " ")
	return value
}

// extractJWTClaim returns a claim of the JWT in an OAUTHBEARER token. It returns "" for an opaque token, because a
// wrong name would be worse than none.
func extractJWTClaim(token []byte, claim string) string {
	parts := strings.Split(extractBearerToken(token), ".")
	if len(parts) != 3 {
		return ""
	}

	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return ""
	}

	var claims map[string]any // a struct would also accept the claim SUB
	if json.Unmarshal(text, &claims) != nil {
		return ""
	}

	subject, _ := claims[claim].(string)
	return subject
}

// handleSASLResponse follows the broker's responses in a SASL exchange. A token without a header is answered only if
// the broker accepts it.
func (r *responseHandler) handleSASLResponse(x exchange, body []byte) {
	step := x.sasl
	if x.flags&flagRawSASLToken == 0 {
		if len(body) < 2 {
			return
		}

		switch binary.BigEndian.Uint16(body) { // the error code comes first in every version of both messages
		case 0:
		case illegalSASLState:
			return
		default:
			r.conn.principal.Store(r.conn.certPrincipal)
			r.reportAuthFailure()
			r.hideAuthFailureOfUnverifiedBroker()
			return
		}
	}

	step.accepted = true
	if x.key == codec.KeySASLHandshake {
		r.warnOfHostBoundMechanism(step.mechanism)
	}
	if step.principal == nil {
		return
	}

	m := kmsg.NewPtrSASLAuthenticateResponse()
	m.SetVersion(x.version)
	err := m.ReadFrom(body)
	if err == nil && m.SessionLifetimeMillis > 0 {
		const longest = math.MaxInt64 / int64(time.Millisecond)
		lifetime := time.Duration(min(m.SessionLifetimeMillis, longest)) * time.Millisecond
		r.conn.saslExpiresAt.Store(new(time.Now().Add(lifetime)))
	}

	// the broker has sent an error, and the client has to confirm it with another token
	if step.mechanism == "OAUTHBEARER" && (err != nil || len(m.SASLAuthBytes) > 0) {
		return
	}
	r.conn.principal.Store(step.principal)
}

// reportAuthFailure counts a refused authentication. The log leaves out the user's name, which may be a mistyped
// password.
func (r *responseHandler) reportAuthFailure() {
	s := r.conn.srv
	s.metrics.saslRefused.WithLabelValues().Inc()
	if !s.throttleRepeatedLog("sasl", "refused") {
		s.log.Warn().Str("client", r.conn.info.Client).Str("upstream", r.conn.info.Upstream).
			Msg("the broker has refused the SASL mechanism or the credentials of a client")
	}
}

// isSASL says whether a key belongs to a SASL exchange.
func isSASL(key int16) bool { return key == codec.KeySASLHandshake || key == codec.KeySASLAuthenticate }

// requiresAuth reports whether a broker that requires authentication serves this key only to authenticated clients.
func requiresAuth(key int16) bool { return key != codec.KeyApiVersions && !isSASL(key) }
