//go:build unix && !nochaos

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// serve starts "chaos serve", and returns it with its standard input.
func serve(t *testing.T, args ...string) (*clitest.Instance, io.Closer) {
	t.Helper()
	return serveWith(t, os.Stderr, args...)
}

func serveWith(t *testing.T, stderr *os.File, args ...string) (*clitest.Instance, io.Closer) {
	t.Helper()
	cmd := clitest.Command(t, append([]string{"chaos", "serve", "--until-stdin-closes"}, args...)...)
	cmd.Stderr = stderr

	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	var ready struct{ Bootstrap, Admin string }
	if err := json.NewDecoder(out).Decode(&ready); err != nil {
		t.Fatal(err)
	}
	return &clitest.Instance{T: t, Cmd: cmd, Address: ready.Bootstrap, Admin: ready.Admin}, in
}

// expect sends a POST, or a GET if there is no body, and checks the answer.
func expect(p *clitest.Instance, path, body string, status int, says string) {
	p.T.Helper()
	r, _ := http.NewRequest(http.MethodGet, "http://"+p.Admin+path, strings.NewReader(body))
	if body != "" {
		r.Method = http.MethodPost
	}
	expectAnswer(p.T, r, status, says)
}

func expectAnswer(t *testing.T, r *http.Request, status int, says string) {
	t.Helper()
	r.Header.Set("Content-Type", "application/json")
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != status || !strings.Contains(string(text), says) {
		t.Fatalf("%s: %d %s; want %d %s", r.URL, answer.StatusCode, text, status, says)
	}
}

func awaitText(p *clitest.Instance, path, pattern string) {
	p.T.Helper()
	var text string
	defer func() {
		if p.T.Failed() {
			p.T.Log("the last answer: ", text)
		}
	}()
	testkit.Within(p.T, clitest.Timeout, pattern+" in "+path, func() bool {
		_, text = p.Get(path)
		return regexp.MustCompile(pattern).MatchString(text)
	})
}

func connect(p *clitest.Instance, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(
		append(options, kgo.SeedBrokers(p.Address), kgo.WithContext(p.T.Context()), kgo.ProducerLinger(0))...)
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(client.Close)
	return client
}

func produce(t *testing.T, client *kgo.Client) {
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// consume accepts all records until the test ends.
func consume(p *clitest.Instance) {
	client := connect(p, kgo.ShareGroup("orders"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.RequestTimeoutOverhead(10*time.Minute))
	go func() {
		for p.T.Context().Err() == nil {
			client.PollFetches(p.T.Context())
		}
	}()
}

func TestServeEnds(t *testing.T) {
	t.Parallel()
	first, input := serve(t)
	second, _ := serve(t, "--upstream", first.Address) // which has the topic already
	produce(t, connect(second))
	second.Signal(syscall.SIGTERM)
	input.Close()

	for _, p := range []*clitest.Instance{first, second} {
		err := p.Cmd.Wait()
		if files, _ := os.ReadDir(p.Cmd.Dir); err != nil || len(files) > 0 ||
			!strings.HasPrefix(p.Admin, "127.0.0.1:") || !strings.HasPrefix(p.Address, "127.0.0.1:") {
			t.Errorf("got error %v, files %v, addresses %s and %s; want no error, no files, and 127.0.0.1",
				err, files, p.Admin, p.Address)
		}
	}
}

func TestServeCanBePaused(t *testing.T) {
	t.Parallel()
	rules := clitest.ConfigFile(t, "rules: [{name: stop, match: {group: orders, type: fetch}, do: {pause: true}}]")
	p, _ := serve(t, "--rules", rules)
	produce(t, connect(p))
	consume(p)
	const record = "/explain?group=orders&topic=orders&partition=0&offset=0"
	awaitText(p, "/metrics", `\nackproxy_rule_fetches_total\S* ([3-9]|\d\d)`)

	if _, story := p.Get(record); strings.Contains(story, `"state":"accepted"`) {
		t.Errorf("the record was accepted during the pause, want it to wait: %s", story)
	}
	if err := os.WriteFile(rules, []byte("rules: []"), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitText(p, record, `"state":"accepted"`)
}

func TestServeWarnsOfABadEdit(t *testing.T) {
	t.Parallel()
	rules := clitest.ConfigFile(t, "rules: []")
	said := clitest.ConfigFile(t, "")

	stderr, err := os.OpenFile(said, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()

	serveWith(t, stderr, "--rules", rules)
	if err := os.WriteFile(rules, []byte("rules: [{name: stop, mtach: {}}]"), 0o600); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a warning that names the mistake", func() bool {
		text, _ := os.ReadFile(said)
		return strings.Contains(string(text), "warning: the file of rules cannot be used") &&
			strings.Contains(string(text), "mtach")
	})
}

func TestServeMistakes(t *testing.T) {
	for args, says := range map[string]string{
		"--topic a/b":                      "--topic",
		"--group=":                         "--group",
		"--lock 0s":                        "--lock",
		"--lock 9s --upstream 127.0.0.1:1": "embedded",
		"--listen 19092":                   "--listen",
		"--advertise 0.0.0.0":              "--advertise",
		"--advertise host:9092":            "without port",
		"--broker-ports x":                 "--broker-ports",
	} {
		if r := clitest.InProcess(t, strings.Fields("chaos serve "+args)...); r.Status != 2 ||
			!strings.Contains(r.Err, says) {
			t.Errorf("%s: got %+v, want status 2 and %q", args, r, says)
		}
	}

	p, _ := serve(t)
	for body, says := range map[string]string{
		`{"error": "6", "group": "a"}`:              `unknown field "group"`,
		`{"error": "6", "times": 0}`:                "times: write 1",
		`{"error": "6", "phase": "late"}`:           "phase: write request",
		`{"scenario": "lost-replie"}`:               "nearest is lost-replies",
		`{"error": "6", "groups": [""]}`:            "a name is empty",
		`{"error": "NONE"}`:                         "cannot fake success",
		`{"error": "6", "scenario": "lock-expiry"}`: "not both",
		`{"scenario": "consumer-crash"}`:            "signals no process",
	} {
		expect(p, "/chaos", body, 400, says)
	}

	expect(p, "/chaos/struck?wait=soon", "", 400, "wait: write")
	expect(p, "/chaos/struck?wait=1h", "", 409, "nothing is armed")
	expect(p, "/chaos/struck?scenario=latest", "", 409, "nothing is armed")
	expect(p, "/chaos", `{"error": "6"}`, 200, "")
	expect(p, "/chaos/off", "{}", 200, "")
	expect(p, "/chaos/struck?scenario=latest&wait=1h", "", 409, "no such request has come")
	expect(p, "/chaos", `{"error": "6", "dry_run": true}`, 200, "")
	expect(p, "/chaos/struck?wait=1h", "", 409, "dry run")
}

// TestErrorHitsAcknowledgement lets empty fetches come first, for each error of a whole request.
func TestErrorHitsAcknowledgement(t *testing.T) {
	t.Parallel()
	for _, code := range chaos.Codes() {
		if code.API != chaos.ShareAcknowledge || !code.Whole {
			continue
		}

		t.Run(code.Name, func(t *testing.T) {
			t.Parallel()
			p, _ := serve(t, "--lock", "5m")
			expect(p, "/chaos", `{"error": "`+code.Name+`", "times": 1}`, 200, "")
			expect(p, "/chaos/struck?wait=1ms", "", 409, "no such request has come")
			consume(p)
			awaitText(p, "/chaos/struck", "no fault was injected\n.*but no acknowledgement")
			produce(t, connect(p))
			expect(p, "/chaos/struck?wait=1m", "", 200, `"struck":1`)
			awaitText(p, "/events", `"name":"chaos","action":"withhold".*"rules":\["error"\]`)
			expect(p, "/chaos/off", "{}", 200, "")
			expect(p, "/chaos/struck", "", 409, "nothing is armed")
			expect(p, "/chaos/struck?scenario=latest", "", 200, `"struck":1`)
		})
	}
}

// TestDisarmingEndsFaults has faults that last longer than its patience.
func TestDisarmingEndsFaults(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"do: {delay: 1m}", "phase: response, do: {delay: 1m}", "do: {hold: 1m}",
		"phase: response, do: {no_answer: 5m}"} {
		for _, way := range []string{"off", "signal", "file"} {
			t.Run(fault+" "+way, func(t *testing.T) {
				t.Parallel()
				broker, _ := serve(t, "--lock", "4m")
				p := clitest.Start(t, "--upstream", broker.Address, "--allow-chaos", "--audit", "file:audit.jsonl",
					"--state", ".", "--broker-ports", "0")
				expect(p, "/chaos",
					`{"seconds": 600, "scenario": "rules: [{name: stuck, match: {topic: orders}, `+fault+
						`}]"}`, 200, "")
				producer := connect(broker)
				produce(t, producer)
				consume(p)
				expect(p, "/chaos/struck?wait=1m", "", 200, "")

				switch way {
				case "off":
					expect(p, "/chaos/off", "{}", 200, "")
				case "signal":
					p.Signal(syscall.SIGUSR1)
				case "file":
					if err := os.WriteFile(filepath.Join(p.Cmd.Dir, app.KillFile), nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}

				produce(t, producer)
				for _, offset := range []string{"0", "1"} {
					awaitText(p, "/explain?events=none&group=orders&topic=orders&partition=0&offset="+offset,
						`"state":"accepted"`)
				}

				// less than a minute
				awaitText(p, "/events",
					`"forward_ms":[0-5]?\d{1,4}\b.*"name":"chaos","action":"pass","reason":"[^"]*","rules":\["stuck"\]`)
				awaitText(p, "/events", `chaos_off`)
			})
		}
	}
}

func TestOffEndsDelayOfProduce(t *testing.T) {
	t.Parallel()
	p, _ := serve(t)
	expect(p, "/chaos", `{"scenario": "rules: [{name: slow, match: {api: Produce}, do: {delay: 1m}}]"}`, 200, "")
	connect(p, kgo.RequestTimeoutOverhead(10*time.Minute)).Produce(t.Context(), &kgo.Record{Topic: "orders"}, nil)
	expect(p, "/chaos/struck?wait=1m", "", 200, "")
	p.Signal(syscall.SIGUSR1)
	awaitText(p, "/events", `"state":"accepted".*"rules":\["slow"\]`)
}

// TestStopEndsFaults holds an acknowledgement for longer than a drain may take.
func TestStopEndsFaults(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	broker, _ := serve(t, "--lock", "4m")
	p := clitest.Start(t, "--upstream", broker.Address, "--allow-chaos", "--audit", "file:"+log)
	expect(p, "/chaos", `{"seconds": 600, "scenario": "rules: [{name: slow, match: {topic: orders}, do: {hold: 1m}}]"}`,
		200, "")
	produce(t, connect(broker))
	consume(p)
	expect(p, "/chaos/struck?wait=1m", "", 200, "")
	p.Signal(syscall.SIGTERM)

	status := p.Wait()
	text, _ := os.ReadFile(log)
	if status != 0 || !regexp.MustCompile(`"state":"accepted".*"rules":\["slow"\]`).Match(text) ||
		!strings.Contains(string(text), "chaos_off") {
		t.Errorf("got status %d, want 0, and a log with the delayed acknowledgement and chaos_off:\n%s", status, text)
	}
}

func TestOnlyServeHasNoLimits(t *testing.T) {
	t.Parallel()
	served, _ := serve(t)
	running := clitest.Start(t, "--upstream", clitest.Cluster(t, kfake.SeedTopics(1, "orders")), "--allow-chaos",
		"--audit", "none")
	expect(running, "/chaos", `{"error": "6", "seconds": 9}`, 400, "needs a target")
	expect(running, "/chaos", `{"error": "6", "groups": ["a"]}`, 400, "seconds: write")

	file := clitest.ConfigFile(t, "rules: [{name: a, match: {api: Produce, topic: orders}, do: {delay: 1ms}}]")
	for p, want := range map[*clitest.Instance]string{served: `"struck":105,`, running: `"struck":10,`} {
		if out, err := clitest.Command(t, "chaos", "arm", file, "--for", "1h", "--admin", p.Admin).
			CombinedOutput(); err != nil {
			t.Fatalf("chaos arm failed: %v: %s", err, out)
		}
		producer := connect(p)
		for range 105 {
			produce(t, producer)
		}
		expect(p, "/chaos", "", 200, want)
	}
}

func TestAdviceForOtherHosts(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--allow-chaos", "-c",
		clitest.ConfigFile(t, "admin: {readable_from: anywhere}"))
	for _, route := range []string{"GET /chaos", "GET /chaos/struck", "POST /chaos", "POST /chaos/off", "GET /sinks"} {
		method, path, _ := strings.Cut(route, " ")
		r, _ := http.NewRequest(method, "http://"+p.Admin+path, nil)
		r.Host = "proxy.example.com"
		expectAnswer(t, r, 403, "no setting changes that")
	}
}

func TestServeKeepsTheSettingOfAGroup(t *testing.T) {
	var joined atomic.Bool
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()

	cluster.SetGroupConfigs("team", map[string]string{"share.auto.offset.reset": "latest"})
	connect(&clitest.Instance{T: t, Address: cluster.ListenAddrs()[0]}, kgo.ConsumerGroup("busy"),
		kgo.ConsumeTopics("orders"),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined.Store(true) }))
	testkit.Eventually(t, "the member", joined.Load)

	for _, group := range []string{"team", "busy"} {
		cmd := clitest.Command(t, "chaos", "serve", "--group", group, "--upstream", cluster.ListenAddrs()[0])
		timer := time.AfterFunc(clitest.Timeout, func() { cmd.Process.Kill() })
		out, err := cmd.CombinedOutput()
		timer.Stop()
		if err == nil || !strings.Contains(string(out), "reset=latest") {
			t.Errorf("group %s: got error %v, want a refusal with reset=latest: %s", group, err, out)
		}
	}
}

func TestServeReplacesOnlyAFaultThatIsUsedUp(t *testing.T) {
	t.Parallel()
	p, _ := serve(t)
	const once = `{"error": "INVALID_RECORD_STATE", "times": 1}`
	expect(p, "/chaos", once, 200, "")
	expect(p, "/chaos", once, 409, "armed already")
	produce(t, connect(p))
	consume(p)
	expect(p, "/chaos/struck?wait=1m", "", 200, "")
	expect(p, "/chaos", once, 200, `"struck":0`)
}

func TestStruckNeedsEveryRuleInFull(t *testing.T) {
	t.Parallel()
	p, _ := serve(t, "--lock", "100s")
	rules := "{name: short, do: {delay: 1ms}}, {name: long, match: {type: accept}, do: {delay: 1m}}, {name: idle, match: {type: reject}, do: {delay: 1ms}}"
	expect(p, "/chaos", `{"times": 1, "scenario": "rules: [`+rules+`]"}`, 200,
		"short may use its one fault on an empty fetch")
	produce(t, connect(p))
	consume(p)
	awaitText(p, "/chaos/struck", "in full\nrule long .*cut to half.*\nrule idle")
	expect(p, "/chaos/struck?rule=short", "", 200, `"shortened":1`)
	expect(p, "/chaos/struck?rule=long", "", 409, "cut to half")
	expect(p, "/chaos/struck?rule=other", "", 409, "no such rule")
	expect(p, "/chaos/struck?times=5", "", 400, "the parameters are")
}

func TestServeReplacesNoFaultThatIsUnderWay(t *testing.T) {
	t.Parallel()
	p, _ := serve(t, "--lock", "100s")
	const hold = `{"times": 1, "scenario": "rules: [{name: late, match: {type: accept}, do: {hold: 2s}}]"}`
	expect(p, "/chaos", hold, 200, "")
	produce(t, connect(p))
	consume(p)
	expect(p, "/chaos/struck?wait=1m", "", 200, `"delaying":true`)
	expect(p, "/chaos", hold, 409, "armed already")
}

func TestServeChangesNoGroupThatItCannotSee(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()

	cluster.ControlKey(int16(kmsg.ListGroups), func(q kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return &kmsg.ListGroupsResponse{Version: q.GetVersion(), ErrorCode: kerr.UnknownServerError.Code}, nil, true
	})

	serve(t, "--group", "new", "--upstream", cluster.ListenAddrs()[0]) // its coordinator knows that it does not exist

	cluster.ControlKey(int16(kmsg.ShareGroupDescribe), func(q kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		groups := []kmsg.ShareGroupDescribeResponseGroup{{GroupID: "team", ErrorCode: kerr.UnknownServerError.Code}}
		return &kmsg.ShareGroupDescribeResponse{Version: q.GetVersion(), Groups: groups}, nil, true
	})

	cmd := clitest.Command(t, "chaos", "serve", "--group", "team", "--upstream", cluster.ListenAddrs()[0])
	defer time.AfterFunc(clitest.Timeout, func() { cmd.Process.Kill() }).Stop()

	if out, err := cmd.CombinedOutput(); err == nil ||
		!strings.Contains(string(out), "whether the group team is in use") {
		t.Errorf("got error %v, want a refusal because the group may be in use: %s", err, out)
	}
}
