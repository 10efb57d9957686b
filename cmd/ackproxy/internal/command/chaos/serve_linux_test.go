//go:build !nochaos

package chaos

import (
	"net"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// TestServeForContainers lets 127.0.0.2 stand for the address under which a container reaches this machine.
func TestServeForContainers(t *testing.T) {
	t.Parallel()
	const outside = "127.0.0.2"
	for _, flags := range []string{"--listen 0.0.0.0:0 --advertise " + outside, "--listen " + outside + ":0"} {
		p, _ := serve(t, strings.Fields(flags)...)
		client := connect(p)
		cluster, err := kafkaclient.Metadata(t.Context(), client)
		if err != nil || !strings.HasPrefix(p.Address, outside+":") || cluster.Brokers[0].Host != outside {
			t.Fatalf("%s: clients start at %s, and learn %+v, %v; want %s in both",
				flags, p.Address, cluster, err, outside)
		}
		expect(p, "/chaos", `{"error": "INVALID_RECORD_STATE", "times": 1}`, 200, "")
		produce(t, client)
		consume(p)
		expect(p, "/chaos/struck?wait=1m", "", 200, `"struck":1`)

		// The command prints the address that the socket is bound to.
		if host, _, _ := net.SplitHostPort(p.Admin); host != "127.0.0.1" {
			t.Errorf("%s: faults can be armed at %s, want only 127.0.0.1", flags, p.Admin)
		}
	}
}
