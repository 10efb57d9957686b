package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestMain(m *testing.M) { clitest.MainOf(m, newRootCmd) }

func TestExitStatuses(t *testing.T) {
	for _, c := range []struct {
		args   string
		status int
		out    string // expected in standard output
		err    string // expected in standard error
	}{
		{"", 0, "Usage:", ""},
		{"-h", 0, "Examples:", ""},
		{"help environment", 0, "ACKPROXY_LISTEN_BROKER_PORTS_BASE", ""},
		{"run -h", 0, "ackproxy help environment", ""},
		{"help environment", 0, "ACKPROXY_PROTOCOL_TXN_SHARE_ACKNOWLEDGE_API_KEY", ""},
		{"version", 0, "kafka schema 4.4", ""},
		{"--version", 0, "ackproxy version", ""},
		{"version -o yaml", 2, "", `write text or json`},
		{"version extra", 2, "", `see ackproxy version -h`},
		{"nosuch", 2, "", `unknown command "nosuch"`},
		{"dlq redrive --topic dlq.a --group again", 2, "", "write --afresh with the same NAME"},
		{"decode --nosuch", 2, "", "unknown flag: --nosuch"},
		{"decode a b", 2, "", "at most 1 arg"},
		{"decode --hex xyz", 2, "", "--hex"},
		{"decode --hex 00 file", 2, "", "cannot be used together"},
		{"decode --request --response --api-key 79 --api-version 1", 2, "", "cannot be used together"},
		{"decode --response --api-key 79", 2, "", "--api-version"},
		{"decode --api-key 79", 2, "", "work only with --response"},
		{"decode --txn-api-key 79 --hex 00", 2, "", "ShareAcknowledge"},
		{"decode missing.bin", 1, "", "no such file"},
		{"decode", 1, "", "the input is empty"},
		{"decode --hex 00", 1, "anomalous", ""},
		{"validate", 0, "defaults and environment: ok", ""},
		{"validate -c missing.yaml", 2, "missing.yaml: the file cannot be read", ""},
		{"run -c missing.yaml", 2, "", "missing.yaml: the file cannot be read"},
		{"run --config=", 2, "", "-c: the name of the file is empty"},
		{"run --listen nowhere", 2, "", "flags: --listen:"},
		{"run --audit none --audit stdout", 2, "", "flags: --audit: none cannot be combined with other sinks"},
		{"run --audit kafka", 2, "", "the kafka sink has no topic"},
		{"tail --type take", 2, "", "--type take: write accept, release"},
		{"tail --verdict no", 2, "", "--verdict no: write accepted"},
		{"tail -n -1", 2, "", "--lines: write 0 or more"},
		{"tail --admin localhost:1 file", 2, "", "cannot be used together"},
		{"tail missing", 1, "", "no such file"},
		{"explain", 2, "", "requires at least 1 arg"},
		{"explain orders", 2, "", "orders: write TOPIC/PARTITION/OFFSET"},
		{"explain orders/3/4 --admin localhost:1 file", 2, "", "cannot be used together"},
		{"audit verify x", 1, "", "no such file"},
		{"live", 2, "", "--from is missing"},
		{"tail x --from kafka:audit", 2, "", "cannot be used together"},
		{"chaos", 0, "ackproxy chaos test", ""},
		{"chaos list", 0, "lost-replies", ""},
		{"chaos list lost-replies", 0, "phase: response", ""},
		{"chaos list nosuch", 2, "", "write one of consumer-crash, consumer-freeze"},
		{"chaos test lost-replies ls", 2, "", "then -- and the command"},
		{"chaos arm lock-expiry", 2, "", "--for"},
		{"chaos arm lock-expiry --for 2h", 2, "", "--for: write more than 0 and at most 1h"},
		{"chaos arm lock-expiry --for 1m --ratio 2", 2, "", "--ratio: write more than 0 and at most 1"},
		{"chaos arm lock-expiry --for 1m", 2, "", "rules[0]: the rule affects every group and client"},
		{"chaos arm lock-expiry --for 1m --group g --admin localhost:1", 1, "", "no ackproxy responds at localhost:1"},
		{"chaos status --admin localhost:1", 1, "", "no ackproxy responds at localhost:1"},
		{"run --chaos-protect payments", 2, "", "write group:NAME, topic:NAME or principal:NAME"},
		{"chaos test nosuch -- ls", 2, "", "no such file or directory, and no built-in scenario"},
		{"chaos test lost-replies -- /no/such", 1, "", "the consumer does not start"},
		{"plugins", 0, "ackproxy plugins list", ""},
		{"plugins list", 0, "", "no policy is configured"},
		{"plugins list -c missing.yaml", 2, "", "missing.yaml: the file cannot be read"},
		{"plugins list x", 2, "", "see ackproxy plugins list -h"},
		{"plugins check", 2, "", "no plugin is configured"},
		{"plugins check nobody", 2, "", "there is no policy nobody; the plugins are none"},
		{"plugins check --path /x", 2, "", "--sha256 is missing: write what sha256sum /x prints"},
		{"plugins check --socket-dir /tmp", 2, "", "--socket-dir works only with --path"},
		{"plugins check --path /no/x --sha256 0 --socket-dir /no/folder", 1, "/no/folder", ""},
		{"plugins check --sha256 0", 2, "", "--sha256 works only with --path"},
		{"plugins check --path /x --sha256 0 name", 2, "", "cannot be used together"},
		{"plugins check --path /x --sha256 0 --settings {", 2, "", "--settings is not JSON"},
		{"plugins check --path /x --sha256 0 --file y", 2, "", "--file y: write PATH=SHA256"},
		{"plugins check --path /x --sha256 0 --rounds 0", 2, "", "--rounds: write 1 to 1000000"},
		{"plugins check --path /no/x --sha256 0", 1, "FAILED: it does not start", ""},
		{"dlq", 0, "Usage:", ""},
		{"dlq inspect --admin localhost:1 -c x.yaml", 2, "", "--admin cannot be used together"},
		{"dlq inspect --bootstrap localhost:1 -c x.yaml", 2, "", "cannot be used together"},
		{"dlq inspect --bootstrap localhost:1 --filter colour=red", 2, "", `there is no key "colour"`},
		{"dlq redrive --bootstrap localhost:1", 2, "", "--topic is missing"},
		{"dlq redrive --bootstrap localhost:1 --topic a --to a", 2, "", "replayed to itself"},
		{"dlq redrive --bootstrap localhost:1 --topic a --rate -1", 2, "", "must not be negative"},
		{"audit -h", 0, "verify", ""},
	} {
		t.Run(c.args, func(t *testing.T) {
			r := clitest.InProcess(t, strings.Fields(c.args)...)
			if r.Status != c.status || !strings.Contains(r.Out, c.out) || !strings.Contains(r.Err, c.err) {
				t.Errorf("status %d, want %d\nout: %s\nerr: %s", r.Status, c.status, r.Out, r.Err)
			}
			if c.err == "" && r.Err != "" || c.out == "" && r.Out != "" {
				t.Errorf("got stdout %q and stderr %q, want empty stdout=%v and empty stderr=%v",
					r.Out, r.Err, c.out == "", c.err == "")
			}
			if strings.Contains(r.Out+r.Err, "\x1b") {
				t.Error("output has colour codes, want none without a terminal")
			}
		})
	}
}

// Every command has an example and a description.
func TestHelp(t *testing.T) {
	t.Parallel()
	root := newRootCmd()
	all := append(root.Commands(), root)
	for _, c := range root.Commands() {
		all = append(all, c.Commands()...)
	}
	for _, c := range all {
		if c.Example == "" || c.Short == "" || !strings.Contains(c.Example, root.Name()+" ") {
			t.Errorf("%s: got summary %q and example %q, want both, and the program's name in the example",
				c.CommandPath(), c.Short, c.Example)
		}
	}
}

func TestVersionJSON(t *testing.T) {
	r := clitest.InProcess(t, "version", "-o", "json")
	var v map[string]string
	if err := json.Unmarshal([]byte(r.Out), &v); err != nil {
		t.Fatal(err)
	}

	for _, k := range []string{"version", "commit", "kafka_schema", "go_version"} {
		if v[k] == "" {
			t.Errorf("%s is missing in %s", k, r.Out)
		}
	}

	if v["kafka_schema"] != "4.4" || len(v) != 4 {
		t.Errorf("version JSON: got %s, want 4 keys and kafka_schema 4.4", r.Out)
	}
}

// If the reader of the output closes the pipe, the command ends without a message.
func TestBrokenPipe(t *testing.T) {
	t.Parallel()
	cmd := clitest.Command(t, "decode")
	cmd.Stdin = strings.NewReader(strings.Repeat(clitest.Golden(t)["share_ack_req_v1_mixed_gap"].Hex, 2000))
	var errs bytes.Buffer
	cmd.Stderr = &errs

	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 10)); err != nil {
		t.Error(err)
	}

	out.Close()
	err = cmd.Wait()
	if errs.Len() > 0 {
		t.Errorf("standard error: got %q, want nothing", errs.String())
	}
	if err == nil || cmd.ProcessState.ExitCode() != -1 {
		t.Errorf("ended with %v, want the end by SIGPIPE", err)
	}
}

// If the output cannot be written, the command reports an error.
func TestNothingCanBePrinted(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"version"},
		{"version", "-o", "json"},
		{"decode", "--hex", "0000001c004f00010000000700056170702d31036731036d31ffffffff0100"},
		{"validate"},
		{"-h"},
	} {
		var errs bytes.Buffer
		if status := clitest.Execute(args, strings.NewReader(""), fullDisk{}, &errs); status != cli.StatusNo ||
			!strings.Contains(errs.String(), "no space left") {
			t.Errorf("%v on a full disk: got status %d and %q, want %d and \"no space left\"",
				args, status, &errs, cli.StatusNo)
		}
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }
