package inject

import (
	"net"
	"strings"
)

// tunnelWarnings is for a pod that reaches Kafka through one of its own containers. The sidecar comes first, and the
// other containers start only after it has reached a broker.
func (p *pod) tunnelWarnings() []string {
	if p.hadSidecar { // its user has been warned, and may have changed the order
		return nil
	}

	brokers := findBrokerAddresses(p.sidecarEnv(upstreamVariable))
	if brokers == nil { // the address comes from a ConfigMap or a Secret
		brokers = p.others.brokers
	}

	for _, broker := range brokers {
		host, _, _ := net.SplitHostPort(broker)
		if strings.TrimSuffix(host, ".") == "localhost" || net.ParseIP(host).IsLoopback() {
			return []string{"the address of Kafka, " + broker + ", is in the pod itself. The other containers start " +
				"only after the sidecar has reached a broker, so a tunnel among them never starts. " +
				"Make the tunnel an init container with restartPolicy: Always, and move it before ackproxy"}
		}
	}
	return nil
}
