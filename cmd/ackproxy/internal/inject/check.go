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

// check refuses pods that could not start, or that would bypass ackproxy. Its texts are the same as in ackproxy-check
// in the chart. addresses are those that the application had.
func (p *pod) check(addresses []string) error {
	upstream := last(p.upstreams())
	taken := p.declaredPorts()
	lacksAddress := upstream == nil && !strings.Contains(p.said("config"), "upstream:")
	switch {
	case lacksAddress && p.others.candidates != nil:
		return errors.New(p.variable + " is missing, but " + p.others.selectionHint())
	case lacksAddress:
		return fmt.Errorf("the address of Kafka is missing. Set %s in the container of the application, or the annotation ackproxy.io/upstream on the pod or its namespace", p.variable)
	case strings.Contains(text(upstream, "value"), "$("):
		return fmt.Errorf("%s refers to other variables, which the sidecar does not have. Set the annotation ackproxy.io/upstream", p.variable)
	case upstream != nil && upstream["valueFrom"] == nil && !addressForm.MatchString(text(upstream, "value")):
		return errors.New("the address of Kafka is not a list of host:port. Write it as in kafka-1:9092,kafka-2:9092")
	case p.upstream == "" && twoClusters(addresses):
		return fmt.Errorf("%s names two Kafka clusters, but a sidecar serves only one. Set the annotation ackproxy.io/upstream for all containers, or ackproxy.io/variable to another name", p.variable)
	case p.hosts && p.upstream == "":
		return errors.New("ackproxy.io/hosts needs the annotation ackproxy.io/upstream, with the same address as in the configuration of the application")
	case !protocolForm.MatchString(p.said("protocol")):
		return errors.New("ackproxy.io/protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, in the spelling of the application")
	case p.said("ca") != "" && !caForm.MatchString(p.said("ca")):
		return errors.New("ackproxy.io/ca must be secret/NAME or configmap/NAME, with the CA of the brokers as ca.crt. For another key, append /KEY")
	case p.said("client-cert") != "" && !clientCertForm.MatchString(p.said("client-cert")):
		return errors.New("ackproxy.io/client-cert must be secret/NAME for tls.crt and tls.key, or secret/NAME/user.crt for user.crt and user.key. For other keys, write secret/NAME/CERTIFICATE/PRIVATE_KEY")
	case p.said("rules") != "" && !caForm.MatchString(p.said("rules")):
		return errors.New("ackproxy.io/rules must be configmap/NAME or secret/NAME, with the rules as rules.yaml. For another key, append /KEY")
	case slices.Contains(taken, port(p.setting(adminVariable))), slices.Contains(taken, port(p.setting(listenVariable))):
		return errors.New("the application declares a port that the sidecar is told to use. Change set.ackproxy.io/admin.listen or set.ackproxy.io/listen.bootstrap")
	}
	return cmp.Or(p.checkResources(), p.checkSettings())
}

// twoClusters reports whether an address list has no broker in common with the first one.
func twoClusters(addresses []string) bool {
	var first map[string]bool
	for _, list := range addresses {
		if first == nil {
			first = map[string]bool{}
			for _, b := range brokers(list) {
				first[b] = true
			}
		} else if list != addresses[0] && !slices.ContainsFunc(brokers(list), func(b string) bool { return first[b] }) {
			return true
		}
	}
	return false
}

// warnings returns what may be wrong, before the application is changed. The texts are the same as in the chart.
func (p *pod) warnings() (all []string) {
	warn := func(applies bool, text string) {
		if applies {
			all = append(all, text)
		}
	}
	base := port(cmp.Or(p.setting("ACKPROXY_LISTEN_BROKER_PORTS_BASE"), "19100"))
	warn(p.upstream == "" && p.severalOrigins(),
		"containers may get "+p.variable+" from different places, and all of them now use one cluster. Set ackproxy.io/upstream to say which")
	warn(!p.hosts && p.bypassed(),
		"an init container or an argument has the address of Kafka, and goes round the sidecar. In a container, write $("+p.variable+") there")
	all = append(all, p.others.warnings(p.variable)...)
	all = append(all, p.mountedFileWarnings()...)
	warn(slices.ContainsFunc(p.clients, p.hidesProtocol),
		"the security protocol of the application is not visible, and TLS to the sidecar would fail. Set ackproxy.io/protocol to its value, and ackproxy.io/protocol-variable to its variable")
	warn(!p.servesTLS() && slices.ContainsFunc(p.clients, p.keepsTLS),
		"a variable with the value SSL or SASL_SSL was not changed. If it is for this cluster, name it in ackproxy.io/protocol-variable")
	hasTrustStore := p.setting("ACKPROXY_UPSTREAM_TLS_CA") != "" || p.configures("kafka_client.properties")
	mayHaveCA := hasTrustStore || strings.Contains(p.said("config"), "ca:")
	warn(p.upstreamTLS() && !mayHaveCA && text(p.annotations, settingPrefix+"upstream.tls.enabled") == "",
		"the sidecar uses TLS to the brokers, and trusts only public CAs. Set ackproxy.io/ca for a private CA, and ackproxy.io/client-cert for a client certificate")
	warn(base > 0 && slices.ContainsFunc(p.declaredPorts(), func(n int) bool { return n >= base && n < base+100 }),
		"the application declares a port that the sidecar may need for a broker. Set set.ackproxy.io/listen.broker_ports.base")
	warn(p.extraDisk() > 0 && slices.ContainsFunc(p.containers, func(c object) bool { return child(child(c, "resources"), "limits")["ephemeral-storage"] != nil }),
		"the files of the sidecar count against the ephemeral-storage limit of the pod. Leave room for the volume ackproxy-state")
	shares := slices.ContainsFunc(resourceNames, p.podHas)
	warn(shares && p.said("memory-limit") == "",
		"the sidecar shares spec.resources with the application, and may use all of them. Add 50m of cpu and 128Mi of memory there, and set ackproxy.io/memory-limit to 128Mi")
	warn(!shares && p.losesGuarantee(),
		"the sidecar makes this Guaranteed pod Burstable. To keep the class, set ackproxy.io/cpu-request and cpu-limit to one value, and memory-request and memory-limit to one value")
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		name, ours := strings.CutPrefix(key, "ackproxy.io/")
		warn(ours && !slices.Contains(annotationNames, name), "the annotation "+key+" is not known, and has no effect. Check its spelling")
	}
	return all
}

// annotationNames are the annotations that may follow ackproxy.io/.
var annotationNames = []string{
	"ca", "client-cert", "config", "cpu-limit", "cpu-request", "hosts", "image", "image-pull-secrets", "marked-safe-to-evict",
	"memory-limit", "memory-request", "original-env", "protocol", "protocol-variable", "rules", "sidecar-hosts", "upstream", "variable", "warnings",
}

// severalOrigins reports whether containers get Kafka's address in different ways, of which one hides the value.
func (p *pod) severalOrigins() bool {
	origins := map[string]bool{}
	hidden := false
	for _, c := range p.clients {
		if e := p.entry(c); e != nil {
			origins[fmt.Sprint(e)] = true
		} else if from := sources(c, p.variable); from != nil {
			origins[fmt.Sprint(from)] = true
		}
		_, known := p.value(c, p.variable)
		hidden = hidden || !known
	}
	return hidden && len(origins) > 1
}

// bypassed reports whether the pod has Kafka's address in an argument or an init container, which the injection does not change.
func (p *pod) bypassed() bool {
	var texts []any
	for _, c := range p.containers {
		texts = append(texts, c["command"], c["args"])
	}
	for _, c := range objects(p.spec["initContainers"]) {
		if p.entry(c) != nil {
			return true
		}
		if text(c, "name") == "ackproxy" {
			continue
		}
		for _, v := range p.environment(c) {
			texts = append(texts, v.value)
		}
	}
	return namesAny(fmt.Sprintln(texts...), p.others.brokers)
}

func (p *pod) keepsTLS(c object) bool {
	if p.redirectsSpring(c) { // its protocol may be in a Secret, or not be the one in ackproxy.io/protocol-variable
		changed := p.protocols(c)
		for name, v := range p.environment(c) {
			if v.entry == nil && tlsProtocol.MatchString(v.value) && changed[name] == "" {
				return true
			}
		}
	}
	return slices.ContainsFunc(objects(c["env"]), func(e object) bool {
		return tlsProtocol.MatchString(text(e, "value")) && !p.isProtocol(text(e, "name"))
	})
}
