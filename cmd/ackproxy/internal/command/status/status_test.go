package status

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/plugins"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMain(m *testing.M) { clitest.Main(m, New, run.New, plugins.New) }

func ask(stdin string, args ...string) (out string, status int) {
	var text strings.Builder
	status = clitest.Execute(append([]string{"status"}, args...), strings.NewReader(stdin), &text, &text)
	return text.String(), status
}

// await returns the output once it matches all patterns.
func await(t *testing.T, args []string, patterns ...string) (out string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the last output:\n%s", out)
		}
	}()

	testkit.Eventually(t, fmt.Sprintf("status %q to print %q", args, patterns), func() bool {
		out, _ = ask("", args...)
		return !slices.ContainsFunc(patterns, func(p string) bool {
			return !regexp.MustCompile("(?m)" + p).MatchString(out)
		})
	})
	return out
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

const rules = `rules:
  - {name: vip, match: {type: reject, key: secret-key, header: {tenant: secret-value}}, do: {change: release}}
  - {name: elsewhere, match: {type: reject, proxy: other}, do: {change: release}}
  - {name: over, match: {type: reject}, do: {change: release}, until: 2020-01-01T00:00:00Z}
`

func TestFleet(t *testing.T) {
	t.Parallel()
	broker := clitest.Cluster(t)
	dir := t.TempDir()
	start := func(name string) *clitest.Instance {
		own := filepath.Join(dir, name)
		return clitest.Start(t, "-c", clitest.ConfigFile(t, "audit: {instance: "+name+"}"), "--upstream", broker,
			"--rules", own+".yaml",
			"--state", own, "--audit", "kafka:audit", "--audit", "file:"+own+".jsonl")
	}

	proxies := map[string]*clitest.Instance{}
	for _, name := range []string{"a", "b", "c"} {
		write(t, filepath.Join(dir, name+".yaml"), rules)
		proxies[name] = start(name)
	}

	topic := []string{"--from", "kafka://" + broker + "/audit"}
	page := []string{"--admin", servePage(t, broker)}
	files := []string{dir + "/a.jsonl", dir + "/b.jsonl", dir + "/c.jsonl"}
	await(t, topic, `(^[abc] +\S+ +running .* vip \(checksum [0-9a-f]{8}\) +none +none +none\n){3}`)

	write(t, dir+"/a.yaml", rules+"  - {name: new, match: {type: reject}, do: {change: release}, dry_run: true}")
	write(t, dir+"/b.yaml", rules+"  - {name: new, match: {type: reject}, do: {change: release}, dry_run: true}")
	write(t, dir+"/c.yaml", rules+"  - secret-key")

	for _, source := range [][]string{topic, page, files} {
		out := await(t, source, `\A.*\nc ! .* vip \(checksum \w+, STALE\) ! `,
			`(^[ab]  .* vip, new \(dry run\) \(checksum \w+\)  .*\n){2}`,
			`^Proxy "c" differs from its peers in its rules: .* 2 of 2 peers`)
		asJSON := await(t, append(source, "-o", "json"), `"concerns":\["rules_stale"\],"differs":\[{"in":"rules"`)
		if strings.Contains(out+asJSON, "secret") {
			t.Errorf("status %q shows a key or a header:\n%s%s", source, out, asJSON)
		}
	}

	await(t, []string{"--admin", proxies["c"].Admin}, `^c ! .* running .* vip \(checksum \w+, STALE\) ! `)

	proxies["a"].Signal(os.Interrupt)
	proxies["b"].Signal(os.Kill)
	proxies["b"].Wait()
	start("b")

	for _, source := range [][]string{topic, page, files} {
		await(t, source, `^a  .* stopped .* - +- +- +none$`, `^b ! .*, 1 restart ! .* vip, new`,
			`^Proxy "b" has had 1 run that ended without a graceful shutdown`)
	}
}

func servePage(t *testing.T, broker string) string {
	topic, err := kafkalog.Open("audit", []kgo.Opt{kgo.SeedBrokers(broker)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(topic.Close)
	page := fleet.NewPage(topic, func(string) {})
	go page.Run(t.Context())
	server := httptest.NewServer(page.Handler(false))
	t.Cleanup(server.Close)
	return server.URL
}

// consume starts a member that rejects all records.
func consume(t *testing.T, proxy *clitest.Instance) *kgo.Client {
	ctx, cancel := context.WithCancel(t.Context())
	member, err := kgo.NewClient(kgo.WithContext(ctx), kgo.SeedBrokers(proxy.Address), kgo.ConsumeTopics("orders"),
		kgo.ShareGroup("billing"))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { cancel(); member.Close() })
	go func() {
		for ctx.Err() == nil {
			member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
		}
	}()
	return member
}

func TestLettersAndPauses(t *testing.T) {
	t.Parallel()
	for _, dlq := range []string{"builtin: dlq", "plugin: {stock: dlq}"} {
		t.Run(dlq, func(t *testing.T) {
			t.Parallel()
			cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders")) // the dead-letter topic is missing
			cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
			dir := t.TempDir()
			write(t, dir+"/rules.yaml", "rules: []")
			config := clitest.ConfigFile(t, "policies: [{name: dlq, "+dlq+", config: {create: false}}]")
			proxy := clitest.Start(t, "-c", config, "--upstream", cluster.ListenAddrs()[0], "--rules",
				dir+"/rules.yaml",
				"--state", dir, "--audit", "file:"+dir+"/audit.jsonl")
			log := []string{dir + "/audit.jsonl"}

			if err := consume(t, proxy).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
				t.Fatal(err)
			}

			await(t, log, ` 1 waiting \(oldest: \d+ \w+\) !$`)
			write(t, dir+"/rules.yaml",
				"rules: [{name: hold, match: {type: fetch, group: billing}, do: {pause: true}}]")
			await(t, log, ` billing \(rule hold\) ! `)
			proxy.Signal(os.Interrupt)
			await(t, log, ` stopped .* 1 waiting `, `stopped while dead letters were waiting`)
			proxy.Wait()

			proxy = clitest.Start(t, "--upstream", cluster.ListenAddrs()[0], "--state", dir, "--audit", "file:"+log[0])
			if out := await(t, log, ` 1 spool without a policy !$`); strings.Contains(out,
				"found none after its restart") {
				t.Errorf("want no word of another disk:\n%s", out)
			}

			proxy.Signal(os.Interrupt)
			await(t, log, ` stopped, 1 restart .* 1 spool without a policy !$`)
		})
	}
}

func TestPluginWhoseDecisionsFail(t *testing.T) {
	t.Parallel()
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	path, sum := clitest.PluginFile(t)
	config := clitest.ConfigFile(t,
		"policies:\n"+clitest.PolicyLine("mine", path, sum, ", config: {fail: true, host: 127.0.0.1}"))
	proxy := clitest.Start(t, "-c", config, "--upstream", cluster.ListenAddrs()[0], "--audit", "none")
	proxy.AwaitPlugins()
	member := consume(t, proxy)
	testkit.Eventually(t, "a mark on the plugin", func() bool {
		member.Produce(t.Context(), &kgo.Record{Topic: "orders"}, nil)
		out, _ := ask("", "--admin", proxy.Admin)
		return strings.Contains(out, " mine (failing) ! ")
	})
}

func TestPluginThatIsDown(t *testing.T) {
	t.Parallel()
	path, sum := clitest.PluginFile(t)
	config := clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("mine", path, sum, ""))
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	proxy := clitest.Start(t, "-c", config, "--upstream", clitest.Cluster(t), "--audit", "file:"+log)
	proxy.AwaitPlugins()
	await(t, []string{log}, ` none +none +none +none$`)

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}

	plugin, err := os.FindProcess(proxy.PluginPIDs(1)[0])
	if err != nil {
		t.Fatal(err)
	}

	plugin.Kill()
	testkit.Eventually(t, "the log to name the plugin that is down", func() bool {
		out, _ := ask("", log)
		return strings.Contains(out, " mine ! ")
	})
}

func TestOnlyReadersOfTheLogGetTheStatus(t *testing.T) {
	t.Parallel()
	proxy := clitest.Start(t, "--upstream", clitest.Cluster(t), "--audit", "none")
	for _, c := range []struct {
		method, host string
		want         int
	}{
		{"GET", proxy.Admin, http.StatusOK},
		{"GET", "other.example", http.StatusForbidden},
		{"POST", proxy.Admin, http.StatusMethodNotAllowed},
	} {
		request, _ := http.NewRequest(c.method, "http://"+proxy.Admin+"/status", nil)
		request.Host = c.host
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != c.want {
			t.Errorf("%s for %s: %s, want %d", c.method, c.host, answer.Status, c.want)
		}
	}
}

func TestOlderLogsAndMistakes(t *testing.T) {
	t.Parallel()
	const line = `{"v":1,"type":"audit.control","id":"01","stream":{"id":"old/1","seq":1},"time":{"event":"2026-01-15T09:00:00.000000Z"},` +
		`"proxy":{"instance":"old","version":"0.7.0"},"control":{"kind":"start"}}` + "\n"
	serve := func(path, body string) string {
		mux := http.NewServeMux()
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) })
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		return server.URL
	}

	const unknown = `old +0\.7\.0 +no shutdown logged .*( +unknown){4}\n`
	for _, c := range []struct {
		stdin  string
		args   []string
		want   string
		status int
	}{
		{line, nil, unknown, 0},
		{"", []string{"--admin", serve("/events", line)}, "is not the admin port of a proxy", 1},
		{line, []string{"--since", "2026-01-16"}, "no proxy was found", 1},
		{"", []string{"--admin", serve("/status", `{"status":"up"}`)}, "is not an ackproxy status", 1},
		{"", []string{"--admin", testkit.UnusedAddress(t)}, "no ackproxy responds", 1},
		{"", []string{"--from", "kafka://" + clitest.Cluster(t) + "/absent"}, "absent does not exist", 1},
		{"", []string{"--admin", "127.0.0.1:1", "--since", "1h"}, "--since needs --from or files", 2},
		{"", []string{"--admin", "127.0.0.1:1", "a.jsonl"}, "cannot be used together", 2},
	} {
		if out, status := ask(c.stdin, c.args...); status != c.status || !regexp.MustCompile(c.want).MatchString(out) {
			t.Errorf("%q: status %d, want %d and %q:\n%s", c.args, status, c.status, c.want, out)
		}
	}
}

func TestPortOfASidecar(t *testing.T) {
	for listen, want := range map[string]string{
		"":           "127.0.0.1:9464",
		"none":       "127.0.0.1:9464",
		":9465":      "127.0.0.1:9465",
		"0.0.0.0:80": "127.0.0.1:80",
		"[::1]:80":   "[::1]:80",
	} {
		t.Setenv("ACKPROXY_ADMIN_LISTEN", listen)
		if got, _ := cli.LocalAdminURL(""); got != "http://"+want {
			t.Errorf("%q: got %s, want %s", listen, got, want)
		}
	}
}

func TestProxySaysThatItsLinesWait(t *testing.T) {
	t.Parallel()
	config := clitest.ConfigFile(t,
		"audit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: ["+testkit.UnusedAddress(t)+"]}}]}")
	proxy := clitest.Start(t, "-c", config, "--upstream", clitest.Cluster(t), "--state", t.TempDir())
	testkit.Eventually(t, "a remark on the lines that wait", func() bool {
		out, _ := ask("", "--admin", proxy.Admin)
		return strings.Contains(out, "running !") && strings.Contains(out,
			"audit events on its disk that a sink is not accepting")
	})
}
