package validate

import (
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// listedBrokerIDs returns the ids that the brokers have listed for an unauthenticated client.
func listedBrokerIDs(reports []brokerReport) (ids []int32) {
	for _, r := range reports {
		ids = append(ids, r.Nodes...)
	}
	return ids
}

// sniDiscoveryWarnings warns if a new replica in the mode sni may be unable to find a broker by its id.
func sniDiscoveryWarnings(c config.Config, file string, online []brokerReport) []config.Problem {
	if c.Listen.Mode != config.ModeSNI || c.Upstream.HostPattern != "" || len(listedBrokerIDs(online)) > 0 {
		return nil
	}

	cause := "the brokers do not respond to Metadata without authentication, so"
	hint := "set it, as in kafka-{id}.kafka:9092"
	if online == nil {
		cause = "if the brokers require authentication,"
		hint = hint + "; --online checks whether it is needed"
	}

	return []config.Problem{{File: file, Key: "upstream.host_pattern", Hint: hint,
		Problem: cause +
			" a replica refuses brokers that are not in upstream.nodes until a client has asked it for metadata"}}
}
