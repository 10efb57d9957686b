package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestSmallAuditTopic: a backlog reaches a topic with a small max.message.bytes. Lines that are too large by themselves
// are counted, and hold up no others.
func TestSmallAuditTopic(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	for limit, tooLarge := range map[string]int{"10240": 0, "2048": 3} {
		topic := t.Name() + limit
		for _, name := range []string{topic, topic + ".index"} {
			_, err := c.Admin().CreateTopic(t.Context(), 1, 1, map[string]*string{"max.message.bytes": &limit}, name)
			noError(t, err)
		}
		sink := audit.Sink{Type: audit.Kafka, Topic: topic, Cluster: &audit.Cluster{Bootstrap: []string{c.Bootstrap()}}, FlushTimeout: 2 * time.Minute}
		testkit.Within(t, time.Minute, "validate to name the limit", func() bool {
			problems, notes := sink.CheckOnline(t.Context())
			if tooLarge > 0 {
				notes = problems
			}
			return strings.Contains(fmt.Sprint(notes), "max.message.bytes="+limit)
		})

		a, err := audit.New(audit.Config{StateDir: t.TempDir(), Sinks: []audit.Sink{sink}})
		noError(t, err)
		const lines = 150
		random := rand.NewChaCha8([32]byte{})
		for i := range lines {
			text := make([]byte, 500) // random, so that compression does not help
			if i%50 == 7 {
				text = make([]byte, 4000)
			}
			random.Read(text)
			a.Control("note", audit.Field{Name: "text", Value: text})
		}
		testkit.Within(t, 2*time.Minute, "all lines, or their gap", func() bool {
			stored, lost := 0, 0
			for _, line := range topicLines(t, c, topic) {
				e, err := event.Parse([]byte(line))
				noError(t, err)
				if e.Control.Kind == "note" {
					stored++
				} else if strings.Contains(e.Control.Detail, "max.message.bytes") {
					lost += int(e.Control.LostEvents())
				}
			}
			return stored >= lines-tooLarge && lost == tooLarge
		})
		noError(t, a.Close(t.Context()))
	}
}
