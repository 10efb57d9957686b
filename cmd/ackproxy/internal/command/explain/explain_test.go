package explain

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestExplain(t *testing.T) {
	clitest.UseUTF8(t)
	want, err := os.ReadFile("testdata/trouble.txt")
	if err != nil {
		t.Fatal(err)
	}
	log := "listening on 127.0.0.1:19092\n" + clitest.TroubleLog(t) + `{"level":"info"}` + "\n"
	if r := clitest.RunWithStdin(log, "explain", "orders.v1/4/1048", "--group", "orders"); r.Status != 0 ||
		r.Out != string(want) || r.Err != "" {
		t.Errorf("status %d: %s\n%s\nwant\n%s", r.Status, r.Err, r.Out, want)
	}
}

func TestExplainJSON(t *testing.T) {
	r := clitest.RunWithStdin(clitest.TroubleLog(t), "explain", "orders.v1/4/1048", "-o", "json")
	states := map[string]string{}
	for line := range strings.Lines(r.Out) {
		var s struct {
			Record struct {
				Group, Topic string
				Offset       int64
			}
			State  string
			Events []struct{ Type string }
			Lacks  []any
		}

		if err := json.Unmarshal([]byte(line), &s); err != nil {
			t.Fatalf("parsing the JSON of explain: %v: %s", err, line)
		}
		if s.Record.Topic != "orders.v1" || s.Record.Offset != 1048 || s.Events[0].Type != "share.acquire" ||
			s.Lacks == nil {
			t.Errorf("got %+v, want offset 1048 of orders.v1, a delivery first, and a list of gaps", s)
		}
		states[s.Record.Group] = s.State
	}

	if len(states) != 2 || states["orders"] != "dead_lettered" || states["billing"] != "released" {
		t.Errorf("states: got %v, want orders dead_lettered and billing released", states)
	}
}

// The log can consist of several files with different compression, and one may be incomplete.
func TestExplainFiles(t *testing.T) {
	log := clitest.TroubleLog(t)
	half := strings.Index(log[len(log)/2:], "\n") + len(log)/2 + 1
	var old, new bytes.Buffer
	g := gzip.NewWriter(&old)
	g.Write([]byte(log[:half]))
	g.Close()

	z, err := zstd.NewWriter(&new)
	if err != nil {
		t.Fatal(err)
	}

	z.Write([]byte(log[half:]))
	z.Close()
	dir := t.TempDir()
	for name, b := range map[string][]byte{
		"new":    new.Bytes(),
		"old.gz": old.Bytes(),
		"cut":    old.Bytes()[:old.Len()-9],
		"bad":    []byte("\x1f\x8bno"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for files, want := range map[string]struct {
		status   int
		out, err string
	}{
		"new old.gz":  {0, "Delivered 3 times", ""},
		"new cut":     {0, "Delivered 3 times", "is cut off"},
		"new":         {0, "Missing from the audit log", ""},
		"new missing": {1, "", "missing: no such file"},
		"bad":         {1, "", "bad"},
	} {
		args := []string{"explain", "orders.v1/4/1048", "--group", "orders"}
		for name := range strings.FieldsSeq(files) {
			args = append(args, filepath.Join(dir, name))
		}
		r := clitest.RunWithStdin("", args...)
		if r.Status != want.status || !strings.Contains(r.Out, want.out) || !strings.Contains(r.Err, want.err) ||
			want.err == "" && r.Err != "" {
			t.Errorf("%s: got %+v, want %+v", files, r, want)
		}
	}
}

func TestExplainRunningProxy(t *testing.T) {
	log := clitest.TroubleLog(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.String() != "/events" {
			http.Error(w, "nothing\x1b[2J here", http.StatusForbidden)
			return
		}
		w.Write([]byte(log))
	}))
	defer proxy.Close()

	address := strings.TrimPrefix(proxy.URL, "http://")
	if r := clitest.RunWithStdin("", "explain", "orders.v1/4/1048", "--admin", address); r.Status != 0 ||
		!strings.Contains(r.Out, "Delivered 3 times") {
		t.Errorf("running proxy: got %+v, want 3 deliveries", r)
	}

	proxy.Close()
	if r := clitest.RunWithStdin("", "explain", "orders.v1/4/1048", "--admin", address); r.Status != 1 ||
		!strings.Contains(r.Err, "no ackproxy responds at "+address) {
		t.Errorf("stopped proxy: got %+v, want status 1 and its address", r)
	}
}

func TestNothingToExplain(t *testing.T) {
	clitest.UseUTF8(t)
	for args, want := range map[string]string{
		"orders.v1/4/9":                   `nothing is known about orders.v1/4/9: the log covers 2026-01-15 09:21:00 to 2026-01-15 09:21:40. Source: the audit log of proxy "orders-7d9f". Events from other proxies, if any, are not included.`,
		"orders.v1/4/1048 --group others": `in group "others"; groups that received the record: "orders", "billing"`,
	} {
		if r := clitest.RunWithStdin(clitest.TroubleLog(t), append([]string{"explain"},
			strings.Fields(args)...)...); r.Status != 1 || r.Out != "" || !strings.Contains(r.Err, want) {
			t.Errorf("%s: got %+v, want status 1 and %q", args, r, want)
		}
	}

	if r := clitest.RunWithStdin("no log\n", "explain", "orders/3/1"); r.Status != 1 ||
		!strings.Contains(r.Err, "has no audit log") {
		t.Errorf("got %+v, want status 1 for input without an audit log", r)
	}
}

// The demo has no configuration file, so the command for its dead letters names a broker.
func TestExplainDemo(t *testing.T) {
	r := clitest.RunWithStdin(
		strings.ReplaceAll(clitest.TroubleLog(t), `"instance":"orders-7d9f"`, `"instance":"demo"`),
		"explain", "orders.v1/4/1048", "--group", "orders")
	if r.Status != 0 || !strings.Contains(r.Out, "ackproxy dlq show --bootstrap-server k:9092 --filter") {
		t.Errorf("got %+v, want a dlq command with --bootstrap", r)
	}
}

// Text from clients can neither end a line nor control the terminal.
func TestExplainQuotes(t *testing.T) {
	r := clitest.RunWithStdin(strings.ReplaceAll(clitest.TroubleLog(t), "orders-1", `x\u001b[2J\ny`), "explain",
		"orders.v1/4/1048")
	if r.Status != 0 || strings.Contains(r.Out, "\x1b") || !strings.Contains(r.Out, `"x\x1b[2J\ny"`) {
		t.Errorf("got %q, want the client id escaped", r.Out)
	}
	r = clitest.RunWithStdin(strings.ReplaceAll(clitest.TroubleLog(t), `"group":"orders"`, `"group":"a'; reboot; '"`),
		"explain", "orders.v1/4/1048")
	if !strings.Contains(r.Out, `--filter 'id=a'\''; reboot; '\''/`) { // users will paste this into a shell
		t.Errorf("got %q, want the group quoted for a shell", r.Out)
	}
}

// A restart empties the memory of a proxy, but not its files.
func TestProxyThatKnowsNothing(t *testing.T) {
	const hint = "none from before a restart: add the audit files"
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}))
	defer proxy.Close()

	if r := clitest.RunWithStdin("", "explain", "orders/0/3", "--admin", proxy.URL+"/"); r.Status != 1 ||
		!strings.Contains(r.Err, hint) {
		t.Errorf("from a proxy: got %+v, want status 1 and %q", r, hint)
	}
	if r := clitest.RunWithStdin(clitest.TroubleLog(t), "explain", "orders/0/3"); r.Status != 1 ||
		strings.Contains(r.Err, hint) {
		t.Errorf("from a pipe: got %+v, want status 1 without %q", r, hint)
	}
}
