package tail

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestTailText(t *testing.T) {
	clitest.UseUTF8(t)
	want, err := os.ReadFile("testdata/tail.txt")
	if err != nil {
		t.Fatal(err)
	}
	if r := clitest.RunWithStdin("no line of a log\n"+clitest.TroubleLog(t), "tail"); r.Status != 0 ||
		r.Out != string(want) || r.Err != "" {
		t.Errorf("status %d: %s\n%s\nwant\n%s", r.Status, r.Err, r.Out, want)
	}
}

// A log can come from anywhere. No text in it may control the terminal.
func TestTailHostileLog(t *testing.T) {
	const bad = `x\u001b[2J\ny`
	r := clitest.RunWithStdin(`{"v":1,"type":"`+bad+`","verdict":{"state":"`+bad+`"}}`+"\n", "tail")
	if r.Status != 0 || strings.Contains(r.Out, "\x1b") || strings.Count(r.Out, `"x\x1b[2J\ny"`) != 2 {
		t.Errorf("got %+v, want the type and the verdict escaped", r)
	}
}

func TestTailFilter(t *testing.T) {
	for args, want := range map[string]int{
		"":                                11,
		"--group billing":                 2,
		"--topic orders.v1":               10,
		"--topic EREREREREREREREREREREQ":  10,
		"--topic orders":                  0,
		"--partition 4":                   10,
		"--partition 0":                   0,
		"--offset 1048":                   9,
		"--offset 1043":                   2,
		"--client orders-2":               3,
		"--verdict refused":               1,
		"--type acquire":                  4,
		"--type share.ack":                4,
		"--type accept":                   2,
		"--type accept --offset 1048":     1,
		"--type audit.control":            1,
		"--type policy.action":            0,
		"--type reject --verdict refused": 0,
	} {
		r := clitest.RunWithStdin(clitest.TroubleLog(t),
			append([]string{"tail", "-o", "json"}, strings.Fields(args)...)...)
		if got := strings.Count(r.Out, "\n"); got != want || r.Status != 0 {
			t.Errorf("%s: %d lines, want %d; status %d, %s", args, got, want, r.Status, r.Err)
		}
	}
}

// lineReader passes on the output of tail, line by line.
type lineReader struct{ lines chan string }

func (r *lineReader) Write(p []byte) (int, error) {
	for line := range strings.Lines(string(p)) {
		r.lines <- strings.TrimSpace(line)
	}
	return len(p), nil
}

func numbered(n int) string {
	return fmt.Sprintf(`{"v":1,"type":"share.session","stream":{"id":"s/1","seq":%d}}`, n)
}

// A file is followed across log rotation, whether it is moved, or copied and truncated.
func TestTailFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	write := func(flag int, n ...int) {
		t.Helper()
		f, err := os.OpenFile(path, flag|os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range n {
			f.WriteString(numbered(i) + "\n")
		}
		f.Close()
	}

	write(os.O_APPEND, 1, 2, 3, 4)
	ctx, cancel := context.WithCancel(t.Context())
	out := &lineReader{make(chan string)}
	ended := make(chan error)
	go func() {
		cmd := New()
		cmd.SetArgs([]string{"-n", "2", "-o", "json", path})
		cmd.SetOut(out)
		ended <- cmd.ExecuteContext(ctx)
	}()

	expect := func(n ...int) {
		t.Helper()
		for _, i := range n {
			if got := <-out.lines; got != numbered(i) {
				t.Fatalf("%s, want %d", got, i)
			}
		}
	}

	expect(3, 4)
	write(os.O_APPEND, 5)
	expect(5)

	old, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}

	write(0)                            // logrotate creates the new file,
	old.WriteString(numbered(6) + "\n") // and the proxy switches to it later
	expect(6)
	old.WriteString(numbered(7) + "\n")
	old.Close()
	write(os.O_APPEND, 8, 9)
	expect(7, 8, 9)
	write(os.O_TRUNC, 10)
	expect(10)
	cancel()

	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// First come the last remembered events, then new ones, and none comes twice.
func TestTailRunningProxy(t *testing.T) {
	log := func(from, to int) (text string) {
		for n := from; n <= to; n++ {
			text += numbered(n) + "\n"
		}
		return text
	}

	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "follow=1" {
			io.WriteString(w,
				log(3, 22)+`{"v":1,"type":"audit.control","control":{"kind":"skipped","lines":4}}`+"\n"+log(27, 27))
			return
		}
		io.WriteString(w, log(1, 20))
	}))
	defer proxy.Close()

	r := clitest.RunWithStdin("", "tail", "-o", "json", "-n", "3", "--admin", strings.TrimPrefix(proxy.URL, "http://"))
	var seqs []string
	for line := range strings.Lines(r.Out) {
		_, seq, _ := strings.Cut(line, `"seq":`)
		seqs = append(seqs, strings.TrimRight(seq, "}\n"))
	}

	if want := []string{"18", "19", "20", "21", "22", "", "27"}; !slices.Equal(seqs, want) || r.Status != 0 {
		t.Errorf("%q, want %q; %s", seqs, want, r.Err)
	}
}
