package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// An audit policy writes another log with the same events, and has its own metrics.
func TestBuiltinAudit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	main, more := filepath.Join(dir, "main.jsonl"), filepath.Join(dir, "audit.jsonl")
	file := clitest.ConfigFile(t,
		"upstream: {bootstrap: ["+`"`+clitest.Cluster(t)+`"`+"]}\naudit: {sinks: [{type: file, path: "+main+"}]}\n"+
			"policies: [{name: audit, builtin: audit, config: {sinks: [{type: file, path: "+more+"}]}}]\n")

	p := clitest.Start(t, "-c", file, "--state", dir)
	if _, metrics := p.Get("/metrics"); !strings.Contains(metrics, `ackproxy_audit_head_seq{stream="audit"}`) ||
		!strings.Contains(metrics, `ackproxy_audit_head_seq{stream="policies.audit"}`) {
		t.Errorf("metrics: want ackproxy_audit_head_seq for the streams audit and policies.audit, got\n%s", metrics)
	}

	c := p.Dial()
	acknowledge := clitest.Golden(t)["share_ack_req_v1_reject_range"]
	clitest.RoundTrip(t, c, acknowledge.Bytes(t))
	c.Close()
	p.Signal(syscall.SIGTERM)

	if status := p.Wait(); status != 0 {
		t.Errorf("exit status: got %d, want 0", status)
	}

	for _, path := range []string{main, more} {
		text, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(text), `"last":150391,"type":"reject"`) ||
			!strings.Contains(string(text), `"stop"`) {
			t.Errorf("audit log %s: got error %v and\n%s\nwant the Reject and a stop event", path, err, text)
		}
	}
}

// validate and run report mistakes in built-in policies with their positions.
func TestBuiltinProblems(t *testing.T) {
	file := clitest.ConfigFile(t,
		"policies:\n  - name: more\n    builtin: audit\n    config:\n      sinks:\n        - {type: file}\n        - {type: stdout}\n"+
			"  - {name: dead, builtin: dlq, config: {cluster: {bootstrap: []}}}\n")
	want := file +
		":6:11: policies[0].config.sinks[0]: the file sink has no path (write {type: file, path: /var/log/ackproxy/audit.jsonl})\n" +
		file + ":8:51: policies[1].config.cluster.bootstrap: is missing (write [kafka-1:9092, kafka-2:9092])\n"
	if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 2 || r.Out != want {
		t.Errorf("validate: got status %d and\n%s\nwant 2 and\n%s", r.Status, r.Out, want)
	}
	if r := clitest.InProcess(t, "run", "-c", file); r.Status != 2 || r.Err != want {
		t.Errorf("run: got status %d and\n%s\nwant 2 and\n%s", r.Status, r.Err, want)
	}

	file = clitest.ConfigFile(t,
		"policies:\n  - name: dead\n    builtin: dlq\n    config:\n      cluster: {bootstrap: [\"127.0.0.1:http\"], tls: {ca: /nowhere/ca.pem}}\n")
	want = file +
		":5:29: policies[0].config.cluster.bootstrap[0]: \"127.0.0.1:http\": the port \"http\" is out of range (write a port of 1 to 65535)\n"
	if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 2 || r.Out != want {
		t.Errorf("validate with a bad port: got status %d and\n%s\nwant 2 and\n%s", r.Status, r.Out, want)
	}

	file = clitest.ConfigFile(t,
		"policies:\n  - name: dead\n    builtin: dlq\n    config:\n      cluster: {bootstrap: [\"k:1\"], tls: {ca: /nowhere/ca.pem}}\n"+
			"      source: {bootstrap: [\"k:1\"], sasl: {mechanism: PLAIN, username: u, password_file: /nowhere/p}}\n")
	want = file +
		":5:43: policies[0].config.cluster.tls.ca: the file cannot be read: open /nowhere/ca.pem: no such file or directory\n" +
		file + ":6:74: policies[0].config.source.sasl.password_file: the file cannot be read: open /nowhere/p: no such file or directory\n"

	for _, command := range []string{"validate", "run"} {
		if r := clitest.InProcess(t, command, "-c", file); r.Status != 2 || r.Out+r.Err != want {
			t.Errorf("%s: got status %d and\n%s%s\nwant 2 and\n%s", command, r.Status, r.Out, r.Err, want)
		}
	}

	file = clitest.ConfigFile(t, "policies: [{name: more, builtin: audit, config: {sinks: [{type: stdout}]}}]\n")
	want = file + ":1:58: policies[0].config.sinks[0]: two sinks write to stdout (give each sink its own destination)\n"
	if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 2 || r.Out != want {
		t.Errorf("validate with two stdout sinks: got status %d and\n%s\nwant 2 and\n%s", r.Status, r.Out, want)
	}
}

// There is a warning if dead letters would have no payload.
func TestNoPayloads(t *testing.T) {
	const warning = "policies[0].config: protocol.keep_records is 0 and there is no source, so dead letters will have no payload " +
		"(set keep_records or source)\n"
	assumedLimits := func(place string) string {
		return "warning: " + place +
			": policies[0].config.source: is missing, and cluster shares no address with the upstream. " +
			config.AssumedLimits +
			" (write source: {} for the upstream, with sasl if the upstream requires it, or set kafka_client)\n"
	}

	for source, want := range map[string]string{"": warning, ", source: {bootstrap: [\"k:1\"]}": ""} {
		file := clitest.ConfigFile(t,
			"protocol: {keep_records: 0}\npolicies: [{name: dead, builtin: dlq, config: {cluster: {bootstrap: [\"k:1\"]}"+
				source+"}}]\n")
		if want != "" {
			want = assumedLimits(file+":2:47") + "warning: " + file + ":2:47: " + want
		}
		if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 0 || r.Err != want || r.Out != file+": ok\n" {
			t.Errorf("validate: got status %d and\n%s%s\nwant 0, ok and\n%s", r.Status, r.Out, r.Err, want)
		}
	}

	file := clitest.ConfigFile(t, "policies: [{name: dead, builtin: dlq, config: {cluster: {bootstrap: [\"k:1\"]}}}]\n")
	if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 0 || r.Err != assumedLimits(file+":1:47") {
		t.Errorf("validate: got status %d and\n%s%s\nwant 0 and only the warning about assumed limits",
			r.Status, r.Out, r.Err)
	}
}

// The first matching rule decides which addresses a client gets, both built-in and as a plugin. Addresses without a
// rule stay unchanged.
func TestEndpointPolicies(t *testing.T) {
	t.Parallel()
	broker := clitest.Cluster(t)
	path, sum := clitest.PluginFile(t)
	rules := "  - {name: zones, builtin: endpoints, config: {rules: [{match: {client_id: app-*, client: 127.0.0.0/8}, advertise: \"{id}.zone.example.com\", ports: {base: 500}}]}}\n"
	for name, c := range map[string]struct{ policies, clientID, want string }{
		"built-in":  {rules, "app-1", "0.zone.example.com:500"},
		"not meant": {rules, "other", ""},
		"plugin":    {clitest.PolicyLine("mine", path, sum, ""), "app-1", "edge:"},
		"first":     {rules + clitest.PolicyLine("mine", path, sum, ""), "app-1", "0.zone.example.com:500"},
		"second":    {rules + clitest.PolicyLine("mine", path, sum, ""), "other", "edge:"},
	} {
		t.Run(name, func(t *testing.T) {
			p := clitest.Start(t, "-c", clitest.ConfigFile(t, "policies:\n"+c.policies), "--upstream", broker,
				"--state", "st", "--advertise", "127.0.0.9")
			p.AwaitPlugins()
			p.AwaitHTTPStatus("/readyz", 200)

			want := c.want
			if want == "" {
				want = "127.0.0.9:"
			}

			request := kmsg.NewPtrMetadataRequest()
			request.Version = 7
			answer := clitest.RoundTrip(t, p.Dial(),
				kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID)).AppendRequest(nil, request, 1))
			told := kmsg.NewPtrMetadataResponse()
			told.Version = 7

			if err := told.ReadFrom(answer[8:]); err != nil || len(told.Brokers) != 1 {
				t.Fatalf("Metadata response: got error %v and %+v, want one broker", err, told)
			}

			b := told.Brokers[0]
			if got := fmt.Sprintf("%s:%d", b.Host, b.Port); b.NodeID != 0 || !strings.HasPrefix(got, want) {
				t.Errorf("told %s, want %s", got, want)
			}
		})
	}
}

// yamlOf returns the first YAML block of a document, or the first one after a heading.
func yamlOf(t *testing.T, document, heading string) string {
	t.Helper()
	text, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}

	_, after, found := strings.Cut("\n"+string(text), "\n"+heading)
	_, after, shown := strings.Cut(after, "```yaml\n")
	block, _, ended := strings.Cut(after, "```\n")
	if !found || !shown || !ended {
		t.Fatalf("%s has no YAML behind %q", document, heading)
	}
	return block
}

// What documents and config.example.yaml show is a configuration.
func TestDocumentedPolicies(t *testing.T) {
	example, err := os.ReadFile("../../config.example.yaml")
	if err != nil {
		t.Fatal(err)
	}

	_, commented, _ := strings.Cut(string(example), "# - name: more")
	commented, _, _ = strings.Cut("# - name: more"+commented, "\n\n")
	commented = "policies:\n" + strings.ReplaceAll(strings.TrimPrefix(commented, "# "), "\n# ", "\n")
	letters, reference := yamlOf(t, "../../docs/dead-letters.md", ""), "../../docs/reference/dead-letters.md"
	for _, c := range []struct {
		text string
		want int
	}{
		{yamlOf(t, "../../docs/reference/endpoints.md", ""), 1}, {commented, 3}, {letters, 1},
		{letters + yamlOf(t, "../../docs/dead-letters.md", "## Choose the topic"), 1},
		{letters + "    config:\n" + yamlOf(t, reference, "## Where dead letters go") +
			yamlOf(t, reference, "## Stop a group"), 1},
	} {
		file := clitest.ConfigFile(t, c.text)
		if r := clitest.InProcess(t, "plugins", "list", "-c", file, "-o", "json"); r.Status != 0 ||
			strings.Count(r.Out, "\n") != c.want {
			t.Errorf("plugins list: got status %d and\n%s%s\nwant 0 and %d policies for\n%s",
				r.Status, r.Out, r.Err, c.want, c.text)
		}
	}
}

// TestDeadLettersPage follows docs/dead-letters.md: a consumer rejects a record, inspect shows it, and redrive would
// return it.
func TestDeadLettersPage(t *testing.T) {
	k := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	k.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	state := t.TempDir()

	file := clitest.ConfigFile(t, strings.ReplaceAll(yamlOf(t, "../../docs/dead-letters.md", "## Set it up"),
		"localhost:9092", k.ListenAddrs()[0])+
		fmt.Sprintf("state: {dir: %q}\n", state))
	if r := clitest.InProcess(t, "validate", "-c", file, "--online"); r.Status != 0 {
		t.Fatalf("validate --online: got status %d, want 0\n%s%s", r.Status, r.Out, r.Err)
	}

	p := clitest.Start(t, "-c", file)
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()

	member, err := kgo.NewClient(kgo.SeedBrokers(p.Address), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
		kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()

	if err := member.ProduceSync(ctx, kgo.StringRecord("unreadable")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	for rejected := false; !rejected; {
		fetches := member.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatal("timed out waiting for a record to reject")
		}
		fetches.EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject); rejected = true })
	}

	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}

	r := clitest.InProcess(t, "dlq", "inspect", "-c", file, "-o", "json")
	var row redrive.Row
	if err := json.Unmarshal([]byte(r.Out), &row); err != nil || row.DLQ != "dlq.orders" ||
		row.Where != redrive.InTopic || row.Topic != "orders" ||
		row.Group != "billing" || row.Reason != "client_reject" || row.Payload != "full" || row.Letters != 1 ||
		row.Bytes != int64(len("unreadable")) {
		t.Errorf("dlq inspect: got error %v and\n%s%s\nwant one full dead letter in dlq.orders, rejected by billing",
			err, r.Out, r.Err)
	}

	r = clitest.InProcess(t, "dlq", "redrive", "-c", file, "--topic", "dlq.orders", "--dry-run")
	if r.Status != 0 || r.Out != "Would replay 1 dead letter from dlq.orders to orders.\n" {
		t.Errorf("dlq redrive --dry-run: got status %d and\n%s%s\nwant 0 and one record to replay to orders",
			r.Status, r.Out, r.Err)
	}
}

// validate and run refuse programs that are not plugins or use another protocol, with their position in the file.
func TestNoPlugin(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	for what, c := range map[string]struct{ script, says string }{
		"no plugin": {"#!/bin/sh\necho hello\n", "plugin mine: "},
		"newer": {"#!/bin/sh\necho '1|9|unix|/tmp/none|grpc|'\nsleep 10\n",
			"is too old: it uses protocol 1, and the plugin needs 9"},
	} {
		program := filepath.Join(dir, strings.ReplaceAll(what, " ", "-"))
		if err := os.WriteFile(program, []byte(c.script), 0o700); err != nil {
			t.Fatal(err)
		}

		file := clitest.ConfigFile(t,
			fmt.Sprintf("listen: {bootstrap: \"127.0.0.1:0\"}\nadmin: {listen: none}\npolicies:\n  - name: mine\n    plugin: {path: %s, sha256: %x}\n",
				program, sha256.Sum256([]byte(c.script))))
		if r := clitest.InProcess(t, "validate", "-c", file); r.Status != 2 ||
			!strings.Contains(r.Out, file+":5:13: policies[0].plugin: ") || !strings.Contains(r.Out, c.says) {
			t.Errorf("validate, %s: got status %d and\n%s%s\nwant 2 and %q at 5:13",
				what, r.Status, r.Out, r.Err, c.says)
		}
		if r := clitest.InProcess(t, "run", "-c", file); r.Status != 1 ||
			!strings.Contains(r.Err, file+":4:5: policies[0]: ") || !strings.Contains(r.Err, c.says) {
			t.Errorf("run, %s: got status %d and\n%s%s\nwant 1 and %q at 4:5", what, r.Status, r.Out, r.Err, c.says)
		}
	}
}
