package fleet

import (
	"maps"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestUnconfirmedDeadLettersHaveTheirOwnMetrics(t *testing.T) {
	t.Parallel()
	page := new(Page)
	counts := []redrive.OpenCount{
		{Group: "billing", Topic: "orders", Unconfirmed: 7, OldestUnconfirmed: time.Unix(100, 0)},
		{Group: "shipping", Topic: "orders", Open: 2, Oldest: time.Unix(200, 0)},
	}
	page.deadLetters.latest.Store(&timedCount{Result: openletters.Result{Counts: counts}, countedAt: time.Now()})

	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(page.collectOpenDeadLetters))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, family := range families {
		for _, metric := range family.Metric {
			if len(metric.Label) > 0 {
				got[family.GetName()+" "+metric.Label[0].GetValue()] = metric.Gauge.GetValue()
			}
		}
	}

	want := map[string]float64{
		"ackproxy_fleet_open_dead_letters billing":                                0,
		"ackproxy_fleet_open_dead_letters shipping":                               2,
		"ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds shipping":       200,
		"ackproxy_fleet_unconfirmed_dead_letters billing":                         7,
		"ackproxy_fleet_unconfirmed_dead_letters shipping":                        0,
		"ackproxy_fleet_oldest_unconfirmed_dead_letter_timestamp_seconds billing": 100,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the metrics %v, want %v", got, want)
	}
}
