package admission

import (
	"net"
	"testing"
)

func TestProxyHeaderWithMixedFamilies(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]string{
		"PROXY TCP4 192.0.2.7 2001:db8::1 4711 9092\r\n":    "192.0.2.7:4711",
		"PROXY TCP6 2001:db8::7 192.0.2.1 4711 9092\r\n":    "[2001:db8::7]:4711",
		"PROXY TCP6 192.0.2.7 2001:db8::1 4711 9092\r\n":    "192.0.2.7:4711",
		"PROXY TCP6 ::ffff:192.0.2.7 10.0.0.1 4711 443\r\n": "192.0.2.7:4711",
		"PROXY TCP6 fe80::7%eth0 192.0.2.1 4711 9092\r\n":   "",
		"PROXY TCP6 2001:db8::7 kafka 4711 9092\r\n":        "",
		"PROXY TCP6 2001:db8::7 192.0.2.1 65536 9092\r\n":   "",
		"PROXY TCP6 2001:db8::7 192.0.2.1 4711 9092\n":      "",
	} {
		got, err := readProxyHeader(t.Context(), connWith(t, header))
		if want == "" && err == nil || want != "" && (err != nil || got.String() != want) {
			t.Errorf("%q: got %v, %v, want %q (empty: an error)", header, got, err, want)
		}
	}
}

func TestHostIsForgottenAfterItsLastHandshake(t *testing.T) {
	t.Parallel()
	var limiter handshakeLimiter
	_, releaseFirst := limiter.retainSlotsForHost("a")
	_, releaseSecond := limiter.retainSlotsForHost("a")
	releaseFirst()
	during := len(limiter.byHost)
	releaseSecond()
	if after := len(limiter.byHost); during != 1 || after != 0 {
		t.Errorf("got %d hosts during the last handshake and %d after it, want 1 and 0", during, after)
	}
}

// connWith returns an accepted connection whose client has sent a text.
func connWith(t *testing.T, text string) net.Conn {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	client.Write([]byte(text))
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { c.Close() })
	return c
}
