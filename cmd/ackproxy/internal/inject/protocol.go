package inject

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	tlsProtocol      = regexp.MustCompile(`(?i)^(sasl[_-]?)?ssl$`)
	listenTLS        = regexp.MustCompile(`(?m)^listen:.*(\n([ #].*)?)*\btls:`)
	withoutTLS       = strings.NewReplacer("SSL", "PLAINTEXT", "ssl", "plaintext", "Ssl", "Plaintext")
	separatorRemover = strings.NewReplacer("_", "", ".", "")
)

// sidecarServesTLS reports whether the user has given the sidecar a certificate, so that the application may keep its
// TLS.
func (p *pod) sidecarServesTLS() bool {
	return p.hasSetting("listen.tls.cert") || listenTLS.MatchString(p.ackproxyAnnotation("config"))
}

// isProtocolVariable reports whether a variable has the security protocol for the address in p.variable. The protocol
// of another cluster must stay, or the application would send its password there in plain text.
func (p *pod) isProtocolVariable(name string) bool {
	if annotated := p.ackproxyAnnotation("protocol-variable"); annotated != "" {
		return name == annotated
	}

	prefix, ok := strings.CutSuffix(normalizeEnvName(name), "SECURITYPROTOCOL")
	if !ok {
		return false
	}

	if prefix == "SPRINGKAFKA" || prefix == "SPRINGKAFKAPROPERTIES" {
		switch {
		case p.others.springElsewhere, p.others.springKeepsTLS:
			return false
		case p.others.springContainers != nil:
			return !p.sidecarServesTLS()
		}
	}

	stem, _, _ := strings.Cut(normalizeEnvName(p.bootstrapVariable), "BOOTSTRAP")
	stem, _, _ = strings.Cut(stem, "BROKER")
	stem = cmp.Or(stem, "KAFKA")
	return slices.Contains([]string{"", stem, stem + "PROPERTIES", "SPRING" + stem, "SPRING" + stem + "PROPERTIES"},
		prefix) && !p.sidecarServesTLS()
}

// protocolsByVariable returns the variables of a container with the security protocol. A value that is not known is "".
func (p *pod) protocolsByVariable(c object) map[string]string {
	var names []string
	for _, e := range objectList(c["env"]) {
		names = append(names, stringField(e, "name"))
	}

	for _, from := range objectList(c["envFrom"]) {
		for key := range childObject(p.findConfigMap(stringField(childObject(from, "configMapRef"), "name")), "data") {
			names = append(names, stringField(from, "prefix")+key)
		}
	}

	all := map[string]string{}
	annotated := p.ackproxyAnnotation("protocol")
	for _, name := range names {
		if _, seen := all[name]; !seen && p.isProtocolVariable(name) {
			all[name] = annotated
			if value, known := p.envValue(c, name); known && annotated == "" {
				all[name] = value
			}
		}
	}

	if len(all) == 0 && annotated != "" {
		all[p.protocolVariable()] = annotated
	}
	return all
}

func (p *pod) protocolVariable() string {
	return cmp.Or(p.ackproxyAnnotation("protocol-variable"), "KAFKA_SECURITY_PROTOCOL")
}

// appUsesTLS reports whether the application's protocol is known to be SSL or SASL_SSL.
func (p *pod) appUsesTLS() bool {
	return slices.ContainsFunc(p.clients, func(c object) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(p.protocolsByVariable(c))), tlsProtocol.MatchString)
	})
}

// hasUnknownProtocol reports whether a container may use TLS without the manifest showing it.
func (p *pod) hasUnknownProtocol(c object) bool {
	if all := p.protocolsByVariable(c); len(all) > 0 {
		return slices.Contains(slices.Collect(maps.Values(all)), "")
	}
	_, known := p.envValue(c, p.protocolVariable())
	return !p.sidecarServesTLS() && (!known || p.usesUpstreamTLS())
}

// switchAppToPlaintext makes the application speak plain text to the sidecar, which uses TLS in its place.
func (p *pod) switchAppToPlaintext() {
	for _, c := range p.clients {
		all := p.protocolsByVariable(c)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if value := withoutTLS.Replace(all[name]); value != all[name] || p.ackproxyAnnotation("protocol") != "" {
				setContainerEnv(c, name, value)
			}
		}
	}
}
