package host

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestPluginLogKeepsOnlyKnownFields(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	fmt.Fprintln(newOutputLogger(zerolog.New(&log)),
		`{"@level":"error","@message":"lost","topic":"dlq.orders","dead_letters":3,"group":{},"policy":"other"}`)
	const want = `{"level":"error","dead_letters":3,"topic":"dlq.orders","message":"lost `
	if !strings.HasPrefix(log.String(), want) {
		t.Errorf("got %s, want it to begin with %s", &log, want)
	}
}
