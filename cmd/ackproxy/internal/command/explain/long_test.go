package explain

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Whatever repeats itself, the text stays short and says how often, and the JSON keeps every event.
func TestLongStories(t *testing.T) {
	const n = 1000
	want := map[string][]string{
		"renewals": {"held by a member", `Client "a" renewed the lock another 998 times, over 16 min 37 s.`,
			`Client "a" renewed the lock after 16 min 40 s.`},
		"one refusal": {"The broker refused the acknowledgement: INVALID_RECORD_STATE", "another 498 times",
			"another 499 times"},
		"alternation": {"996 more events, over 16 min 35 s: 498 renew (refused), 498 renew."},
		"deliveries": {`Delivered 1000 times, to client "a". Its history spans`, `more deliveries to client "a", over`,
			"released; waiting for redelivery"},
		"one count":      {`990 more deliveries to client "a", over 16 min 29 s: 990 not acknowledged.`},
		"many proxies":   {`Delivered 1000 times, to clients "p0", "p1", "p2" and 997 more`},
		"no ends":        {"990 with an unknown outcome", "more gaps hide"},
		"late responses": {"The audit log has 1000 of these deliveries"},
	}

	for name, write := range logtest.Long {
		t.Run(name, func(t *testing.T) {
			lines := write(n)
			log := strings.Join(lines, "")
			text := clitest.RunWithStdin(log, "explain", "orders/0/0").Out
			if rows := strings.Count(text, "\n"); rows > 70 {
				t.Errorf("rows: got %d, want at most 70", rows)
			}

			for _, part := range want[name] {
				if !strings.Contains(text, part) {
					t.Errorf("no %q in\n%s", part, text)
				}
			}

			if len(want[name]) == 0 {
				t.Errorf("nothing checks\n%s", text)
			}

			var answer struct{ Events, Lacks []json.RawMessage }
			err := json.Unmarshal([]byte(clitest.RunWithStdin(log, "explain", "orders/0/0", "-o", "json").Out), &answer)
			if err != nil || len(answer.Events) != len(lines) || len(answer.Lacks) > 25 {
				t.Errorf("got %d of %d events, %d gaps and error %v; want all events and at most 25 gaps",
					len(answer.Events), len(lines), len(answer.Lacks), err)
			}
		})
	}
}

// BenchmarkLongStory shows that the time for each repetition does not grow with their number.
func BenchmarkLongStory(b *testing.B) {
	for name, write := range logtest.Long {
		for _, n := range []int{10_000, 100_000} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				log := strings.Join(write(n), "")
				for b.Loop() {
					if r := clitest.RunWithStdin(log, "explain", "orders/0/0"); r.Out == "" {
						b.Fatal(r.Err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*n), "µs/repetition")
			})
		}
	}
}
