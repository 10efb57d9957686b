package dlq

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// withLetters starts a broker with n dead letters from the topic orders, and returns its address.
func withLetters(t *testing.T, n int) string {
	t.Helper()
	return brokerWithLetters(t, n).ListenAddrs()[0]
}

func brokerWithLetters(t *testing.T, n int) *kfake.Cluster {
	t.Helper()
	k := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	cl, err := kgo.NewClient(kgo.SeedBrokers(k.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	for i := range n {
		l := letter.Letter{
			Group:   "billing",
			Topic:   "orders",
			TopicID: codec.UUID{1},
			Offset:  int64(i),
			Reason:  letter.ClientReject,
			Payload: letter.Full,
			Time:    time.Now().Add(-3 * time.Hour),
			Source:  &policy.Record{Value: []byte("secret")},
		}

		r := &kgo.Record{Topic: "dlq.orders", Value: l.Source.Value}
		for _, h := range l.Headers(letter.KIP1191) {
			r.Headers = append(r.Headers, kgo.RecordHeader(h))
		}

		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	return k
}

func TestDLQInspect(t *testing.T) {
	at := withLetters(t, 3)
	r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at)
	for _, want := range []string{"DEAD-LETTER TOPIC", "dlq.orders", "billing", "client_reject", "3h00m"} {
		if r.Status != 0 || !strings.Contains(r.Out, want) || r.Err != "" {
			t.Errorf("no %q in status %d: %s%s", want, r.Status, r.Out, r.Err)
		}
	}

	r = clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "-o", "json")
	var row redrive.Row
	if err := json.Unmarshal([]byte(r.Out), &row); err != nil || row.Letters != 3 || row.Topic != "orders" ||
		row.DLQ != "dlq.orders" || row.Group != "billing" {
		t.Errorf("row: got %s (error %v), want 3 dead letters of billing in dlq.orders", r.Out, err)
	}

	r = clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "-o", "json", "--letters", "--filter", "offset=1")
	var one redrive.Letter
	if err := json.Unmarshal([]byte(r.Out), &one); err != nil || one.SourceOffset != 1 || one.Offset != 1 ||
		one.ID == "" || one.KeyBytes != -1 || one.ValueBytes != 6 {
		t.Errorf("got %s (error %v), want the dead letter of offset 1, with no key and a value of 6 bytes", r.Out, err)
	}
	if strings.Contains(r.Out, "secret") {
		t.Error("a value was shown")
	}
	if r = clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "--filter", "older=5h"); r.Status != 0 ||
		r.Out != "No matching dead letters in topic \"dlq.orders\" (all that this user may see).\n" {
		t.Errorf("got status %d, want 0 and no dead letters: %s%s", r.Status, r.Out, r.Err)
	}

	if r = clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "--topic", "dlq.nothing"); r.Status != 1 ||
		!strings.Contains(r.Err, "dlq.nothing") {
		t.Errorf("got status %d, want 1 and the missing topic's name: %s%s", r.Status, r.Out, r.Err)
	}
}

// Before the first dead letter, there is no dead-letter topic. That is not an error.
func TestDLQInspectNothing(t *testing.T) {
	at := clitest.Cluster(t, kfake.SeedTopics(1, "orders"))
	want := "No dead letters: no topic begins with \"dlq.\", or the user cannot see it.\n"
	if r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at); r.Status != 0 || r.Out != want || r.Err != "" {
		t.Errorf("inspect: got %+v, want %q", r, want)
	}
	if r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "-o", "json"); r.Status != 0 ||
		r.Out+r.Err != "" {
		t.Errorf("got status %d, want 0 and no output: %s%s", r.Status, r.Out, r.Err)
	}

	file := dlqConfig(t, at, withSpool(t))
	if r := clitest.InProcess(t, "dlq", "inspect", "-c", file); r.Status != 0 ||
		!strings.Contains(r.Out, "spool (refused)") || strings.Contains(r.Out, "no topic") {
		t.Errorf("got status %d, want 0 and the spool's rows: %s%s", r.Status, r.Out, r.Err)
	}
}

// With an empty allowed_prefix, inspect does not read all topics of the cluster.
func TestDLQInspectNoPrefix(t *testing.T) {
	file := clitest.ConfigFile(t,
		fmt.Sprintf("policies:\n  - {name: dead, builtin: dlq, config: {cluster: {bootstrap: [%q]}, allowed_prefix: \"\", topic: \"{topic}.dlq\"}}\n"+
			"state: {dir: %q}\n", withLetters(t, 1), t.TempDir()))
	if r := clitest.InProcess(t, "dlq", "inspect", "-c", file); r.Status != 0 ||
		!strings.Contains(r.Out, "no topic is named {topic}.dlq") {
		t.Errorf("got status %d, want 0 and the template that no topic matches: %s%s", r.Status, r.Out, r.Err)
	}
	if r := clitest.InProcess(t, "dlq", "inspect", "-c", file, "--topic", "dlq.orders"); r.Status != 0 || r.Err != "" ||
		!strings.Contains(r.Out, "billing") {
		t.Errorf("got status %d, want 0 and a row for billing: %s%s", r.Status, r.Out, r.Err)
	}
}

// The command works on a machine without the plugins and without the credentials of other clusters.
func TestDLQElsewhere(t *testing.T) {
	const policies = `policies:
  - {name: mine, plugin: {path: /nowhere/plugin, sha256: 0000000000000000000000000000000000000000000000000000000000000000, files: [{path: /nowhere/file, sha256: 0000000000000000000000000000000000000000000000000000000000000000}]}}
  - name: dead
    builtin: dlq
    config:
      cluster: {bootstrap: [%q]}
      clusters: {archive: {bootstrap: ["a:1"], tls: {ca: /nowhere/ca, cert: /nowhere/cert, key: /nowhere/key}}}
      source: {bootstrap: ["s:1"], sasl: {mechanism: PLAIN, username: u, password_file: /nowhere/password}}
`

	file := clitest.ConfigFile(t,
		fmt.Sprintf(policies, withLetters(t, 1))+fmt.Sprintf("state: {dir: %q}\n", t.TempDir()))
	for _, args := range [][]string{{"inspect"}, {"redrive", "--topic", "dlq.orders"}} {
		r := clitest.InProcess(t, append([]string{"dlq", args[0], "-c", file}, args[1:]...)...)
		if r.Status != 0 || r.Err != "" || !strings.Contains(r.Out, "dlq.orders") {
			t.Errorf("%v: got status %d, want 0 and dlq.orders: %s%s", args, r.Status, r.Out, r.Err)
		}
		r = clitest.InProcess(t, append([]string{"dlq", args[0], "-c", file, "--cluster", "archive"}, args[1:]...)...)
		if r.Status != 1 ||
			!strings.Contains(r.Err, "clusters.archive.tls.ca: the file cannot be read: open /nowhere/ca") {
			t.Errorf("%v: got status %d, want 1 for the chosen cluster's missing CA: %s%s",
				args, r.Status, r.Out, r.Err)
		}
	}

	file = clitest.ConfigFile(t, fmt.Sprintf(policies, "k:http"))
	if r := clitest.InProcess(t, "dlq", "inspect", "-c", file); r.Status != 2 ||
		!strings.Contains(r.Err, "policies[1].config.cluster.bootstrap[0]") || strings.Count(r.Err, "\n") != 1 {
		t.Errorf("got status %d, want 2 and one error about the bootstrap address: %s%s", r.Status, r.Out, r.Err)
	}
}

func TestDLQRedrive(t *testing.T) {
	at := withLetters(t, 5)
	for range 2 {
		if r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders", "--filter",
			"older=4h"); r.Status != 0 ||
			r.Out != "Replayed 0 dead letters from dlq.orders.\n  5 left for a later run: too new for --filter older\n" {
			t.Errorf("got status %d, want 0 and 5 left for later: %s%s", r.Status, r.Out, r.Err)
		}
	}

	if r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders",
		"--dry-run"); r.Status != 0 ||
		r.Out != "Would replay 5 dead letters from dlq.orders to orders.\n" {
		t.Errorf("got status %d, want 0 and 5 that would be replayed: %s%s", r.Status, r.Out, r.Err)
	}

	r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders", "-o", "json")
	var result redrive.Result
	if err := json.Unmarshal([]byte(r.Out), &result); err != nil || result.Redriven != 5 || result.To["orders"] != 5 ||
		!result.Done || result.Group != "ackproxy-redrive.dlq.orders" {
		t.Errorf("want 5 replayed to orders, got status %d: %s%s (error %v)", r.Status, r.Out, r.Err, err)
	}
	if r = clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders"); r.Status != 0 ||
		r.Out != "Replayed 0 dead letters from dlq.orders: none of the selected dead letters is open.\n" {
		t.Errorf("second run: got status %d, want 0 and nothing replayed: %s%s", r.Status, r.Out, r.Err)
	}

	// the topic could not be read
	if r = clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.nothing"); r.Status != 1 ||
		r.Out != "" ||
		!strings.Contains(r.Err, "dlq.nothing") ||
		!strings.HasSuffix(r.Err, "(ackproxy dlq inspect --bootstrap "+at+" lists the topics)\n") {
		t.Errorf("missing topic: got status %d, want 1 and the command that lists topics: %s%s", r.Status, r.Out, r.Err)
	}
}

func TestAge(t *testing.T) {
	now := time.Now()
	for d, want := range map[time.Duration]string{
		4 * time.Second:             "4s",
		90 * time.Second:            "1m",
		3*time.Hour + 5*time.Minute: "3h05m",
		50 * time.Hour:              "2d",
	} {
		if got := formatAge(now, now.Add(-d)); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}

// Letters that cannot be returned do not block others. The exit status reports them until they are settled.
func TestDLQRedriveLeft(t *testing.T) {
	at := withLetters(t, 2)
	cl, err := kgo.NewClient(kgo.SeedBrokers(at))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	gone := &kgo.Record{
		Topic:   "dlq.orders",
		Value:   []byte("x"),
		Headers: []kgo.RecordHeader{{Key: "__dlq.errors.topic", Value: []byte("gone")}},
	}
	if err := cl.ProduceSync(t.Context(), gone).FirstErr(); err != nil {
		t.Fatal(err)
	}

	redrive := func(status int, out, errs string, args ...string) {
		t.Helper()
		r := clitest.InProcess(t,
			append([]string{"dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders"}, args...)...)
		if r.Status != status || !strings.HasPrefix(r.Out, out) || !strings.Contains("\n"+r.Err, "\n"+errs) ||
			(errs == "") != (r.Err == "") {
			t.Errorf("%v: got %+v, want status %d, %q and %q", args, r, status, out, errs)
		}
	}

	const left = "\n  1 skipped: the source topic does not exist."
	redrive(1, "Would replay 2 dead letters from dlq.orders to orders."+left,
		"ackproxy: 1 dead letter of dlq.orders would not be replayed", "--dry-run")
	redrive(1, "Replayed 2 dead letters from dlq.orders to orders."+left,
		"ackproxy: 1 dead letter of dlq.orders was not replayed")
	redrive(1, "Replayed 0 dead letters from dlq.orders."+left, "  ackproxy dlq discard ")
	advice := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders").Err
	_, discard, _ := strings.Cut(advice, "ackproxy dlq ")
	discard, _, _ = strings.Cut(strings.ReplaceAll(discard, "'", ""), "\n")
	wantOutput(t, "", discard, 0, "Would discard 1 dead letter")
	redrive(2, "", "ackproxy: --topic: a run reads one topic", "--topic", "dlq.other")
	redrive(0, "Replayed 0 dead letters", "warning: the filters match no open", "--filter", "key=a,b")

	if r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "orders"); r.Status != 1 ||
		!strings.Contains(r.Out, "2 ignored: not dead letters") {
		t.Errorf("replayed records: got status %d, want 1 and 2 skipped as not dead letters: %s%s",
			r.Status, r.Out, r.Err)
	}
	redrive(0, "Replayed 1 dead letter from dlq.orders to orders.\n", "", "--filter", "topic=gone", "--to", "orders")
	redrive(0, "Replayed 0 dead letters from dlq.orders: none", "")
}

// Text from clients can neither forge lines nor control the terminal.
func TestDLQInspectEscapes(t *testing.T) {
	at := withLetters(t, 0)
	cl, err := kgo.NewClient(kgo.SeedBrokers(at))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	const bad = "a\x1b[2J\r\nforged\tb\u202ec\u009b2J\x7f\x9b\xff"
	var headers []kgo.RecordHeader
	for _, name := range []string{"__dlq.errors.topic", "__dlq.errors.group", "__dlq.errors.message",
		letter.HeaderReason, letter.HeaderPayload} {
		headers = append(headers, kgo.RecordHeader{Key: name, Value: []byte(bad)})
	}

	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "dlq.orders", Headers: headers, Value: []byte("x")}).
		FirstErr(); err != nil {
		t.Fatal(err)
	}

	var one redrive.Letter
	r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", at, "-o", "json", "--letters")
	if err := json.Unmarshal([]byte(r.Out), &one); err != nil || one.Topic != strings.ToValidUTF8(bad, "\ufffd\ufffd") {
		t.Errorf("topic in JSON: got %q (error %v), want the original as valid UTF-8", one.Topic, err)
	}

	for lines, args := range map[int][]string{1: {"inspect", "--letters"}, 9: {"inspect"}} {
		for _, format := range []string{"text", "json"} {
			r := clitest.InProcess(t, append([]string{"dlq", args[0], "--bootstrap", at, "-o", format}, args[1:]...)...)
			if n := strings.Count(r.Out, "\n"); r.Status != 0 || strings.ContainsAny(r.Out, "\x1b\r\u202e\u009b\x7f") ||
				format == "text" && n != lines || format == "json" && n != 1 || !strings.Contains(r.Out, "forged") {
				t.Errorf("%v as %s: got status %d, want 0 and escaped output: %q", args, format, r.Status, r.Out)
			}
		}
	}

	r = clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders")
	if r.Status != 1 || strings.Contains(r.Out+r.Err, "forged\t") || strings.Contains(r.Out+r.Err, "\x1b") {
		t.Errorf("redrive: got status %d, want 1 and escaped output: %q %q", r.Status, r.Out, r.Err)
	}
}
