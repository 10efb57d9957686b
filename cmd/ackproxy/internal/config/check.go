package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit"
)

// firstOrigin returns the source of the first path that has one.
func (l *loader) firstOrigin(paths ...string) (source origin, path string) {
	for _, p := range paths {
		if o, ok := l.origins[p]; ok {
			return o, p
		}
	}
	return origin{}, paths[0]
}

// checkAllSettings finds errors that concern several settings.
func (l *loader) checkAllSettings() {
	if len(l.config.Upstream.Bootstrap) == 0 && !l.hasProblemUnder("upstream.bootstrap") {
		o, path := l.firstOrigin("upstream.bootstrap")
		l.addProblem(o, path, "no broker is given", "write [host:port]")
	}
	if claim := l.config.Protocol.OAuthPrincipalClaim; claim == "" || strings.ContainsAny(claim, " \t") {
		o, path := l.firstOrigin("protocol.oauth_principal_claim")
		l.addProblem(o, path, fmt.Sprintf("%q is not the name of a claim", claim),
			"write one name, such as sub or preferred_username")
	}

	l.refuseShellSyntax("state.dir", l.config.State.Dir)
	l.checkAddresses()
	l.checkGateway()
	l.checkTLS()
	l.checkSinks()
	l.checkPolicies()
}

// hasProblemUnder reports whether there is already a problem with path, or with a setting below it.
func (l *loader) hasProblemUnder(path string) bool {
	for _, p := range l.report.Problems {
		if len(p.Key) >= len(path) && p.Key[:len(path)] == path {
			return true
		}
	}
	return false
}

// checkAddresses refuses listeners that use the same address, and an upstream that is the proxy itself.
func (l *loader) checkAddresses() {
	c := l.config
	listen := string(c.Listen.Bootstrap)
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return
	}

	if listenAddressesConflict(listen, string(c.Admin.Listen)) && port != "0" {
		o, path := l.firstOrigin("admin.listen", "listen.bootstrap")
		l.addProblem(o, path, "the admin server has the same address as listen.bootstrap, "+listen,
			"give them different ports")
	}

	for i, u := range c.Upstream.Bootstrap {
		if isSameAddress(listen, string(u)) {
			o, path := l.firstOrigin(fmt.Sprintf("upstream.bootstrap[%d]", i), "upstream.bootstrap", "listen.bootstrap")
			l.addProblem(o, path, "the upstream "+string(u)+" is the proxy's own listener",
				"write the address of a broker")
		}
	}

	if c.Listen.Mode != ModeSNI {
		l.checkBrokerPorts(host, port)
		l.checkAdvertise(host)
	}
}

func isLoopbackHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// isSameAddress reports whether two addresses are equal, as far as that is clear without DNS.
func isSameAddress(a, b string) bool {
	ha, pa, errA := net.SplitHostPort(a)
	hb, pb, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || pa != pb {
		return false
	}
	return ha == hb || (isLoopbackHost(ha) && isLoopbackHost(hb))
}

// listenAddressesConflict reports whether two listeners cannot use these addresses at the same time.
func listenAddressesConflict(a, b string) bool {
	ha, pa, errA := net.SplitHostPort(a)
	hb, pb, errB := net.SplitHostPort(b)
	isSamePort := errA == nil && errB == nil && pa == pb
	return isSameAddress(a, b) || (isSamePort && (isWildcardHost(ha) || isWildcardHost(hb)))
}

func isWildcardHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}

// checkSinks finds sinks that write to the same place, including the sinks of audit policies.
func (l *loader) checkSinks() {
	var all []audit.Sink
	var paths []string
	add := func(sinks []audit.Sink, path string) {
		for i, s := range sinks {
			if at := fmt.Sprintf("%s[%d]", path, i); !l.hasProblemUnder(at) {
				all = append(all, s)
				paths = append(paths, at)
			}
		}
	}

	add(l.config.Audit.Sinks, "audit.sinks")
	if s, ok := l.addExtraSink(); ok {
		all = append(all, s)
		paths = append(paths, extraSink)
	}

	for i, p := range l.config.Policies {
		if p.Implementation() == "audit" && !l.hasProblemUnder(policySettingPath(i, "config")) {
			add(p.settings.Audit.Sinks, policySettingPath(i, "config.sinks"))
		}
	}

	for _, err := range SplitConfigErrors(audit.CheckSinks(all)) {
		i, _ := strconv.Atoi(strings.Trim(err.Key, "[]"))
		l.addProblem(l.nearestOrigin(paths[i]), paths[i], err.Problem, err.Hint)
	}

	for i, s := range all {
		l.refuseShellSyntaxInSink(paths[i], s)
	}

	l.checkAuditStorage(all, paths)
	l.warnOfVariableInExtraSink()
	l.config.Audit.Sinks = slices.DeleteFunc(l.config.Audit.Sinks, func(s audit.Sink) bool {
		return s.Type == audit.None
	})
}
