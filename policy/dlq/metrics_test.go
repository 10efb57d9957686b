package dlq

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// The series that alerts may watch exist from the start, with the value 0. Prometheus sees no increase in a series that
// first appears at 1.
func TestSeriesFromTheStart(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	p, err := New(t.Context(), "dlq", []byte(`{"cluster": {"bootstrap": ["127.0.0.1:1"]}, "on_failure": ["withhold"]}`),
		Deps{Metrics: registry})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()

	for name, want := range map[string]int{
		"offsets_total":               8,
		"not_held_total":              1,
		"drained_total":               3,
		"verdicts_total":              3,
		"partitions_over_limit_total": 3,
		"lost_without_dlq_total":      1,
		"spool_damaged_total":         1,
		"spool_lost_total":            1,
	} {
		if got, err := testutil.GatherAndCount(registry, "ackproxy_dlq_"+name); err != nil || got != want {
			t.Errorf("%s: %d series, want %d, %v", name, got, want, err)
		}
	}

	spoolUsable(t, registry, 1) // no spool is configured, so nobody should get an alert
}

func spoolUsable(t *testing.T, in prometheus.Gatherer, want int) {
	t.Helper()
	const name = "ackproxy_dlq_spool_usable"
	text := fmt.Sprintf("# HELP %[1]s 0 while the spool cannot be opened, its files are gone and cannot be written again, or its disk is full or fails, otherwise 1.\n# TYPE %[1]s gauge\n%[1]s{policy=\"dlq\"} %[2]d\n",
		name, want)
	if err := testutil.GatherAndCompare(in, strings.NewReader(text), name); err != nil {
		t.Error(err)
	}
}
