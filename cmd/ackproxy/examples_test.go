package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// answersNo has the examples that may end with status 1 here, each with the reason that it must print. The cluster of
// the test has no records, and its consumer does nothing.
var answersNo = map[string]*regexp.Regexp{
	"plugins serve":       regexp.MustCompile("This binary is a plugin"),
	"ackproxy explain":    regexp.MustCompile(`nothing is known|no match among|the log has no delivery`),
	"--value-only":        regexp.MustCompile(`No matching dead letters`),
	"--value-file":        regexp.MustCompile(`no selected dead letter is open`),
	"--configmap":         regexp.MustCompile(`"kubectl": executable file not found`),
	"ackproxy acls":       regexp.MustCompile(`do not report permissions`), // unlike Kafka, for absent topics
	"ackproxy chaos test": regexp.MustCompile(`consumer`),
}

func examplesOf(c *cobra.Command) (all []string) {
	for line := range strings.Lines(strings.ReplaceAll(c.Example, "\\\n", "")) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			all = append(all, line)
		}
	}
	for _, sub := range c.Commands() {
		all = append(all, examplesOf(sub)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// exampleWorld has the files and servers that the examples name.
type exampleWorld struct {
	dir, broker, admin, pluginSum string
}

func newExampleWorld(t *testing.T) *exampleWorld {
	plugin, sum := clitest.PluginFile(t)
	w := &exampleWorld{
		dir:    filepath.Dir(plugin),
		broker: clitest.Cluster(t, kfake.SeedTopics(4, "orders", "dlq.orders")),
	}

	public, private, _ := ed25519.GenerateKey(nil)
	publicDER, _ := x509.MarshalPKIXPublicKey(public)
	privateDER, _ := x509.MarshalPKCS8PrivateKey(private)
	upstream, mine := "upstream: {bootstrap: "+w.broker+"}\n", "#!/bin/sh\nexec "+plugin+" "+clitest.PluginArg
	w.pluginSum = fmt.Sprintf("%x", sha256.Sum256([]byte(mine)))

	for name, text := range map[string]string{
		"ackproxy.yaml": upstream + "policies:\n  - {name: dlq, builtin: dlq}\n" +
			clitest.PolicyLine("mine", plugin, sum, ""),
		"rules.yaml":           "rules: [{name: a, match: {type: reject}, do: {change: release}}]",
		"in-force.yaml":        "rules: [{name: retry, match: {group: orders, type: reject}, do: {change: release}}]",
		"client.properties":    "bootstrap.servers=" + w.broker,
		"scheduler.properties": "bootstrap.servers=" + w.broker,
		"sidecar.yaml":         upstream + "policies: [{name: dlq, builtin: dlq, config: {retry: {to: source, scheduler: false}}}]",
		"lost.jsonl":           "", // the cluster has no records
		"value.json":           "{}",
		"page-secret.txt":      "0123456789abcdef",
		"reader.yaml":          upstream,
		"mine.yaml":            "rules: [{name: a, match: {group: orders}, do: {error: INVALID_RECORD_STATE}}]",
		"deployment.yaml":      "kind: Pod\nspec: {containers: [{name: a, env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: a:1}]}]}",
		"values.yaml":          "audit: {topic: ackproxy.audit}",
		"response.bin":         "\x00\x00\x00\x13" + strings.Repeat("\x00", 16) + "\x01\x01\x00",
		"audit.pub":            string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: publicDER})),
		"audit.key":            string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: privateDER})),
		"mine":                 mine,
		"my-consumer":          "#!/bin/sh\nexit 3",
		"java":                 "#!/bin/sh\nexit 3",
		"xdg-open":             "#!/bin/sh\n",
		"open":                 "#!/bin/sh\n",
	} {
		testkit.WriteProgram(t, filepath.Join(w.dir, name), []byte(text))
	}

	config := clitest.ConfigFile(t,
		upstream+"drain: {grace_period: 1m}\npolicies: [{name: dlq, builtin: dlq}]\naudit: {digest: {key_file: "+w.dir+
			"/audit.key}}")
	earlier := clitest.Start(t, "-c", config, "--state", w.dir, "--audit", "file:"+w.dir+"/audit.jsonl", "--audit",
		"kafka:ackproxy.audit")
	testkit.Eventually(t, "the proxy's events in the audit topic and its index", func() bool {
		from := "kafka://" + w.broker + "/ackproxy.audit"
		export, _ := clitest.Command(t, "audit", "export", "--from", from).Output()
		return strings.Contains(string(export), `"kind":"start"`) &&
			clitest.Command(t, "status", "--from", from).Run() == nil
	})

	earlier.Signal(os.Interrupt)
	earlier.Wait()
	w.admin = clitest.Start(t, "--upstream", w.broker, "--allow-chaos", "--audit", "none", "--rules",
		w.dir+"/in-force.yaml").Admin
	return w
}

var (
	exampleCall    = regexp.MustCompile(`(?:^|\| |<\()ackproxy ([^|>)#]*)`)
	exampleWord    = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	exampleAddress = regexp.MustCompile(`[\w.-]+:\d{4,5}\b`)
)

// args returns the arguments of an example, with the paths and addresses of the test.
func (w *exampleWorld) args(example string) (args []string) {
	example = strings.NewReplacer("$(sha256sum /opt/mine | cut -c-64)", w.pluginSum, "/opt", w.dir, "/var/log/ackproxy",
		w.dir, "/var/lib/ackproxy", w.dir,
		"/etc/ackproxy/rules.yaml", w.dir+"/in-force.yaml", ".jsonl*", ".jsonl", "--records 20000", "--records 200").
		Replace(exampleAddress.ReplaceAllString(example, w.broker))
	for _, word := range exampleWord.FindAllString(exampleCall.FindStringSubmatch(example)[1], -1) {
		args = append(args, strings.Trim(word, `'"`))
	}
	return args
}

// signalWriter calls written for each write.
type signalWriter struct {
	io.Writer
	written func(text string)
}

func (w *signalWriter) Write(p []byte) (int, error) {
	w.written(string(p))
	return w.Writer.Write(p)
}

// run runs an example. A command that does not end by itself is interrupted once it works.
func (w *exampleWorld) run(t *testing.T, example string) (status int, output string) {
	args, stdin := w.args(example), ""
	working, works := context.WithCancel(t.Context())
	defer works()

	c, _, _ := newRootCmd().Find(args)
	ready := map[string]string{"run": "listening", "live": "127.0.0.1", "demo": " ", "tail": "start"}[args[0]]
	if strings.Contains(example, "dlq ui") {
		ready = "/#secret="
		if strings.Contains(example, "--secret-file") {
			ready = "Serving"
		}
	}
	switch {
	case strings.HasPrefix(example, "tcpdump"):
		stdin = "\xd4\xc3\xb2\xa1\x02\x00\x04\x00" + strings.Repeat("\x00", 8) + "\xff\xff\x00\x00\x01\x00\x00\x00"
	case strings.Contains(example, "| ackproxy"):
		stdin, ready = clitest.TroubleLog(t), ""
	case strings.Contains(example, "chaos serve"):
		ready = `"bootstrap"`
	case strings.Contains(example, "dlq scheduler"):
		ready = "sends the retries"
	case args[0] == "run":
		args = append(args, "--listen", "127.0.0.1:0", "--admin", "none")
	case c.Flags().Lookup("admin") == nil:
	case args[0] == "live", args[0] == "demo":
		args = append(args, "--admin", "127.0.0.1:0")
	case strings.Contains(example, "--from"), strings.Contains(example, ".jsonl"):
	case args[0] == "dlq" && (slices.Contains(args, "-c") || slices.Contains(args, "--bootstrap-server")):
	case args[0] == "tail": // it may print nothing, so its request shows that it works
		admin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			works()
			<-r.Context().Done()
		}))
		defer admin.Close()
		args = append(args, "--admin", admin.URL+"/")
	default:
		args = append(args, "--admin", "http://"+w.admin+"/")
	}

	if c.Flags().Lookup("force") != nil && c.Flags().Lookup("configmap") != nil { // the proxy has no group
		args = append(args, "--force")
	}

	var out strings.Builder
	cmd := clitest.Command(t, args...)
	cmd.Dir, cmd.Env, cmd.Stdin = w.dir, append(cmd.Env, "PATH="+w.dir), strings.NewReader(stdin)
	if args[0] == "init" { // it overwrites nothing
		cmd.Dir = t.TempDir()
		mustSucceed(t, os.Symlink(w.dir+"/client.properties", cmd.Dir+"/client.properties"))
	}

	cmd.Stdout = &signalWriter{&out, func(text string) {
		if ready != "" && strings.Contains(text, ready) && !strings.HasPrefix(text, "ackproxy: ") &&
			!slices.Contains(args, "--once") {
			works()
		}
	}}

	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer context.AfterFunc(working, func() { cmd.Process.Signal(os.Interrupt) })()
	defer time.AfterFunc(2*clitest.Timeout, func() { cmd.Process.Kill() }).Stop()

	cmd.Wait()
	if status = cmd.ProcessState.ExitCode(); working.Err() != nil && status != 2 {
		status = 0
	}
	return status, out.String()
}

// TestHelpExamples runs the examples of all help texts.
func TestHelpExamples(t *testing.T) {
	t.Parallel()
	w := newExampleWorld(t)
	for _, example := range examplesOf(newRootCmd()) {
		t.Run(example, func(t *testing.T) {
			status, out := w.run(t, example)
			if strings.Contains(example, "chaos arm") { // only one scenario can be armed
				w.run(t, "ackproxy chaos off")
			}

			for command, reason := range answersNo {
				if status == 1 && strings.Contains(example, command) && reason.MatchString(out) {
					return
				}
			}

			if status != 0 {
				t.Errorf("got status %d, want 0: %s", status, out)
			}
		})
	}
}
