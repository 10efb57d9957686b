package audit

import (
	"bytes"
	"encoding/json"
	"math"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/policy"
)

func TestErrorNames(t *testing.T) {
	t.Parallel()
	for code, want := range map[int16]string{
		-1: "UNKNOWN_SERVER_ERROR", 0: "NONE", 6: "NOT_LEADER_OR_FOLLOWER", 42: "INVALID_REQUEST",
		100: "UNKNOWN_TOPIC_ID",
		121: "INVALID_RECORD_STATE", 133: "SHARE_SESSION_LIMIT_REACHED", 254: "", 255: "", 30000: "", -2: "",
		math.MinInt16: "",
	} {
		if got := ErrorName(code); got != want {
			t.Errorf("ErrorName(%d): got %q, want %q", code, got, want)
		}
	}
}

// FuzzLine: whatever bytes a peer sends as text, every line is valid JSON in UTF-8, stays below the limit, and shows
// what was sent.
func FuzzLine(f *testing.F) {
	f.Add([]byte("orders"), []byte("orders-1"), []byte("m1"), "message", "reason", int64(0), int64(9), []byte{1})
	f.Add([]byte("\xff\x00\""), []byte("\\\n"), []byte("\u2028"), "\xc3", "\x1b[2J", int64(math.MinInt64),
		int64(math.MaxInt64), []byte{1})
	f.Add([]byte{}, []byte(nil), bytes.Repeat([]byte{1}, 9000), strings.Repeat("\"", 9000), "", int64(1<<53+1),
		int64(0), bytes.Repeat([]byte{200}, 300))
	f.Fuzz(func(t *testing.T, group, client, member []byte, message, reason string, first, last int64, types []byte) {
		o := share(t, orders(4))
		b := batch(first, last)
		b.Types = types
		o.Request.Topics = topics(t, orders(4, b), part{otherID, 0, orders(0, b, b).batches})
		o.Request.GroupID, o.Request.ClientID, o.Request.MemberID = group, client, member
		o.Request.Software, o.Note = string(client), reason
		answered(o, row(ordersID, 4, 121))
		o.Reply.Partitions[0].ErrorMessage = message
		bad := *o
		bad.Kind = policy.CoverageGap

		lines, events := audit(t, o, &bad)
		for _, l := range lines {
			if !json.Valid([]byte(l)) || !utf8.ValidString(l) || strings.ContainsAny(l, "\n\r\u2028") {
				t.Fatalf("not a line of JSON: %q", l)
			}
		}

		if len(events) < 3 {
			t.Fatalf("events: got %d, want at least 3", len(events))
		}
		if want := strings.ToValidUTF8(string(group), ""); len(group) < 50 && want == string(group) &&
			events[0].Target.Group != want {
			t.Errorf("group %q, want %q", events[0].Target.Group, want)
		}
		if r := events[0].Ack.Asked[0]; first > last && (int64(r.First) != first || int64(r.Last) != last) {
			t.Errorf("inverted range %d to %d was logged as %d to %d, want it unchanged", first, last, r.First, r.Last)
		}
	})
}
