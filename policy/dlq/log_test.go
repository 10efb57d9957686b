package dlq

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

func TestMessagesHaveLevelsAndStillReachNotify(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	var notified []string
	b := newBreakers(&Breaker{}, notices.NewLog(new(zerolog.New(&log)), func(text string) { notified = append(notified, text) }))
	b.notifyStateChange("billing", true)
	b.notifyStateChange("billing", false)

	for _, want := range []string{`{"level":"warn","group":"billing"`, `{"level":"info","group":"billing"`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("got %s, want %s", &log, want)
		}
	}
	notices.NewLog(new(zerolog.Nop()), func(text string) { notified = append(notified, text) }).Info().Msg("not logged")
	if len(notified) != 3 || notified[1] != `group "billing": the breaker closed` {
		t.Errorf("Notify got %q, want all three messages", notified)
	}
}

// An alert that is routed by the fields must reach each group.
func TestEachGroupsLossIsLogged(t *testing.T) {
	t.Parallel()
	for onFailure, fields := range map[string]string{
		"forward":        `{"level":"error","topic":"dlq.missing","source_topic":"orders","group":%q`,
		"spool withhold": `"dead_letters":2,"topic":"dlq.missing","source_topic":"orders","group":%q`,
	} {
		r := newRig(t)
		r.start(map[string]any{"topic": "dlq.missing", "on_failure": strings.Fields(onFailure)})
		r.keep(2)
		for _, group := range []string{"a", "b"} {
			q := r.request(1, reject(0, 1))
			q.GroupID = []byte(group)
			r.decide(q)
		}
		r.policy.outbox.ReportRemaining()
		r.policy.Close()

		for _, group := range []string{"a", "b"} {
			if want := fmt.Sprintf(fields, group); !r.log.has(want) {
				t.Errorf("%s: got %s, want %s", onFailure, r.log.all, want)
			}
		}
	}
}

func TestPolicyWithoutASourceWarnsOfItsAssumedLimit(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]bool{"cluster": true, "source": false} {
		r := newRig(t)
		r.start(map[string]any{key: r.address()})
		if got := r.log.has(`{"level":"warn","setting":"source"`); got != want {
			t.Errorf("with %s: got a warning: %v, want %v", key, got, want)
		}
	}
}
