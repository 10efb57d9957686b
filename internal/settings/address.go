package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// HostPort is the address of a broker as Kafka clients take it: host:port, with an optional scheme such as SASL_SSL://.
// The value keeps the scheme, so that code which overlooks it fails instead of connecting without TLS.
type HostPort string

// listenerName matches the schemes that Kafka's Java client accepts, and kafka+ssl of some providers.
var listenerName = regexp.MustCompile(`^[0-9A-Z%._+-]*$`)

// UnmarshalText checks scheme, host and port.
func (h *HostPort) UnmarshalText(b []byte) error {
	in := HostPort(strings.TrimFunc(string(b), isBrokerSeparator))
	if scheme := in.upperCaseScheme(); !listenerName.MatchString(scheme) || scheme == "HTTP" || scheme == "HTTPS" {
		return InvalidValuef("write host:port, or SSL://host:port for TLS", "%q is not the address of a broker", in)
	}

	host, err := SplitHostPort(in.Addr(), 1)
	if err != nil {
		return err
	}
	if host == "" {
		return InvalidValuef("write host:port, as in kafka-1:9092", "%q has no host", in)
	}

	*h = in
	return nil
}

// Addr returns host:port.
func (h HostPort) Addr() string {
	if _, rest, ok := strings.Cut(string(h), "://"); ok {
		return strings.TrimSuffix(rest, "/")
	}
	return string(h)
}

func (h HostPort) upperCaseScheme() string {
	if scheme, _, ok := strings.Cut(string(h), "://"); ok {
		return strings.ToUpper(scheme)
	}
	return ""
}

// TLS reports whether the scheme asks for TLS.
func (h HostPort) TLS() bool {
	return strings.Contains(h.upperCaseScheme(), "SSL") || strings.Contains(h.upperCaseScheme(), "TLS")
}

// SASL reports whether the scheme asks for authentication.
func (h HostPort) SASL() bool { return strings.Contains(h.upperCaseScheme(), "SASL") }

func isBrokerSeparator(r rune) bool { return r == ',' || unicode.IsSpace(r) }

// SplitBrokers splits a list of addresses at commas and white space, and drops empty entries.
func SplitBrokers(list string) []string { return strings.FieldsFunc(list, isBrokerSeparator) }

// ParseBrokers reads lists of addresses, as flags have them. Without a port, it is 9092.
func ParseBrokers(lists ...string) ([]HostPort, error) {
	var all []HostPort
	for _, text := range SplitBrokers(strings.Join(lists, ",")) {
		if addr := HostPort(text).Addr(); !isNumber(addr) &&
			(!strings.Contains(addr, ":") || strings.HasSuffix(addr, "]")) {
			text = strings.TrimSuffix(text, "/") + ":9092"
		}
		var h HostPort
		if err := h.UnmarshalText([]byte(text)); err != nil {
			return nil, err
		}
		all = append(all, h)
	}

	if len(all) == 0 && len(lists) > 0 {
		return nil, InvalidValuef("write host:port, as in kafka-1:9092", "no broker is given")
	}
	return all, nil
}

// Addrs returns the addresses of one cluster as host:port, and whether a scheme asks for TLS. It fails if another
// scheme asks for plain text.
func Addrs(brokers []HostPort) (addrs []string, tls bool, err error) {
	var secure, plain HostPort
	for _, h := range brokers {
		addrs = append(addrs, h.Addr())
		if h.TLS() {
			secure = h
		} else if strings.Contains(h.upperCaseScheme(), "PLAINTEXT") {
			plain = h
		}
	}

	if secure != "" && plain != "" {
		err = InvalidValuef("name the same listener of each broker", "%s asks for TLS, and %s for plain text",
			secure, plain)
	}
	return addrs, secure != "", err
}

// AdminURL returns the URL of an admin port, without a slash at the end. It takes host:port, :port, or a URL.
func AdminURL(address string) (string, error) {
	const hint = "write host:port or a URL, as in 127.0.0.1:9464"
	text := strings.TrimSpace(address)
	if !strings.Contains(text, "://") {
		if _, err := SplitHostPort(strings.TrimRight(text, "/"), 1); err != nil {
			problem, _ := Explain(err)
			return "", InvalidValuef(hint, "%s", problem)
		}
		text = "http://" + text
	}

	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" {
		return "", InvalidValuef(hint, "%q is not the address of an admin port", address)
	}
	if u.Port() != "" {
		u.Host = net.JoinHostPort(cmp.Or(u.Hostname(), "127.0.0.1"), u.Port())
	}

	// a browser shows them for the web UI
	u.RawQuery = ""
	u.ForceQuery = false
	u.Fragment = ""
	return strings.TrimRight(u.String(), "/"), nil
}

// SplitHostPort returns the host of "host:port". The host may be empty. lowest is the smallest allowed port.
func SplitHostPort(in string, lowest uint64) (host string, err error) {
	const write = "write host:port, as in kafka-1:9092 or [::1]:9092"
	if scheme, _, ok := strings.Cut(in, "://"); ok {
		return "", InvalidValuef("write it without "+scheme+"://", "%q is a URL", in)
	}

	host, port, err := net.SplitHostPort(in)
	var ae *net.AddrError
	switch {
	case err != nil && isNumber(in):
		return "", InvalidValuef("write 127.0.0.1:"+in, "%q has no host", in)
	case errors.As(err, &ae):
		return "", InvalidValuef(write, "%q: %s", in, ae.Err)
	}

	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n < lowest {
		return "", InvalidValuef(fmt.Sprintf("write a port of %d to 65535", lowest), "%q: the port %q is out of range",
			in, port)
	}
	if strings.ContainsAny(host, " \t/,;@$\"'") {
		return "", InvalidValuef(write, "%q: the host has a character that is not allowed", in)
	}
	return host, nil
}

// splitIntoBrokerList returns a value or a list as a list with one address in each item.
func (n *node) splitIntoBrokerList() *node {
	items := n.items
	if n.kind != kindList {
		items = []*node{n}
	}

	out := &node{Place: n.Place, kind: kindList}
	for _, item := range items {
		if item.kind != kindText || item.problem != "" {
			out.items = append(out.items, item)
			continue
		}

		for address := range strings.FieldsFuncSeq(item.text, isBrokerSeparator) {
			if len(out.items) == maxValues {
				out.items = []*node{
					{
						Place:   n.Place,
						problem: fmt.Sprintf("there are more than %d addresses", maxValues),
						hint:    "write fewer",
					},
				}
				return out
			}
			out.items = append(out.items, &node{Place: item.Place, kind: kindText, text: address})
		}
	}

	return out
}
