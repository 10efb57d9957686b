package codec

import (
	"bytes"
	"strings"
)

// foreignProtocols lists how other protocols begin. Users sometimes connect them to a Kafka port by mistake. Four bytes
// are enough to recognise them: as a Kafka size prefix, they would mean more than 200 MB.
var foreignProtocols = []struct{ start, protocol, what string }{
	{"\x16\x03", "TLS", "TLS ClientHello on a plaintext listener"},
	{"\x17\x03", "TLS", "TLS from the middle of a connection"},
	{"\x15\x03", "TLS", "TLS alert: the other side expects TLS"},
	{"GET ", "HTTP", "HTTP request"}, {"POST", "HTTP", "HTTP request"}, {"PUT ", "HTTP", "HTTP request"},
	{"HEAD", "HTTP", "HTTP request"},
	{"OPTI", "HTTP", "HTTP request"}, {"DELE", "HTTP", "HTTP request"}, {"PATC", "HTTP", "HTTP request"},
	{"CONN", "HTTP", "HTTP request"},
	{"PRI ", "HTTP", "HTTP/2 request"}, {"HTTP", "HTTP", "HTTP response"},
	{"PROX", "PROXY", "PROXY protocol header but it is not enabled on this listener"},
	{"\r\n\r\n", "PROXY", "PROXY protocol header but it is not enabled on this listener"},
	{"SSH-", "SSH", "SSH"},
}

// Foreign recognises another protocol by its first four bytes. It returns the protocol's name and a description. Both
// are empty if the bytes may be Kafka's protocol.
func Foreign(first []byte) (protocol, what string) {
	for _, f := range foreignProtocols {
		if bytes.HasPrefix(first, []byte(f.start)) {
			return f.protocol, f.what
		}
	}
	return "", ""
}

// BareTokens returns how many tokens without a header each side sends after a SaslHandshake v0 for this mechanism. It
// returns 0 if that is not known.
func BareTokens(mechanism string) int {
	switch {
	case mechanism == "PLAIN":
		return 1
	case strings.HasPrefix(mechanism, "SCRAM-"):
		return 2
	}
	return 0
}
