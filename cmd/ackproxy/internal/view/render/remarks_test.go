package render

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// A line of tail has the true offsets, and what the client and the broker really got.
func TestEventsSayWhatHappened(t *testing.T) {
	ack := func(kinds ...string) string {
		var ranges []string
		for offset, kind := range kinds {
			ranges = append(ranges, fmt.Sprintf(`{"first":%d,"last":%[1]d,"type":%q}`, offset, kind))
		}
		return `"ack":{"asked":[` + strings.Join(ranges, ",") + `]},` + logtest.Accepted + ","
	}

	for _, c := range [][3]string{
		{"share.ack", ack("accept", "reject", "release", "accept", "reject"),
			"accept orders/0 0,3 also reject 1,4, release 2; broker: ok"},
		{"share.ack", ack("accept", "gap", "accept", "gap", "accept", "gap", "gap", "accept", "accept"),
			"accept orders/0 5 records (first offset 0) also gap 1,3,5-6; broker: ok"},
		{"share.acquire", `"lease":{"ranges":[{"first":2,"last":2,"count":2},{"first":5,"last":6,"count":2}]}`,
			"got orders/0 2,5-6 delivery count 2"},
		{"share.ack", ack("accept") +
			`"policy":[{"action":"answer","error_name":"INVALID_RECORD_STATE"},{"name":"chaos","action":"pass"}]`,
			"accept orders/0 0 client was told INVALID_RECORD_STATE (broker: ok), policy chaos"},
		{"share.ack", ack("accept") + `"policy":[{"action":"close","at":"truncated"}]`,
			"accept orders/0 0 client got no response (broker: ok)"},
		{"share.ack",
			ack("reject") + `"policy":[{"name":"p","action":"change","ranges":[{"first":0,"last":0,"to":"release"}]}]`,
			"reject orders/0 0 broker: ok, 0 changed to release, policy p"},
		{"share.ack", ack("accept") + `"request":{"carrier":"txn_share_acknowledge"}`,
			"accept orders/0 0 broker: pending in a transaction"},
		{"share.ack", ack("reject", "reject") + logtest.Letters(1, 1, "too large"),
			"reject orders/0 0-1 broker: ok, dead letter for 1 without its payload (unavailable: too large)"},
		{"share.requests", `"requests":{"api":"ShareFetch","count":7,"error_code":999,"error_message":"No."}`,
			"refused orders/0 error 999 for 7 ShareFetch requests, client not confirmed as a member, No"},
		{"share.dead_letter", logtest.Letters(4, 4, ""), "kept orders/0 dead letter for 4"},
		{"share.dead_letter", strings.Replace(logtest.Letters(4, 4, ""), "produced", "lost", 1),
			"lost orders/0 dead letter for 4 lost"},
	} {
		var out bytes.Buffer
		p := logtest.Sidecar("a")
		p.Line(c[0], 0, strings.TrimSuffix(c[1], ","))
		io.WriteString(&eventWriter{w: &out, look: term.Theme{Glyphs: term.ASCII}}, p.Written()[0])
		if got := strings.Join(strings.Fields(out.String())[2:], " "); got != c[2] {
			t.Errorf("%s\nwant %s", got, c[2])
		}
	}
}
