package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// withAll returns a configuration with everything that has metrics.
func withAll(t *testing.T, upstream string) string {
	t.Helper()
	path, sum := clitest.PluginFile(t)
	dir := clitest.Keys(t, certgen.NewCA("test").Server([]string{"127.0.0.1"}))
	return clitest.ConfigFile(t,
		fmt.Sprintf("listen: {bootstrap: '127.0.0.1:0', tls: {cert: %[1]s/tls.crt, key: %[1]s/tls.key}}\nadmin: {listen: '127.0.0.1:0'}\n"+
			"upstream: {bootstrap: [%[2]q]}\naudit: {sinks: ['kafka:audit']}\nstate: {dir: %[1]s}\npolicies:\n  - {name: rules, builtin: rules, config: {rules: []}}\n  - {name: letters, builtin: dlq, config: {cluster: {bootstrap: [%[2]q]}}}\n",
			dir, upstream)+
			clitest.PolicyLine("mine", path, sum, ""))
}

const metricsIntro = `# Metrics

A proxy serves its metrics at ` + "`/metrics` on `admin.listen`, and only `ackproxy live` serves `ackproxy_fleet_*`" +
	`. [Alerts](../alerts.md) and [dashboards](../../deploy/grafana) are ready to use. ` + "`make docs`" + ` writes this page.

- The metrics for policies, plugins and fault injection exist only if you use these features.
- A group's [retry topic](../retry.md) counts under its source topic, except in the metrics that have a partition.
- The labels ` + "`group` and `topic` are `_unconfirmed`" + ` until the broker has confirmed them. ackproxy keeps the 1,000 most recently used pairs.

## Hold times and locks

A *hold time* is the time from a record's delivery to its acknowledgement. A record that is not acknowledged within a minute after its lock expired has no hold time, and counts as expired.
Transaction markers do not count, as far as the proxy [sees them](audit.md#deliveries-and-locks).

## All metrics

| Metric | Labels | Meaning |
|---|---|---|
`

var described = regexp.MustCompile(`^Desc\{fqName: "(ackproxy_\w+)", help: "(.*?)", (?:unit: "[^"]*", )?constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)

// TestMetricsPage compares docs/reference/metrics.md with the metrics of the program.
func TestMetricsPage(t *testing.T) {
	t.Parallel()
	c, report := config.Load(config.Sources{File: withAll(t, clitest.Cluster(t)), Builtins: app.Builtins()})
	if len(report.Problems) > 0 {
		t.Fatalf("loading the configuration: got problems %v, want none", report.Problems)
	}

	c.Chaos.Allowed = true
	a, err := app.New(t.Context(), c, zerolog.Nop(), app.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	all := make(chan *prometheus.Desc)
	go func() { a.Metrics.Describe(all); fleet.NewPage(nil, nil).Describe(all); close(all) }()
	rows := map[string]string{}
	for d := range all {
		m := described.FindStringSubmatch(d.String())
		if m == nil {
			continue
		}
		var labels []string
		for l := range strings.SplitSeq(m[3]+","+m[4], ",") {
			if name, _, _ := strings.Cut(l, "="); name != "" {
				labels = append(labels, "`"+name+"`")
			}
		}
		help := strings.TrimSuffix(m[2], " Only from ackproxy live.") // the introduction says that
		rows[m[1]] = fmt.Sprintf("| `%s` | %s | %s |\n", m[1], strings.Join(labels, ", "), help)
	}

	compareDocument(t, "../../docs/reference/metrics.md",
		metricsIntro+strings.Join(slices.Collect(func(yield func(string) bool) {
			for _, name := range slices.Sorted(maps.Keys(rows)) {
				if !yield(rows[name]) {
					return
				}
			}
		}), ""))
}

var (
	selector = regexp.MustCompile(`(ackproxy_[a-z_]+)(\{[^}]*\})?`)
	literal  = regexp.MustCompile(`(\w+)="([^"$]*)"`)
)

// TestMetricsOfDashboards checks that each metric in a dashboard or an alert exists once a consumer has accepted a
// record, before any error.
func TestMetricsOfDashboards(t *testing.T) {
	t.Parallel()
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	p := clitest.Start(t, "-c", withAll(t, broker.ListenAddrs()[0]))
	p.AwaitPlugins()

	// the plugin sends clients to another host
	here := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(ctx, network, "127.0.0.1:"+port)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(p.Address), kgo.Dialer(here), kgo.ConsumeTopics("orders"),
		kgo.ShareGroup("billing"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()

	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("1")}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	for accepted := false; !accepted; {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("no record came: %v", fetches.Errors())
		}
		fetches.EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept); accepted = true })
	}

	if err := client.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}

	page := httptest.NewRecorder()
	fleet.NewPage(nil, nil).Handler(false).ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	ofFleet := page.Body.String() + optionalSeries()
	selectors := deployedSelectors(t)
	testkit.EventuallyAll(t, func(try *testkit.Attempt) {
		_, metrics := p.Get("/metrics")
		if !has(metrics, "ackproxy_share_acks_total", []string{`group="billing"`, `verdict="accepted"`}) {
			try.Errorf("the acknowledgement is not counted:\n%s", metrics)
			return
		}

		metrics += ofFleet
		for file, all := range selectors {
			for _, named := range all {
				if !has(metrics, named[1], literal.FindAllString(named[2], -1)) {
					try.Errorf("%s: there is no %s", file, named[0])
				}
			}
		}
	})
}

// deployedSelectors returns the matches of selector in each dashboard and each file of alerts.
func deployedSelectors(t *testing.T) map[string][][]string {
	t.Helper()
	files, _ := filepath.Glob("../../deploy/*/*")
	if len(files) < 5 {
		t.Fatalf("only %q, want 5 files at least", files)
	}

	selectors := map[string][][]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.yaml") {
			selectors[file] = selector.FindAllStringSubmatch(strings.ReplaceAll(string(text), `\"`, `"`), -1)
		}
	}

	return selectors
}

// optionalSeries returns a series for each metric of the fleet whose help says that it can be absent.
func optionalSeries() (text string) {
	all := make(chan *prometheus.Desc, 100)
	fleet.NewPage(nil, nil).Describe(all)
	close(all)

	for d := range all {
		if m := described.FindStringSubmatch(d.String()); m != nil && strings.Contains(m[2], "Absent") {
			text += m[1] + " 0\n"
		}
	}

	for _, cause := range []ledger.Cause{ledger.CauseRejected, ledger.CauseDeliveryLimit, ledger.CauseDeadLetterLost,
		ledger.CauseEndNotLogged} {
		text += fmt.Sprintf("ackproxy_fleet_lost_records{cause=%q} 1\n", cause)
	}

	text += fmt.Sprintf("ackproxy_fleet_ongoing_findings{cause=%q} 1\n", findings.CauseDeadLetterTopic)
	text += "ackproxy_rule_paused_groups 1\n" // only during a pause: TestRulesOnDeliveries in e2e sees it
	return text
}

// has reports whether a metric has a series with these labels.
func has(metrics, name string, labels []string) bool {
	for line := range strings.Lines(metrics) {
		if rest, ok := strings.CutPrefix(line, name); ok && (rest[0] == '{' || rest[0] == ' ') &&
			!slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(rest, l) }) {
			return true
		}
	}
	return false
}
