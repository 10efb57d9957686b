package run

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func statusAfter(t *testing.T, address, header, request string) int {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	c.SetDeadline(time.Now().Add(clitest.Timeout))
	fmt.Fprintf(c, "%s%s HTTP/1.1\r\nHost: localhost\r\n\r\n", header, request)
	answer, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatalf("reading the response to %q, %s: %v", header, request, err)
	}
	return answer.StatusCode
}

func TestProxyHeaderOnTheAdminPort(t *testing.T) {
	t.Parallel()
	format := func(h *proxyproto.Header) string {
		b, err := h.Format()
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	loopback := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	withTLV := proxyproto.HeaderProxyFromAddrs(2, loopback, loopback)
	if err := withTLV.SetTLVs([]proxyproto.TLV{
		{Type: proxyproto.PP2_TYPE_NOOP, Value: make([]byte, 1000)},
	}); err != nil {
		t.Fatal(err)
	}

	headers := []string{
		format(proxyproto.HeaderProxyFromAddrs(1, loopback, loopback)), "PROXY UNKNOWN\r\n", format(withTLV),
		format(&proxyproto.Header{Version: 2, Command: proxyproto.LOCAL}),
	}

	start := func(network string) *clitest.Instance {
		file := clitest.ConfigFile(t, "listen: {proxy_protocol: {trusted_networks: ["+network+"]}}")
		return clitest.Start(t, "-c", file, "--upstream", clitest.Cluster(t), "--allow-chaos")
	}

	trusting := start("127.0.0.0/8")
	trusting.AwaitHTTPStatus("/readyz", http.StatusOK)
	for request, local := range map[string]bool{
		"GET /readyz":           false,
		"GET /metrics":          false,
		"GET /":                 true,
		"GET /chaos":            true,
		"GET /debug/pprof/heap": true,
	} {
		if got := statusAfter(t, trusting.Admin, "", request); got != http.StatusOK {
			t.Errorf("%s without a header: got %d, want 200", request, got)
		}

		want := http.StatusOK
		if local {
			want = http.StatusForbidden
		}

		for _, header := range headers {
			if got := statusAfter(t, trusting.Admin, header, request); got != want {
				t.Errorf("%s after %.40q: %d, want %d", request, header, got, want)
			}
		}
	}

	if got := statusAfter(t, trusting.Admin, "", "POST /readyz"); got != http.StatusMethodNotAllowed {
		t.Errorf("a method that begins like a header: got %d, want 405", got)
	}

	other := start("192.0.2.0/24")
	for _, header := range headers {
		if got := statusAfter(t, other.Admin, header, "GET /readyz"); got != http.StatusBadRequest {
			t.Errorf("%.40q from another network: got %d, want 400", header, got)
		}
	}
}
