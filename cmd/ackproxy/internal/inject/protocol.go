package inject

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	tlsProtocol = regexp.MustCompile(`(?i)^(sasl[_-]?)?ssl$`)
	listenTLS   = regexp.MustCompile(`(?m)^listen:.*(\n([ #].*)?)*\btls:`)
	withoutTLS  = strings.NewReplacer("SSL", "PLAINTEXT", "ssl", "plaintext", "Ssl", "Plaintext")
	letters     = strings.NewReplacer("_", "", ".", "")
)

// servesTLS reports whether the user has given the sidecar a certificate, so that the application may keep its TLS.
func (p *pod) servesTLS() bool {
	return p.configures("listen.tls.cert") || listenTLS.MatchString(p.said("config"))
}

// isProtocol reports whether a variable has the security protocol for the address in p.variable. The protocol of
// another cluster must stay, or the application would send its password there in plain text.
func (p *pod) isProtocol(name string) bool {
	if said := p.said("protocol-variable"); said != "" {
		return name == said
	}
	prefix, ok := strings.CutSuffix(normalizeName(name), "SECURITYPROTOCOL")
	if !ok {
		return false
	}
	if prefix == "SPRINGKAFKA" || prefix == "SPRINGKAFKAPROPERTIES" {
		switch {
		case p.others.springElsewhere, p.others.springKeepsTLS:
			return false
		case p.others.springContainers != nil:
			return !p.servesTLS()
		}
	}
	stem, _, _ := strings.Cut(normalizeName(p.variable), "BOOTSTRAP")
	stem, _, _ = strings.Cut(stem, "BROKER")
	stem = cmp.Or(stem, "KAFKA")
	return slices.Contains([]string{"", stem, stem + "PROPERTIES", "SPRING" + stem, "SPRING" + stem + "PROPERTIES"}, prefix) && !p.servesTLS()
}

// protocols returns the variables of a container with the security protocol. A value that is not known is "".
func (p *pod) protocols(c object) map[string]string {
	var names []string
	for _, e := range objects(c["env"]) {
		names = append(names, text(e, "name"))
	}
	for _, from := range objects(c["envFrom"]) {
		for key := range child(p.configMap(text(child(from, "configMapRef"), "name")), "data") {
			names = append(names, text(from, "prefix")+key)
		}
	}
	all := map[string]string{}
	said := p.said("protocol")
	for _, name := range names {
		if _, seen := all[name]; !seen && p.isProtocol(name) {
			all[name] = said
			if value, known := p.value(c, name); known && said == "" {
				all[name] = value
			}
		}
	}
	if len(all) == 0 && said != "" {
		all[p.protocolVariable()] = said
	}
	return all
}

func (p *pod) protocolVariable() string {
	return cmp.Or(p.said("protocol-variable"), "KAFKA_SECURITY_PROTOCOL")
}

// speaksTLS reports whether the application's protocol is known to be SSL or SASL_SSL.
func (p *pod) speaksTLS() bool {
	return slices.ContainsFunc(p.clients, func(c object) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(p.protocols(c))), tlsProtocol.MatchString)
	})
}

// hidesProtocol reports whether a container may use TLS without the manifest showing it.
func (p *pod) hidesProtocol(c object) bool {
	if all := p.protocols(c); len(all) > 0 {
		return slices.Contains(slices.Collect(maps.Values(all)), "")
	}
	_, known := p.value(c, p.protocolVariable())
	return !p.servesTLS() && (!known || p.upstreamTLS())
}

// removeTLS makes the application speak plain text to the sidecar, which uses TLS in its place.
func (p *pod) removeTLS() {
	for _, c := range p.clients {
		all := p.protocols(c)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if value := withoutTLS.Replace(all[name]); value != all[name] || p.said("protocol") != "" {
				setVariable(c, name, value)
			}
		}
	}
}
