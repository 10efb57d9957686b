package main

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/prometheus"
)

// paused returns a row in which the direct members and all others have paused for so many seconds.
func paused(directly, proxied time.Duration) row {
	return row{pauses: map[path]pauses{
		direct:     {directly * time.Second},
		viaSidecar: {proxied * time.Second},
		viaGateway: {proxied * time.Second},
	}}
}

func TestStepIsRepeatedOnlyForTheComparison(t *testing.T) {
	t.Parallel()
	equal := paused(1, 1)
	lucky := paused(2, 30)
	stuck := paused(2, 30)
	stuck.stuck = 1
	crashed := paused(30, 30)
	crashed.crashes = 1
	lost := paused(2, 30)
	lost.proxied.lost = 1

	type rows map[client.Kind]row // the other libraries are equal
	once := []string{"silent:2"}
	twice := []string{"silent:2", "silent:2 (repeat)"}
	for name, c := range map[string]struct {
		measure       measure
		first, second rows
		wantTitles    []string
		wantOK        bool
	}{
		"all is well":             {wantTitles: once, wantOK: true},
		"lucky once":              {first: rows{client.Python: lucky}, wantTitles: twice, wantOK: true},
		"slower twice":            {first: rows{client.Python: lucky}, second: rows{client.Python: lucky}, wantTitles: twice},
		"a crash in the repeat":   {first: rows{client.Python: lucky}, second: rows{client.Java: crashed}, wantTitles: twice},
		"not recovered":           {first: rows{client.Python: stuck}, wantTitles: once},
		"a crash beside luck":     {first: rows{client.Python: lucky, client.Kgo: crashed}, wantTitles: once},
		"a slow restart":          {measure: againstRestartLimit, first: rows{client.Java: paused(0, 6)}, wantTitles: once},
		"a loss shows in the end": {first: rows{client.Python: lost}, wantTitles: twice},
	} {
		t.Run(name, func(t *testing.T) {
			rowOf := func(kind client.Kind, p period, e *evidence) row {
				all := c.first
				if p.attempt == second {
					all = c.second
				}
				w, found := all[kind]
				if !found {
					return equal
				}
				if e == nil {
					w.proxied = tally{}
				}
				return w
			}
			periods, err := runWithRepeat(rowOf, func(a attempt) ([]period, error) {
				return []period{{name: "silent:2", measure: c.measure, attempt: a}}, nil
			})
			if err != nil {
				t.Fatal(err)
			}

			var titles []string
			ok := true
			for _, p := range periods {
				titles = append(titles, p.title())
				for _, kind := range client.Kinds {
					_, rowOK := rowOf(kind, p, &evidence{}).judge(kind, p).verdict(p.attempt)
					ok = ok && rowOK
				}
			}
			if !slices.Equal(titles, c.wantTitles) || ok != c.wantOK {
				t.Errorf("ran %q with ok=%v, want %q with ok=%v", titles, ok, c.wantTitles, c.wantOK)
			}
		})
	}
}

func TestFirstResultIsStillPrinted(t *testing.T) {
	t.Parallel()
	text, _ := paused(5, 30).judge(client.Java, period{}).verdict(firstOfTwo)
	if want := "SIDECAR ABOVE 11.0 S, GATEWAY ABOVE 11.0 S: see the repeat"; text != want {
		t.Errorf("the row says %q, want %q", text, want)
	}
}

func TestAlertBelongsToTheRepeat(t *testing.T) {
	t.Parallel()
	began := time.Now()
	minute := func(n time.Duration) time.Time { return began.Add(n * time.Minute) }
	down := injection{fault: fault{expectation: expectation{alert: "AckproxyDown"}}}
	happened := []occurrence{{down, minute(0), minute(3)}, {down, minute(4), minute(7)}}
	for fired, want := range map[time.Duration]int{2: 0, 5: 1, 20: -1} {
		if got := cause(happened, prometheus.Alert{Name: "AckproxyDown", From: minute(fired)}); got != want {
			t.Errorf("the alert of minute %d belongs to fault %d, want %d", fired, got, want)
		}
	}
}
