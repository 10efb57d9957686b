package compat

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// TestMetricNames compares metrics.txt with the reference, which another test keeps equal to the program. The reference
// also has the metrics that a proxy shows only after a failure.
func TestMetricNames(t *testing.T) {
	t.Parallel()
	now := set{}
	for _, row := range regexp.MustCompile("(?m)^\\| `ackproxy_\\w+` \\|[^|]*").FindAllString(read(t, root(t), "docs/reference/metrics.md"), -1) {
		now.addMetric(row)
	}
	wantAll(t, "metric", promisedMetrics(t, upgraded(t)), now)
}

// promisedMetrics returns the metrics and labels of the last release that no upgrade step has removed.
func promisedMetrics(t *testing.T, upgradedDir string) set {
	metrics := set{}
	for _, line := range lines(read(t, upgradedDir, "user/metrics.txt")) {
		metrics.addMetric(line)
	}
	return metrics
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

// TestRunningProxy lets the last release and the checkout do the same work, and compares what they show.
func TestRunningProxy(t *testing.T) {
	t.Parallel()
	upgradedDir := upgraded(t)
	routes, promised := lines(read(t, upgradedDir, "user/routes.txt")), promisedMetrics(t, upgradedDir)
	released := observe(t, lastRelease(t).program(t), routes)
	maps.DeleteFunc(released["metric"], func(name string, _ bool) bool {
		return !promised[histogramSeries.ReplaceAllString(name, "$1")]
	})

	now := observe(t, current(t), routes)
	for kind, names := range released {
		wantAll(t, kind, names, now[kind])
	}
}

var histogramSeries = regexp.MustCompile(`_(?:bucket|sum|count)(\{|$)`)

func observe(t *testing.T, program string, routes []string) map[string]set {
	rig := newRig(t)
	rig.createLetterTopic()
	g := rig.start(program, "--allow-chaos")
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
