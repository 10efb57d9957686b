package main

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/prometheus"
)

func TestOnlyTheFirstAlertOfAFaultCanBeLate(t *testing.T) {
	start := time.Now()
	outage := occurrence{from: start, to: start.Add(6 * time.Minute)}
	outage.alert = "Down"

	for name, c := range map[string]struct {
		minutes     []time.Duration
		wantProblem string
	}{
		"in time":             {[]time.Duration{3}, ""},
		"in time, and again":  {[]time.Duration{3, 7}, ""},
		"late":                {[]time.Duration{7}, "LATE"},
		"again, and too much": {[]time.Duration{3, 5, 7}, "TOO MANY PAGES"},
		"never":               {nil, "MISSING"},
	} {
		t.Run(name, func(t *testing.T) {
			var alerts []prometheus.Alert
			for _, minute := range c.minutes {
				from := start.Add(minute * time.Minute)
				alerts = append(alerts, prometheus.Alert{Name: "Down", Page: true, From: from, To: from.Add(time.Minute)})
			}

			var table strings.Builder
			ok := printAlerts(&table, []occurrence{outage}, alerts)
			if ok != (c.wantProblem == "") || !strings.Contains(table.String(), c.wantProblem) {
				t.Errorf("got ok %t, want the problem %q:\n%s", ok, c.wantProblem, &table)
			}
		})
	}
}
