package proxy

import (
	"fmt"
	"net"
	"strings"

	"github.com/ackproxy/ackproxy/policy"
)

// hostLogins has the SASL mechanisms that are bound to the host name that the client has dialled, each with the consequence. The argument is the advertised host name.
var hostLogins = map[string]string{
	"GSSAPI": "Kerberos clients ask for a ticket for kafka/%s: authentication fails unless the KDC and the broker know that principal",
	mskIAM:   "AWS_MSK_IAM clients sign the host name %s: authentication fails unless that is the broker's own name. IAM over OAUTHBEARER works with any name",
}

// warnOfHostBoundMechanism warns when the broker accepts one of hostBoundMechanisms, until such an authentication has succeeded. There is no failure to wait for: a client that gets no ticket sends nothing more. With endpoint policies it logs nothing, because the broker's own name may have been advertised.
func (r *responses) warnHostLogin(mechanism string) {
	s := r.c.srv
	cause := hostLogins[mechanism]
	mayFail := cause != "" && len(s.cfg.Endpoints) == 0 && !s.hostLogin.Load()
	if !mayFail || s.quiet("sasl", mechanism) {
		return
	}
	ours := r.c.route.Advertised.Host
	if net.ParseIP(ours).IsLoopback() {
		ours = "localhost"
	}
	broker, _, _ := net.SplitHostPort(r.c.info.Upstream)
	if !strings.EqualFold(ours, broker) {
		s.log.Warn().Str("mechanism", mechanism).Str("client", r.c.info.Client).Msg(fmt.Sprintf(cause, ours) + " (see Authentication in docs/tls.md)")
	}
}

// recordHostBoundAuth remembers that one of hostBoundMechanisms works, if p has used it. It is called when a broker serves a client for the first time on a connection.
func (s *Server) noteLogin(p *policy.Principal) {
	if p != nil && hostLogins[strings.TrimPrefix(p.Source, "sasl:")] != "" {
		s.hostLogin.Store(true)
	}
}
