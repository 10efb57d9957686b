package compat

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestMetricNames compares metrics.txt with the reference, which another test keeps equal to the program. The reference
// also has the metrics that a proxy shows only after a failure.
func TestMetricNames(t *testing.T) {
	t.Parallel()
	now := set{}
	for _, row := range regexp.MustCompile("(?m)^\\| `ackproxy_\\w+` \\|[^|]*").FindAllString(read(t, root(t), "docs/reference/metrics.md"), -1) {
		now.addMetric(row)
	}
	eachRelease(t, func(t *testing.T, r release) {
		released := set{}
		for _, line := range lines(read(t, r.sample("metrics.txt"))) {
			released.addMetric(line)
		}
		wantAll(t, "metric", released, now)
	})
}

var word = regexp.MustCompile(`\w+`)

// addMetric takes a text whose words are the name of a metric and its labels.
func (s set) addMetric(text string) {
	words := word.FindAllString(text, -1)
	s[words[0]] = true
	for _, label := range words[1:] {
		s[words[0]+"{"+label+"}"] = true
	}
}

// TestRunningProxy lets a release and the checkout do the same work, and compares what they show.
func TestRunningProxy(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	eachRelease(t, func(t *testing.T, r release) {
		routes := lines(read(t, r.sample("routes.txt")))
		older := r.program(t)
		now := observe(t, current(t), routes)
		for kind, released := range observe(t, older, routes) {
			wantAll(t, kind, released, now[kind])
		}
	})
}

func observe(t *testing.T, program string, routes []string) map[string]set {
	rig := newRig(t)
	rig.createLetterTopic()
	var args []string
	if slices.Contains(routes, "GET ADMIN/chaos") {
		args = []string{"--allow-chaos"}
	}
	g := rig.start(program, args...)
	// A scrape is not atomic. Only one that begins after a wait has all the series that came with the awaited one.
	scrape := func() string {
		metrics, err := g.Metrics(rig.ctx)
		check(t, err)
		return metrics
	}
	var whileHeld string // some series exist only then
	rig.holdAndReject(g, func() {
		check(t, g.Until(rig.ctx, "the held record in the metrics", func(ctx context.Context) bool {
			metrics, _ := g.Metrics(ctx)
			return metrics != "" && !strings.Contains(metrics, "\nackproxy_records_held 0\n")
		}))
		whileHeld = scrape()
	}, "one")
	seen := map[string]set{"route": {}, "metric": {}, "header of dead letters": {}}
	check(t, g.Until(rig.ctx, "the Reject in the metrics and the audit log", func(ctx context.Context) bool {
		audited := strings.Contains(read(t, g.Audit), `"reject"`)
		metrics, _ := g.Metrics(ctx)
		return audited && strings.Contains(metrics, `type="reject"`)
	}))
	values := regexp.MustCompile(`="[^"]*"| \S+$`)
	for _, line := range lines(whileHeld + scrape()) {
		if strings.HasPrefix(line, "ackproxy_") {
			seen["metric"].addMetric(values.ReplaceAllString(line, ""))
		}
	}
	for _, route := range routes {
		method, url, _ := strings.Cut(strings.NewReplacer("ADMIN", g.Admin, "REASONS", rig.reasons).Replace(route), " ")
		request, err := http.NewRequestWithContext(rig.ctx, method, "http://"+url, nil)
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		response.Body.Close()
		if response.StatusCode == http.StatusNotFound || response.StatusCode == http.StatusMethodNotAllowed {
			t.Errorf("%s: %s: %s", program, route, response.Status)
		}
		seen["route"][fmt.Sprint(route, " with status ", response.StatusCode)] = true
	}
	rig.awaitSpool(0)
	for _, h := range rig.wantRecords(letterTopic, "one")[0].Headers {
		seen["header of dead letters"][h.Key] = true
	}
	check(t, g.Stop())
	seen["audit field"] = jsonFields(t, read(t, g.Audit))
	return seen
}
