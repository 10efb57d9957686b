package config

import (
	"net"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// ListenAddr is an address to listen on. Port 0 chooses any free port, and an empty host means all interfaces.
type ListenAddr string

// UnmarshalText checks host and port.
func (l *ListenAddr) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	if _, err := settings.SplitHostPort(settings.HostPort(text).Addr(), 0); err != nil {
		return err
	}
	*l = ListenAddr(text)
	return nil
}

// AdminAddr is an address to listen on, or AdminNone.
type AdminAddr string

// AdminNone means no admin server.
const AdminNone AdminAddr = "none"

// UnmarshalText checks host and port.
func (a *AdminAddr) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	if text != string(AdminNone) {
		if _, err := settings.SplitHostPort(text, 0); err != nil {
			problem, hint := settings.Explain(err)
			return settings.InvalidValuef(hint+", or none", "%s", problem)
		}
	}
	*a = AdminAddr(text)
	return nil
}

// Host is a host name or an IP address for clients, without a port.
type Host string

// UnmarshalText refuses ports, URLs and unspecified addresses.
func (h *Host) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	ip := net.ParseIP(text)
	switch {
	case text == "":
		return settings.InvalidValuef("write the name or address that clients use", "the host is empty")
	case ip != nil && ip.IsUnspecified():
		return settings.InvalidValuef("write the name or address that clients use",
			"%s is not an address that clients can connect to", text)
	case ip == nil && strings.ContainsAny(text, ":/ \t,;@[]$"):
		return settings.InvalidValuef("write a host name or an address, without port or scheme",
			"%q is not a host", text)
	}

	*h = Host(text)
	return nil
}

// Pattern builds the address of a broker from its id, as in kafka-{id}:9092. It may be empty.
type Pattern string

// UnmarshalText checks that the pattern contains {id} and gives valid addresses.
func (p *Pattern) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	if text == "" {
		*p = ""
		return nil
	}
	if !strings.Contains(text, "{id}") {
		return settings.InvalidValuef("write it as in kafka-{id}:9092", "the pattern %q has no {id}", text)
	}
	if new(settings.HostPort).UnmarshalText([]byte(strings.ReplaceAll(text, "{id}", "1"))) != nil {
		return settings.InvalidValuef("write it as in kafka-{id}:9092", "the pattern %q does not make host:port", text)
	}

	*p = Pattern(text)
	return nil
}

// APIKey is the key of TxnShareAcknowledge.
type APIKey int16

// UnmarshalText refuses keys of other APIs.
func (k *APIKey) UnmarshalText(b []byte) error {
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 16)
	switch {
	case err != nil:
		return settings.InvalidValuef("write 80 to 32767", "%q is not an API key", b)
	case n < int64(codec.KeyAddRaftVoter):
		return settings.InvalidValuef("write 80, or the key that your build of Kafka uses, as 95", "the key %d is %s",
			n, codec.Name(int16(n)))
	}
	*k = APIKey(n)
	return nil
}
