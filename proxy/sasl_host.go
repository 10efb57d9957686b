package proxy

import (
	"fmt"
	"net"
	"strings"

	"github.com/ackproxy/ackproxy/policy"
)

// hostBoundMechanisms has the SASL mechanisms that are bound to the host name that the client has dialled, each with
// the consequence. The argument is the advertised host name.
var hostBoundMechanisms = map[string]string{
	"GSSAPI": "Kerberos clients ask for a ticket for kafka/%s: authentication fails unless the KDC and the broker know that principal",
	mskIAM:   "AWS_MSK_IAM clients sign the host name %s: authentication fails unless that is the broker's own name. IAM over OAUTHBEARER works with any name",
}

// warnOfHostBoundMechanism warns when the broker accepts one of hostBoundMechanisms, until such an authentication has
// succeeded. There is no failure to wait for: a client that gets no ticket sends nothing more. With endpoint policies
// it logs nothing, because the broker's own name may have been advertised.
func (r *responseHandler) warnOfHostBoundMechanism(mechanism string) {
	s := r.conn.srv
	warning := hostBoundMechanisms[mechanism]
	mayFail := warning != "" && len(s.cfg.Endpoints) == 0 && !s.hostBoundAuthWorks.Load()
	if !mayFail || s.throttleRepeatedLog("sasl", mechanism) {
		return
	}

	advertisedHost := r.conn.route.Advertised.Host
	if net.ParseIP(advertisedHost).IsLoopback() {
		advertisedHost = "localhost"
	}

	broker, _, _ := net.SplitHostPort(r.conn.info.Upstream)
	if !strings.EqualFold(advertisedHost, broker) {
		s.log.Warn().Str("mechanism", mechanism).Str("client", r.conn.info.Client).
			Msg(fmt.Sprintf(warning, advertisedHost) + " (see Authentication in docs/tls.md)")
	}
}

// recordHostBoundAuth remembers that one of hostBoundMechanisms works, if p has used it. It is called when a broker
// serves a client for the first time on a connection.
func (s *Server) recordHostBoundAuth(p *policy.Principal) {
	if p != nil && hostBoundMechanisms[strings.TrimPrefix(p.Source, "sasl:")] != "" {
		s.hostBoundAuthWorks.Store(true)
	}
}
