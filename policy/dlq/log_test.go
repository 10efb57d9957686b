package dlq

import (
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
