package page

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	status  = `document.querySelector('#link').textContent`
	readsOK = `/\bOK\b/.test(document.querySelector('#summary').innerText)`
)

var toAuditTopic = []string{"--audit", "kafka:ackproxy.audit"}

func textOf(t *testing.T, ctx context.Context, selector string) string {
	t.Helper()
	text := eval(t, ctx, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ''`, selector)))
	return strings.Join(strings.Fields(text), " ")
}

// awaitText waits until the visible text of an element matches a regular expression.
func awaitText(t *testing.T, ctx context.Context, selector, pattern string) {
	t.Helper()
	want := regexp.MustCompile(pattern)
	for deadline := time.Now().Add(patience); ; {
		got := textOf(t, ctx, selector)
		if want.MatchString(got) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s says %q, want %s", selector, got, pattern)
		}
		eval(t, ctx, chromedp.Evaluate[bool](`new Promise(done => setTimeout(done, 100, true))`, chromedp.EvalAwaitPromise))
	}
}

func checkLacks(t *testing.T, ctx context.Context, selector, pattern string) {
	t.Helper()
	if got := textOf(t, ctx, selector); regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("%s says %q, want no %s", selector, got, pattern)
	}
}

// photograph saves the viewport in both themes, wide and narrow, if the test was asked for screenshots.
func photograph(t *testing.T, ctx context.Context, name, selector string) {
	if *screenshots == "" {
		return
	}
	for _, scheme := range []string{"dark", "light"} {
		for _, width := range []int64{390, 1440} {
			setScheme(t, ctx, scheme)
			resize(t, ctx, width, 900)
			do(t, ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`document.querySelector(%q).scrollIntoView()`, selector)))
			resize(t, ctx, width, 900)
			file := filepath.Join(*screenshots, fmt.Sprintf("%s-%s-%d.png", name, scheme, width))
			must(t, os.WriteFile(file, eval(t, ctx, chromedp.CaptureScreenshot()), 0o644))
		}
	}
}

// startLive runs "ackproxy live", and returns the address of its page.
func startLive(t *testing.T, args ...string) string {
	program, err := gateway.Program()
	must(t, err)
	return startLiveWith(t, program, args...)
}

func startLiveWith(t *testing.T, program string, args ...string) string {
	port, err := testkit.ReservePorts(1)
	must(t, err)
	admin := fmt.Sprintf("%s:%d", gateway.Host, port)
	p, err := kafka.Start(program, append([]string{"live", "--admin", admin}, args...),
		kafka.ProcessOptions{Output: io.Discard, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() { p.Kill() })

	address := "http://" + admin + "/"
	testkit.Within(t, patience, "live to listen", func() bool { return fetchText(address+"livez") != "" })
	return address
}

func (in *incident) startLive() string {
	return startLive(in.t, "--from", "kafka://"+in.cluster.ListenAddrs()[0]+"/ackproxy.audit")
}

// fetchText returns the body at an address, or "" if the request fails.
func fetchText(address string) string {
	response, err := http.Get(address)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// restartWithoutJournal starts a killed proxy as a new pod would. Otherwise it could log earlier events again.
func (in *incident) restartWithoutJournal() {
	must(in.t, os.RemoveAll(filepath.Join(in.proxy.Dir, "state")))
	must(in.t, in.proxy.Restart(in.t.Context()))
}

func checkIsStale(t *testing.T, ctx context.Context) {
	t.Helper()
	awaitText(t, ctx, "#link", "Connection lost at")
	checkLacks(t, ctx, "main", `\bOK\b|healthy|\bago\b`)
	awaitText(t, ctx, "#stale", `Not current.* since \d\d:\d\d:\d\d`)
	awaitText(t, ctx, "#member-rows", "worker") // the last state stays readable
}

func TestKilledProxy(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncident(t, "billing", "mail")
	in.work("billing", 30, accept)
	ctx := browserForOutages(t, in.address())
	awaitText(t, ctx, "#story .where", "billing-jobs/0/29")
	until[bool](t, ctx, readsOK)
	must(t, in.proxy.Kill())

	t.Run("is not current", func(t *testing.T) {
		checkIsStale(t, ctx)
		photograph(t, ctx, "stale", "header")
	})
	t.Run("the banner stays in sight", func(t *testing.T) {
		for _, width := range []int64{390, 1440} {
			resize(t, ctx, width, 700)
			run(t, ctx, `document.querySelector('#members').scrollIntoView()`)
			until[bool](t, ctx, `scrollY > 0 && `+isInSight("#stale"))
		}
	})
	t.Run("the next run has only its own data", func(t *testing.T) {
		in.restartWithoutJournal()
		awaitText(t, ctx, "#link", "^Live$")
		in.work("mail", 1, accept)
		awaitText(t, ctx, "#groups", "mail")
		checkLacks(t, ctx, "main", `billing-jobs/0/29|Not current|Unknown since`)

		delete(in.workers, "billing")
		in.work("billing", 1, accept)
		awaitText(t, ctx, "#story .where", "billing-jobs/0/30")
		if first := eval(t, ctx, chromedp.Evaluate[string](`document.querySelector('#grid').ariaValueMin`)); first != "30" {
			t.Errorf("the grid begins at offset %s, want 30", first)
		}
	})
}

func TestFrozenProxy(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncident(t, "billing")
	in.work("billing", 30, accept)
	idle := startIncident(t, "billing")
	idleTab := browser(t, idle.address())
	awaitText(t, idleTab, "#link", "^Live$")
	recordChanges(t, idleTab, status)

	ctx := browserForOutages(t, in.address())
	until[bool](t, ctx, readsOK)
	must(t, syscall.Kill(in.proxy.PID(), syscall.SIGSTOP))
	checkIsStale(t, ctx)
	if seen := recordedChanges(t, idleTab); len(seen) != 1 {
		t.Errorf("the page of an idle proxy has said %q, want only Live", seen)
	}

	must(t, syscall.Kill(in.proxy.PID(), syscall.SIGCONT))
	awaitText(t, ctx, "#link", "^Live$")
	until[bool](t, ctx, readsOK)
}

// recordChanges keeps each value that an expression has from now on, however briefly.
func recordChanges(t *testing.T, ctx context.Context, expression string) {
	do(t, ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`{
		window.recorded = new Set([%s]);
		new MutationObserver(() => recorded.add(%[1]s)).observe(document.body, { subtree: true, childList: true, characterData: true });
	}`, expression)))
}

func recordedChanges(t *testing.T, ctx context.Context) []string {
	return eval(t, ctx, chromedp.Evaluate[[]string](`[...recorded]`))
}

func TestOutageOfTheBrokers(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing")
	in.work("billing", 30, accept)
	broker := in.cluster.ListenAddrs()[0]
	address := in.startLive()
	brokersOnly := startLive(t, "--upstream", broker)
	ctx := browser(t, address)
	awaitText(t, ctx, "#summary", "Accounting OK .*Backlog OK")
	testkit.Within(t, patience, "the lag in the metrics", func() bool {
		return strings.Contains(fetchText(brokersOnly+"metrics"), "ackproxy_fleet_share_lag_records{")
	})
	recordChanges(t, ctx, `document.querySelector('#attention').innerText`)

	// The proxy returns later than the brokers, as one does that waits for its next attempt.
	must(t, syscall.Kill(in.proxy.PID(), syscall.SIGSTOP))
	restore := in.network.Silence(t, broker)
	t.Run("the outage comes first", func(t *testing.T) {
		awaitText(t, ctx, "#notes > li", `^Outage: .* since \d\d:\d\d:\d\d`)
		awaitText(t, ctx, "#link", "^No data since")
		checkLacks(t, ctx, "body", `\bOK\b|healthy|No records yet`)
		awaitText(t, ctx, "#lag", "not known")
		photograph(t, ctx, "outage", "header")
	})
	t.Run("a history names the outage", func(t *testing.T) {
		run(t, ctx, `history.pushState(null, '', '?group=billing&record=billing-jobs/0/3'); dispatchEvent(new PopStateEvent('popstate'))`)
		awaitText(t, ctx, "#story", "billing-jobs/0/3 The audit topic cannot be read")
	})
	t.Run("the metrics are not stale", func(t *testing.T) {
		stale := regexp.MustCompile(`(?m)^ackproxy_fleet_(share_lag_records|check\{answer="ok"|proxies\{state="alive").*`)
		for _, page := range []string{address, brokersOnly} {
			testkit.Within(t, patience, "metrics without a lag or an ok", func() bool {
				metrics := fetchText(page + "metrics")
				return strings.Contains(metrics, `check{answer="not_checked",group="billing"`) && !stale.MatchString(metrics)
			})
		}
	})

	restore()
	t.Run("no verdict until it has caught up", func(t *testing.T) {
		awaitText(t, ctx, "#link", "^Catching up$")
		awaitText(t, ctx, "#notes > li", "catching up")
		checkLacks(t, ctx, "#summary", `\bOK\b|Problem`)
		must(t, syscall.Kill(in.proxy.PID(), syscall.SIGCONT))
		awaitText(t, ctx, "#link", "^Live$")
		until[bool](t, ctx, readsOK)
		awaitText(t, ctx, "#story", "billing-jobs/0/3 .*Delivery 1")
		for _, text := range recordedChanges(t, ctx) {
			if regexp.MustCompile(`lost|is missing|stopped logging|prox(y needs|ies need)|members are`).MatchString(text) {
				t.Errorf("the page has said %q, want nobody blamed", text)
			}
		}
	})
}

func TestLiveThatHasNeverHadData(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	broker := testkit.Broker(t).ListenAddrs()[0]
	nobody := testkit.UnusedAddress(t)
	ctx := browser(t, startLive(t, "--upstream", broker))
	awaitText(t, ctx, "#link", "^Live$")

	for cause, args := range map[string][]string{
		"no.such.topic": {"--from", "kafka://" + broker + "/no.such.topic"},
		"refused":       {"--upstream", nobody},
	} {
		do(t, ctx, chromedp.Navigate(startLive(t, args...)))
		awaitText(t, ctx, "#stale", "^No data yet: .*"+cause)
		awaitText(t, ctx, "#link", "^No data yet$")
	}
	photograph(t, ctx, "no-data-yet", "header")
}

// produceOld writes records that have been waiting for an hour.
func (in *incident) produceOld(group string, records int) {
	for range records {
		record := &kgo.Record{Topic: topicOf(group), Timestamp: time.Now().Add(-time.Hour)}
		must(in.t, in.producer.ProduceSync(in.t.Context(), record).FirstErr())
	}
}

// abandon gives a group a start offset and a backlog, but no member and no audit event.
func (in *incident) abandon(group string) {
	in.produceOld(group, 1)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(in.cluster.ListenAddrs()...), kgo.ShareGroup(group),
		kgo.ConsumeTopics(topicOf(group)))
	must(in.t, err)
	consumer.PollFetches(in.t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })
	must(in.t, consumer.FlushAcks(in.t.Context()))
	consumer.Close()
	in.produceOld(group, 40)
}

func TestGroupsWithoutMembers(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "growing", "retired")
	in.work("billing", 5, accept)
	in.abandon("growing")
	in.abandon("retired")
	ctx := browser(t, in.startLive())

	t.Run("only a growing lag needs attention", func(t *testing.T) {
		const states = `[...document.querySelectorAll('#groups li')].map(e => e.item.group + ' ' + e.className)`
		until[bool](t, ctx, states+`.includes('growing steady') && `+states+`.includes('retired steady')`)
		in.produce("growing", 10)
		until[bool](t, ctx, states+`[0] === 'growing ongoing' && `+states+`.includes('retired steady')`)
		checkLacks(t, ctx, "#groups", "usual rate")
	})
	t.Run("the brokers alone", func(t *testing.T) {
		do(t, ctx, chromedp.Navigate(startLive(t, "--upstream", in.cluster.ListenAddrs()[0])+"?group=billing"))
		awaitText(t, ctx, "#groups", `retired lag 40`)
		awaitText(t, ctx, "#groups", `billing lag 0`)
		awaitText(t, ctx, "#not-covered", "With an audit topic")
		if page := textOf(t, ctx, "body"); strings.Count(page, "audit") != 1 {
			t.Errorf("the page says %q, want one mention of the audit", page)
		}
		photograph(t, ctx, "brokers-alone", "header")
	})
}

func TestProxiesOfAFleet(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "mail")
	in.work("billing", 3, accept)
	first := in.proxy
	second, err := gateway.Start(t.Context(), gateway.Options{
		Upstream: first.Upstream, Brokers: 1, Dir: t.TempDir(), Args: toAuditTopic,
		Env: []string{"ACKPROXY_AUDIT_INSTANCE=gateway-01"},
	})
	must(t, err)
	t.Cleanup(func() { second.Kill() })
	in.proxy = second
	in.work("mail", 3, accept)
	ctx := browser(t, in.startLive())
	awaitText(t, ctx, "#groups", "billing.*mail|mail.*billing")
	submit(t, ctx, "mail")
	awaitText(t, ctx, "#group-title", "^mail$")

	t.Run("the table says that it is filtered", func(t *testing.T) {
		awaitText(t, ctx, "#proxies", "gateway-01.*Filtered by the selected group: 1 proxy")
	})
	t.Run("a search leads to the proxy with that name", func(t *testing.T) {
		submit(t, ctx, "gateway-0")
		awaitText(t, ctx, "#group-title", "^billing$")
		awaitText(t, ctx, "#proxies .found th", "^gateway-0$")
		until[bool](t, ctx, isInSight("#proxies .found"))
	})
	t.Run("a kill is past once the proxy runs again", func(t *testing.T) {
		must(t, first.Kill())
		must(t, first.Restart(in.t.Context()))
		submit(t, ctx, "billing")
		awaitText(t, ctx, "#proxies", "running, 1 restart.*without a graceful shutdown")
		checkLacks(t, ctx, "#attention", "proxy needs attention")
	})
}
