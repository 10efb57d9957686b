package dlq

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// fakeAdminPort is what any user of the machine can run. It returns its address.
func fakeAdminPort(t *testing.T, format string, args ...any) (address string, queries *atomic.Int32) {
	queries = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		queries.Add(1)
		fmt.Fprintf(w, format, args...)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), queries
}

// runBesideProxy runs a dlq command whose default admin port is admin.
func runBesideProxy(t *testing.T, admin string, env []string, args ...string) string {
	cmd := clitest.Command(t, append([]string{"dlq"}, args...)...)
	cmd.Env = append(append(cmd.Env, env...), "ACKPROXY_ADMIN_LISTEN="+admin)
	out, _ := cmd.CombinedOutput()
	return fmt.Sprintf("%sexit code %d", out, cmd.ProcessState.ExitCode())
}

func wantParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("want %q in:\n%s", part, got)
		}
	}
}

func TestCommandsFindTheProxy(t *testing.T) {
	broker := withLetters(t, 3)
	p := clitest.Start(t, "--upstream", broker)
	for command, want := range map[string]string{
		"inspect":                              "3 failed records",
		"show":                                 "orders/0/2",
		"redrive --topic dlq.orders --dry-run": " 3 ",
		"discard --topic dlq.orders --all --dry-run": " 3 ",
	} {
		wantParts(t, runBesideProxy(t, p.Admin, nil, strings.Fields(command)...),
			want, "Brokers: "+broker+", from the proxy at "+p.Admin, "exit code 0")
	}
	wantOutput(t, "", "inspect --admin "+p.Admin, 0, "ackproxy dlq redrive --admin "+p.Admin+" --topic dlq.orders")
}

func TestTheProxyNamesThePolicysClusterAndTopics(t *testing.T) {
	upstream, main, archive := withLetters(t, 1), withLetters(t, 2), withLetters(t, 3)
	p := clitest.Start(t, "--upstream", upstream, "-c", clitest.ConfigFile(t, fmt.Sprintf(`policies:
  - {name: dead, builtin: dlq, config: {cluster: {bootstrap: [%q]}, clusters: {archive: {bootstrap: [%q]}}}}
  - {name: own, builtin: dlq, config: {allowed_prefix: "failed.", topic: "failed.{topic}"}}
state: {dir: %q}`, main, archive, t.TempDir())))

	inspect := "inspect --admin " + p.Admin
	wantOutput(t, "", inspect, 2, "--policy with one of dead, own")
	wantOutput(t, "", inspect+" --policy none", 2, "no such --policy")
	wantOutput(t, "", inspect+" --policy dead", 0, "2 failed records")
	wantOutput(t, "", inspect+" --cluster archive", 0, "3 failed records")
	wantOutput(t, "", inspect+" --policy own", 0, upstream, `no topic begins with "failed."`)

	// The dead letters are not in the upstream cluster.
	if _, body := p.Get("/dlq-clusters"); strings.Count(body, `"source":{"addresses":["`+upstream) != 3 {
		t.Errorf("got %s, want the upstream as the source of each cluster", body)
	}
}

func TestTheProxyNamesNoCredentials(t *testing.T) {
	password := clitest.ConfigFile(t, "hush")
	p := clitest.Start(t, "--upstream", withLetters(t, 0), "-c", clitest.ConfigFile(t, fmt.Sprintf(`policies:
  - {name: dead, builtin: dlq, config: {cluster: {bootstrap: [%q], sasl: {mechanism: PLAIN, username: ann, password_file: %q}}}}
state: {dir: %q}`, clitest.DisconnectingBroker(t), password, t.TempDir())))

	if _, body := p.Get("/dlq-clusters"); regexp.MustCompile(`hush|ann|c\.yaml`).MatchString(body) {
		t.Errorf("got %s, want no user, no password and no file", body)
	}
	wantOutput(t, "", "inspect --admin "+p.Admin, 2, "need credentials", "--command-config FILE")
}

func TestAnAdminPortGetsNoCredentialsForItsBrokers(t *testing.T) {
	foreign := brokerWithLetters(t, 1)
	address := foreign.ListenAddrs()[0]
	var logins atomic.Int32
	foreign.ControlKey(kmsg.SASLHandshake.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		foreign.KeepControl()
		logins.Add(1)
		return &kmsg.SASLHandshakeResponse{Version: 1, ErrorCode: 33}, nil, true // UNSUPPORTED_SASL_MECHANISM
	})
	admin, queries := fakeAdminPort(t, `[{"prefix":"dlq.","brokers":{"addresses":[%q]}}]`, address)

	properties := clitest.ConfigFile(t, "bootstrap.servers="+address+"\nsecurity.protocol=SASL_PLAINTEXT\n"+
		"sasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=hush\n")
	env := []string{"ACKPROXY_KAFKA_CLIENT_PROPERTIES=" + properties}
	wantParts(t, runBesideProxy(t, admin, env, "inspect"), "1 failed record", "exit code 0")
	wantParts(t, runBesideProxy(t, admin, nil, "inspect", "--admin", admin, "--command-config", properties),
		"credentials go only to brokers that you name", "exit code 2")
	if logins.Load() > 0 {
		t.Errorf("the brokers that the admin port names got %d logins, want none", logins.Load())
	}

	queries.Store(0)
	runBesideProxy(t, admin, env, "inspect", "--bootstrap-server", address)
	if logins.Load() == 0 || queries.Load() > 0 {
		t.Errorf("with named brokers: got %d logins and %d queries of the admin port, want a login and no query",
			logins.Load(), queries.Load())
	}
}

func TestAdminPortsThatNameNoBrokers(t *testing.T) {
	wantOutput(t, "", "inspect --admin "+clitest.DisconnectingBroker(t), 2, "no brokers were given", nameBrokersHint)
	wantOutput(t, "", "inspect --admin proxy.invalid:9464", 2, "only a proxy on this machine")

	for body, want := range map[string]string{
		"<html>": "not from ackproxy",
		"[]":     "not from ackproxy",
		`[{"brokers":{"addresses":["\u001b[2J:x"]}}]`: "no usable brokers",
	} {
		admin, _ := fakeAdminPort(t, "%s", body)
		if r := wantOutput(t, "", "inspect --admin "+admin, 2, want); strings.Contains(r.Err, "\x1b") {
			t.Errorf("got %q, want escaped text", r.Err)
		}
	}
}

func TestNoProxyIsGuessedWithoutAnAdminPort(t *testing.T) {
	wantParts(t, runBesideProxy(t, "none", nil, "inspect"), "ACKPROXY_ADMIN_LISTEN is none", "exit code 2")

	admin, _ := fakeAdminPort(t, `[{"prefix":"dlq.","brokers":{"addresses":[%q]}}]`, withLetters(t, 1))
	wantParts(t, runBesideProxy(t, "none", nil, "inspect", "--admin", admin), "1 failed record", "exit code 0")
}

func TestWarnsOfTheProxysSpool(t *testing.T) {
	broker := withLetters(t, 0)
	for spooled, wantsWarning := range map[int]bool{0: false, 2: true} {
		admin, _ := fakeAdminPort(t, `[{"prefix":"dlq.","spooled":%d,"brokers":{"addresses":[%q]}}]`, spooled, broker)
		r := wantOutput(t, "", "inspect --admin "+admin, 0, "No dead letters")
		if strings.Contains(r.Err, "the proxy's spool has") != wantsWarning {
			t.Errorf("%d in the spool: got %q, want a warning: %v", spooled, r.Err, wantsWarning)
		}
	}

	p := clitest.Start(t, "--upstream", broker, "-c", dlqConfigWithOwnSpool(t))
	testkit.Eventually(t, "the count of the spool", func() bool {
		_, body := p.Get("/dlq-clusters")
		return strings.Contains(body, `"spooled":`)
	})
}

// dlqConfigWithOwnSpool has a copy of withSpool that no other process has locked, and a cluster that is down.
func dlqConfigWithOwnSpool(t *testing.T) string {
	state := t.TempDir()
	if err := os.CopyFS(state, os.DirFS(withSpool(t))); err != nil {
		t.Fatal(err)
	}
	return clitest.ConfigFile(t, fmt.Sprintf(
		"state: {dir: %q}\npolicies: [{name: dead, builtin: dlq, config: {cluster: {bootstrap: [%q]}}}]",
		state, clitest.DisconnectingBroker(t)))
}
