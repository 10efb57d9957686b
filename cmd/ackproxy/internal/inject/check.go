package inject

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	// A value with $ is a placeholder, which a later step of the deployment may replace.
	addressForm  = regexp.MustCompile(`[$]|^[,\s]*(([\w%.+-]*://)?[^,;\s/]+:[0-9]+/?([,\s]+|$))+$`)
	protocolForm = regexp.MustCompile(`(?i)^((sasl[_-]?)?(ssl|plaintext))?$`)
)

// validateInjection refuses pods that could not start, or that would bypass ackproxy. Its texts are the same as in
// ackproxy-check in the chart. addresses are those that the application had.
func (p *pod) validateInjection(addresses []string) error {
	upstream := lastOrNil(p.findSidecarUpstreamEnvEntries())
	taken := p.declaredPorts()
	lacksAddress := upstream == nil && !strings.Contains(p.ackproxyAnnotation("config"), "upstream:")
	switch {
	case lacksAddress && p.others.candidates != nil:
		return errors.New(p.bootstrapVariable + " is missing, but " + p.others.selectionHint())
	case lacksAddress:
		return fmt.Errorf("the address of Kafka is missing. Set %s in the container of the application, or the annotation ackproxy.io/upstream on the pod or its namespace",
			p.bootstrapVariable)
	case strings.Contains(stringField(upstream, "value"), "$("):
		return fmt.Errorf(
			"%s refers to other variables, which the sidecar does not have. Set the annotation ackproxy.io/upstream",
			p.bootstrapVariable)
	case upstream != nil && upstream["valueFrom"] == nil && !addressForm.MatchString(stringField(upstream, "value")):
		return errors.New("the address of Kafka is not a list of host:port. Write it as in kafka-1:9092,kafka-2:9092")
	case p.upstream == "" && namesTwoClusters(addresses):
		return fmt.Errorf("%s names two Kafka clusters, but a sidecar serves only one. Set the annotation ackproxy.io/upstream for all containers, or ackproxy.io/variable to another name",
			p.bootstrapVariable)
	case p.usesHostAliases && p.upstream == "":
		return errors.New("ackproxy.io/hosts needs the annotation ackproxy.io/upstream, with the same address as in the configuration of the application")
	case !protocolForm.MatchString(p.ackproxyAnnotation("protocol")):
		return errors.New("ackproxy.io/protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, in the spelling of the application")
	case p.ackproxyAnnotation("ca") != "" && !caForm.MatchString(p.ackproxyAnnotation("ca")):
		return errors.New("ackproxy.io/ca must be secret/NAME or configmap/NAME, with the CA of the brokers as ca.crt. For another key, append /KEY")
	case p.ackproxyAnnotation("client-cert") != "" && !clientCertForm.MatchString(p.ackproxyAnnotation("client-cert")):
		return errors.New("ackproxy.io/client-cert must be secret/NAME for tls.crt and tls.key, or secret/NAME/user.crt for user.crt and user.key. For other keys, write secret/NAME/CERTIFICATE/PRIVATE_KEY")
	case p.ackproxyAnnotation("rules") != "" && !caForm.MatchString(p.ackproxyAnnotation("rules")):
		return errors.New("ackproxy.io/rules must be configmap/NAME or secret/NAME, with the rules as rules.yaml. For another key, append /KEY")
	case slices.Contains(taken, parsePort(p.sidecarEnv(adminVariable))),
		slices.Contains(taken, parsePort(p.sidecarEnv(listenVariable))):
		return errors.New("the application declares a port that the sidecar is told to use. Change set.ackproxy.io/admin.listen or set.ackproxy.io/listen.bootstrap")
	}

	return cmp.Or(p.checkResources(), p.checkSettings())
}

// namesTwoClusters reports whether an address list has no broker in common with the first one.
func namesTwoClusters(addresses []string) bool {
	var first map[string]bool
	for _, list := range addresses {
		if first == nil {
			first = map[string]bool{}
			for _, b := range splitBrokerList(list) {
				first[b] = true
			}
		} else if list != addresses[0] && !slices.ContainsFunc(splitBrokerList(list), func(b string) bool {
			return first[b]
		}) {
			return true
		}
	}

	return false
}

// injectionWarnings returns what may be wrong, before the application is changed. The texts are the same as in the
// chart.
func (p *pod) injectionWarnings() (all []string) {
	warn := func(applies bool, text string) {
		if applies {
			all = append(all, text)
		}
	}

	base := parsePort(cmp.Or(p.sidecarEnv("ACKPROXY_LISTEN_BROKER_PORTS_BASE"), "19100"))
	warn(p.upstream == "" && p.hasMixedAddressSources(),
		"containers may get "+p.bootstrapVariable+
			" from different places, and all of them now use one cluster. Set ackproxy.io/upstream to say which")
	warn(!p.usesHostAliases && p.hasBrokerInArgsOrInitContainer(),
		"an init container or an argument has the address of Kafka, and goes round the sidecar. In a container, write $("+
			p.bootstrapVariable+") there")
	all = append(all, p.others.warnings(p.bootstrapVariable)...)
	all = append(all, p.mountedFileWarnings()...)
	warn(slices.ContainsFunc(p.clients, p.hasUnknownProtocol),
		"the security protocol of the application is not visible, and TLS to the sidecar would fail. Set ackproxy.io/protocol to its value, and ackproxy.io/protocol-variable to its variable")
	warn(!p.sidecarServesTLS() && slices.ContainsFunc(p.clients, p.hasUnchangedTLSProtocol),
		"a variable with the value SSL or SASL_SSL was not changed. If it is for this cluster, name it in ackproxy.io/protocol-variable")
	hasTrustStore := p.sidecarEnv("ACKPROXY_UPSTREAM_TLS_CA") != "" || p.hasSetting("kafka_client.properties")
	mayHaveCA := hasTrustStore || strings.Contains(p.ackproxyAnnotation("config"), "ca:")
	warn(p.usesUpstreamTLS() && !mayHaveCA && stringField(p.annotations, settingPrefix+"upstream.tls.enabled") == "",
		"the sidecar uses TLS to the brokers, and trusts only public CAs. Set ackproxy.io/ca for a private CA, and ackproxy.io/client-cert for a client certificate")
	warn(base > 0 && slices.ContainsFunc(p.declaredPorts(), func(n int) bool { return n >= base && n < base+100 }),
		"the application declares a port that the sidecar may need for a broker. Set set.ackproxy.io/listen.broker_ports.base")
	warn(p.extraDiskMiB() > 0 && slices.ContainsFunc(p.containers, func(c object) bool {
		return childObject(childObject(c, "resources"), "limits")["ephemeral-storage"] != nil
	}),
		"the files of the sidecar count against the ephemeral-storage limit of the pod. Leave room for the volume ackproxy-state")

	shares := slices.ContainsFunc(resourceNames, p.hasPodLevelResource)
	warn(shares && p.ackproxyAnnotation("memory-limit") == "",
		"the sidecar shares spec.resources with the application, and may use all of them. Add 50m of cpu and 128Mi of memory there, and set ackproxy.io/memory-limit to 128Mi")
	warn(!shares && p.losesGuaranteedQoS(),
		"the sidecar makes this Guaranteed pod Burstable. To keep the class, set ackproxy.io/cpu-request and cpu-limit to one value, and memory-request and memory-limit to one value")

	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		name, ours := strings.CutPrefix(key, "ackproxy.io/")
		warn(ours && !slices.Contains(annotationNames, name),
			"the annotation "+key+" is not known, and has no effect. Check its spelling")
	}
	return all
}

// annotationNames are the annotations that may follow ackproxy.io/.
var annotationNames = []string{
	"ca", "client-cert", "config", "cpu-limit", "cpu-request", "hosts", "image", "image-pull-secrets",
	"marked-safe-to-evict",
	"memory-limit", "memory-request", "original-env", "protocol", "protocol-variable", "rules", "sidecar-hosts",
	"upstream", "variable", "warnings",
}

// hasMixedAddressSources reports whether containers get Kafka's address in different ways, of which one hides the
// value.
func (p *pod) hasMixedAddressSources() bool {
	origins := map[string]bool{}
	hidden := false
	for _, c := range p.clients {
		if e := p.bootstrapEntry(c); e != nil {
			origins[fmt.Sprint(e)] = true
		} else if from := envFromKeyRefs(c, p.bootstrapVariable); from != nil {
			origins[fmt.Sprint(from)] = true
		}
		_, known := p.envValue(c, p.bootstrapVariable)
		hidden = hidden || !known
	}

	return hidden && len(origins) > 1
}

// hasBrokerInArgsOrInitContainer reports whether the pod has Kafka's address in an argument or an init container, which
// the injection does not change.
func (p *pod) hasBrokerInArgsOrInitContainer() bool {
	var texts []any
	for _, c := range p.containers {
		texts = append(texts, c["command"], c["args"])
	}

	for _, c := range objectList(p.spec["initContainers"]) {
		if p.bootstrapEntry(c) != nil {
			return true
		}
		if stringField(c, "name") == "ackproxy" {
			continue
		}
		for _, v := range p.resolveEnv(c) {
			texts = append(texts, v.value)
		}
	}

	return mentionsAnyBroker(fmt.Sprintln(texts...), p.others.brokers)
}

func (p *pod) hasUnchangedTLSProtocol(c object) bool {
	// its protocol may be in a Secret, or not be the one in ackproxy.io/protocol-variable
	if p.shouldRedirectSpringBootstrap(c) {
		changed := p.protocolsByVariable(c)
		for name, v := range p.resolveEnv(c) {
			if v.entry == nil && tlsProtocol.MatchString(v.value) && changed[name] == "" {
				return true
			}
		}
	}
	return slices.ContainsFunc(objectList(c["env"]), func(e object) bool {
		return tlsProtocol.MatchString(stringField(e, "value")) && !p.isProtocolVariable(stringField(e, "name"))
	})
}
