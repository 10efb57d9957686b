package envelope

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSearchFields(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ members, want string }{
		{
			`"actor":{"principal":"User:a","claimed":{"client_id":"c"}},"target":{"group":"g","topic":"t","topic_id":"x","partition":0},` +
				`"ack":{"asked":[{"first":0,"last":6,"type":"accept"},{"first":7,"last":8,"type":"reject"}],"forwarded":"same"},"verdict":{"state":"accepted"}`,
			`"group":"g","topic":"t","partition":0,"first_offset":0,"last_offset":8,"rejected_offsets":[7,8],"ack_types":["accept","reject"],` +
				`"verdict":"accepted","principal":"User:a","client_id":"c"`,
		},
		{
			`"ack":{"asked":[{"first":1,"last":1,"type":"release"}],"forwarded":[{"first":1,"last":1,"type":"reject"}]}`,
			`"first_offset":1,"last_offset":1,"rejected_offsets":[1],"ack_types":["release"],"forwarded_types":["reject"]`,
		},
		{`"ack":{"asked":[{"first":1,"last":1,"type":"reject","superseded":true}]}`,
			`"first_offset":1,"last_offset":1`},
		{
			`"ack":{"asked":[{"first":-1,"last":"9223372036854775807","type":"reject"}]}`,
			`"first_offset":0,"last_offset":9007199254740992,"ack_types":["reject"],"truncated":true`,
		},
		{`"lease":{"ranges":[{"first":5,"last":6},{"first":2,"last":3}]}`, `"first_offset":2,"last_offset":6`},
		{`"control":{"limit":{"group":"g"}}`, `"group":"g"`},
		{`"target":{"group":"2026-01-15","topic":"2026-01-15-orders"}`,
			`"group":" 2026-01-15","topic":"2026-01-15-orders"`},
	} {
		got := string(Append(nil, []byte(`{"v":1,"type":"share.ack",`+c.members+"}\n")))
		want := `"ackproxy":{"type":"share.ack",` + c.want + "}}\n"
		if !strings.HasSuffix(got, want) {
			t.Errorf("got %swant it to end with %s", got, want)
		}
	}
}

func TestLongEventIsNeverCut(t *testing.T) {
	t.Parallel()
	const maxEvent = 8 << 10
	long := strings.Repeat("<", 380)
	for _, names := range []string{"", `"actor":{"principal":"` + long + `","claimed":{"client_id":"` + long +
		`"}},"target":{"group":"` + long + `"},`} {
		start := `{"v":1,"type":"share.ack",` + names +
			`"ack":{"asked":[{"first":1000000000000,"last":9000000000000,"type":"reject"}]},"note":"é` + "\u2028"
		for quotes := (maxEvent - len(start) - len("\"}\n")) / 2; quotes > 0; quotes -= 50 {
			line := start + strings.Repeat(`\"`, quotes) + `"}`
			wrapped := Append(nil, []byte(line))
			var got struct {
				Message  string
				Ackproxy struct{ Truncated bool }
			}

			err := json.Unmarshal(wrapped, &got)
			if err != nil || got.Message != line || string(Original(wrapped)) != line || len(wrapped) > MaxSize ||
				!got.Ackproxy.Truncated {
				t.Fatalf("want the whole event and truncated search fields in %d bytes, got %d bytes and error %v: %s",
					MaxSize, len(wrapped), err, wrapped)
			}
		}
	}
}
