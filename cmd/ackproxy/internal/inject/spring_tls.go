package inject

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

var (
	// springProtocolName matches a normalized name. Its group is the kind of client, and empty for all of them.
	springProtocolName = regexp.MustCompile(`^SPRINGKAFKA(.*?)(?:PROPERTIES)?SECURITYPROTOCOL$`)
	plaintextProtocol  = regexp.MustCompile(`(?i)^(sasl[_-]?)?plaintext$`)
	tlsInConfig        = regexp.MustCompile(`\b(tls|kafka_client):`)
)

// normalizeEnvName spells the name of a variable in one of the ways that Spring takes for equal.
func normalizeEnvName(name string) string { return separatorRemover.Replace(strings.ToUpper(name)) }

func isGeneralSpringProtocol(name string) bool {
	match := springProtocolName.FindStringSubmatch(normalizeEnvName(name))
	return match != nil && match[1] == ""
}

// springMayKeepTLS reports whether redirecting Spring's general address could lead a client with TLS to the sidecar's
// plaintext port, although the user has chosen another variable. The template inject.springTLS decides the same.
func (p *pod) springMayKeepTLS(container object) bool {
	if p.ackproxyAnnotation("variable") == "" || p.sidecarServesTLS() || !p.shouldRedirectSpringBootstrap(container) {
		return false
	}

	env := p.resolveEnv(container)
	var names []string
	for name := range env {
		names = append(names, normalizeEnvName(name))
	}

	usesTLS := p.brokersMayUseTLS()
	// Without a general variable, the protocol is in a file that the injection cannot change.
	hasGeneralProtocol := p.ackproxyAnnotation("protocol") != "" && isGeneralSpringProtocol(p.protocolVariable())
	allBecomePlaintext := true
	for name, v := range env {
		match := springProtocolName.FindStringSubmatch(normalizeEnvName(name))
		hasOwnAddress := match != nil && match[1] != "" &&
			slices.Contains(names, "SPRINGKAFKA"+match[1]+"BOOTSTRAPSERVERS")
		usesGeneralAddress := match != nil && !hasOwnAddress
		if (usesGeneralAddress || p.isProtocolVariable(name)) && tlsProtocol.MatchString(v.value) {
			usesTLS = true
		}
		if usesGeneralAddress {
			hasGeneralProtocol = hasGeneralProtocol || match[1] == ""
			allBecomePlaintext = allBecomePlaintext && p.becomesPlaintext(container, name, v)
		}
	}

	return usesTLS && !(hasGeneralProtocol && allBecomePlaintext)
}

// becomesPlaintext reports whether a variable names a protocol without TLS after the injection.
func (p *pod) becomesPlaintext(container object, name string, v envVar) bool {
	if referenced, ok := strings.CutPrefix(stringField(v.entry, "value"), "$("); ok {
		if p.isProtocolVariable(strings.TrimSuffix(referenced, ")")) {
			return true
		}
	}
	return p.protocolsByVariable(container)[name] != "" || plaintextProtocol.MatchString(v.value)
}

// brokersMayUseTLS reports whether the sidecar's settings suggest TLS. It works before the sidecar is added.
func (p *pod) brokersMayUseTLS() bool {
	inValues := stringField(lastOrNil(filterByName(p.values.container["env"], tlsVariable)), "value")
	isEnabled := cmp.Or(stringField(p.annotations, settingPrefix+"upstream.tls.enabled"), inValues) == "true"
	hasFiles := p.ackproxyAnnotation("ca") != "" || p.ackproxyAnnotation("client-cert") != "" ||
		p.hasSetting("kafka_client.properties")
	isAnnotated := tlsProtocol.MatchString(p.ackproxyAnnotation("protocol")) ||
		tlsInConfig.MatchString(p.ackproxyAnnotation("config"))
	hasScheme := slices.ContainsFunc(append(p.bootstrapAddresses(), p.upstream), tlsScheme.MatchString)

	return isEnabled || hasFiles || isAnnotated || hasScheme || p.usesUpstreamTLS()
}

// undoSpringRedirect keeps Spring's general address and protocol, and undoes what an earlier injection did to them.
func (p *pod) undoSpringRedirect(original *pod) {
	p.others.springContainers = nil
	p.others.springKeepsTLS = true

	for i, container := range p.containers {
		var entries []any
		for _, entry := range objectList(container["env"]) {
			if name := stringField(entry, "name"); name == springVariable || isGeneralSpringProtocol(name) {
				entry = lastOrNil(filterByName(original.containers[i]["env"], name))
			}
			if entry != nil {
				entries = append(entries, deepCopy(entry))
			}
		}

		if entries != nil {
			container["env"] = entries
		}
	}
}
