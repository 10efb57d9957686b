package frames

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// ErrNotKafka means that a peer does not speak the Kafka protocol.
var ErrNotKafka = errors.New("not the Kafka protocol")

// NotKafkaError is the error for a peer that speaks another protocol.
type NotKafkaError struct {
	Kind, description string
	From              relay.Side
}

// Error names the protocol and the peer.
func (e *NotKafkaError) Error() string {
	return fmt.Sprintf("%v: %s, from the %s", ErrNotKafka, e.description, e.From)
}

// Unwrap returns ErrNotKafka, which decides under which reason the end is counted.
func (e *NotKafkaError) Unwrap() error { return ErrNotKafka }

// Sniff checks the first four bytes from a peer, and returns an error if they belong to another protocol.
func Sniff(prefix []byte, from relay.Side) error {
	if protocol, description := codec.Foreign(prefix); protocol != "" {
		if protocol == "TLS" {
			description += map[relay.Side]string{
				relay.Client: " (name a certificate in listen.tls, or have clients use security.protocol=PLAINTEXT or SASL_PLAINTEXT)",
				relay.Broker: " (write upstream.tls.enabled: true)",
			}[from]
		}
		if protocol == "PROXY" && from == relay.Client {
			description += " for this address (listen.proxy_protocol.trusted_networks)"
		}
		return &NotKafkaError{Kind: strings.ToLower(protocol), description: description, From: from}
	}

	return nil
}

// SniffHandshake replaces the error of a TLS handshake if the peer speaks a protocol that Sniff knows.
func SniffHandshake(err error, from relay.Side) error {
	var first tls.RecordHeaderError
	if errors.As(err, &first) {
		return cmp.Or(Sniff(first.RecordHeader[:], from), err)
	}
	return err
}
