package report

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// healthy returns ten minutes of two pods. The next offset is 1000.
func healthy() *logtest.Log {
	l := new(logtest.Log)
	for i := range int64(100) {
		l.Member([]string{"pod-a", "pod-b"}[i%2]).Deliver(float64(6*i), 10*i, 10*i+9, 1).
			Ack(float64(6*i)+0.25, "accept")
	}
	return l
}

// troubled adds another partition, with a crash in the first minute and a Reject in the last.
func troubled() *logtest.Log {
	l := healthy()
	a, b := l.Member("pod-a"), l.Member("pod-b")
	a.Partition = 1
	b.Partition = 1
	a.Deliver(20, 1000, 1004, 1).Lapse(21, "connection_closed")
	b.Deliver(22, 1000, 1004, 2).Ack(23, "accept")
	b.Deliver(590, 1005, 1005, 1).Ack(591, "reject")
	return l
}

func write(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func parse(t *testing.T, r clitest.Result) (d struct {
	findings.Report
	Findings []finding `json:"findings"`
}, kinds string) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.Out), &d); err != nil || r.Status != 0 {
		t.Fatalf("report: got error %v for %+v, want JSON and status 0", err, r)
	}
	for _, f := range d.Findings {
		kinds += string(f.Kind) + " "
	}
	return d, strings.TrimSpace(kinds)
}

func TestHealthy(t *testing.T) {
	clitest.UseUTF8(t)
	const want = `No findings in 1,000 deliveries (2 proxies), 2026-01-15 09:00:00 to 09:09:54 UTC. Not checked: Backlog.
Lag: not known. New dead letters: 0.

Group "billing", topic "orders"
  Accounting  OK           1,000 offsets: 1,000 accepted.
  Processing  OK           100 % of 1,000 deliveries accepted; median hold time 250 ms. No consumer, partition
                           or period stands out with failures or long hold times.
  Backlog     Not checked  Lag is unknown. To query the brokers, add --upstream HOST:PORT.

Deliveries by topic
group    topic   delivered  accepted  released  rejected  ack refused  in flight
billing  orders      1,000     1,000         0         0            0          0

Hold times (from delivery to acknowledgement), and records accepted on their 1st, 2nd, 3rd or a later delivery
group    topic   lock  median     p99  longest  lock expired  late ack    1st  2nd  3rd  later
billing  orders  10 s  250 ms  250 ms   250 ms             0         0  1,000    0    0      0

Deliveries by proxy and client
group    proxy  client  delivered  accepted  released  rejected  ack refused  lock expired  median hold  p99 hold
billing  pod-a  worker        500       500         0         0            0             0       250 ms    250 ms
billing  pod-b  worker        500       500         0         0            0             0       250 ms    250 ms
`
	if r := clitest.RunWithStdin(healthy().String(), "report"); r != (clitest.Result{Out: want}) {
		t.Errorf("report: got status %d\n%s%s\nwant\n%s", r.Status, r.Out, r.Err, want)
	}

	if r := clitest.RunWithStdin(healthy().String(), "report", "-o", "json"); !strings.Contains(r.Out,
		`"findings":[]`) ||
		strings.Count(r.Out, "\n") != 1 {
		t.Errorf("got %+v, want one line with empty findings", r)
	}
}

func TestNextCommandListsTheRecords(t *testing.T) {
	file := write(t, "audit.jsonl", troubled().String())
	d, kinds := parse(t, clitest.RunWithStdin("", "report", "-o", "json", file))
	if kinds != "lost repeated" {
		t.Fatalf("findings: got %q, want lost and repeated", kinds)
	}

	r := clitest.RunWithStdin("", append(strings.Fields(d.Findings[1].Next)[1:], "-o", "json")...)
	const want = `{"group":"billing","topic":"orders","partition":1,"first":1000,"last":1004,"cause":"connection_closed","principal":"User:billing",` +
		`"proxy":"pod-a","client_id":"worker","member_id":"member-of-pod-a","delivery":1,"time":"2026-01-15T09:00:21Z","dead_letter":false,` +
		`"kind":"repeated","topic_id":"ordersAAAAAAAAAAAAAAAA","uncertain":true,` +
		`"since":"2026-01-15T09:00:00Z","until":"2026-01-15T09:09:54.25Z","incomplete":false}` + "\n"
	if r != (clitest.Result{Out: want}) {
		t.Errorf("list: got %+v, want %s", r, want)
	}
	if r := clitest.RunWithStdin("", "report", "--records", "rejected", file); !strings.Contains(r.Out, " 1005 ") ||
		!strings.HasSuffix(r.Out, "1 record in 1 range.\n") {
		t.Errorf("rejected records: got %+v, want only offset 1005", r)
	}
}

func TestAgesCountFromTheEndOfTheLog(t *testing.T) {
	log := troubled().String()
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	fmt.Fprint(w, log)
	w.Close()
	file := write(t, "audit.jsonl.gz", packed.String())
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)

	for flags, want := range map[string]string{
		"--since 1m": "lost", "--until 1m": "repeated", "--since 5m --until 1m": "", "--since 1d": "lost repeated",
		"--since 2026-01-15T09:05:00Z": "lost", "--until 2026-01-15T09:05:00Z": "repeated",
	} {
		for _, input := range []string{file, "-"} {
			if _, got := parse(t,
				clitest.RunWithStdin(log, append(strings.Fields("report -o json "+flags), input)...)); got != want {
				t.Errorf("%s %s: got findings %q, want %q", flags, input, got, want)
			}
		}
	}

	if left, _ := os.ReadDir(temporary); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestNothingToReportOnIsNotCalm(t *testing.T) {
	clitest.UseUTF8(t)
	for flags, want := range map[string]string{
		"--group biling":     `no deliveries to group "biling". It has deliveries to group "billing".`,
		"--topic order":      `no deliveries from topic "order". It has deliveries from topic "orders".`,
		"--since 2026-02-01": "It covers 2026-01-15 09:00:00 to 09:09:54 UTC.",
	} {
		r := clitest.RunWithStdin(healthy().String(), strings.Fields("report "+flags)...)
		if !strings.Contains(strings.ReplaceAll(r.Out, "\n", " "), want) || strings.Contains(r.Out, " OK ") {
			t.Errorf("%s: got %+v, want %q and no ok", flags, r, want)
		}
	}
}

func TestPeriodInTheFuture(t *testing.T) {
	r := clitest.RunWithStdin(healthy().String(), "report", "--since", time.Now().Add(time.Hour).Format(time.RFC3339))
	if r.Status != cli.StatusUsage || !strings.Contains(r.Err, "in the future") {
		t.Errorf("got %+v, want a usage error about the future", r)
	}
}

func TestDamagedLine(t *testing.T) {
	log := strings.Replace(healthy().String(), `"count":1`, `"count":"x"`, 1)
	if d, kinds := parse(t, clitest.RunWithStdin(log, "report", "-o", "json")); kinds != "log_incomplete" ||
		!strings.Contains(d.Findings[0].Text, "damaged") {
		t.Errorf("findings: got %+v, want log_incomplete for the damaged line", d.Findings)
	}
	if r := clitest.RunWithStdin(log, "report", "--records", "lost"); !strings.Contains(r.Err, "may be incomplete") {
		t.Errorf("got %+v, want a warning that the list may be incomplete", r)
	}
}

func TestStatuses(t *testing.T) {
	for args, want := range map[string]int{
		"-":                            cli.StatusNo,
		"--since 1h -":                 cli.StatusNo,
		"no-such-file":                 cli.StatusNo,
		"--records all":                cli.StatusUsage,
		"--since yesterday":            cli.StatusUsage,
		"--since 1m --until 2m":        cli.StatusUsage,
		"--from kafka://x:1/t a.jsonl": cli.StatusUsage,
		"--source no-such-file -":      cli.StatusUsage,
	} {
		if r := clitest.RunWithStdin("no audit log\n", strings.Fields("report "+args)...); r.Status != want ||
			r.Out != "" || r.Err == "" {
			t.Errorf("%s: got %+v, want status %d and only an error", args, r, want)
		}
	}
}

func TestNamesStayText(t *testing.T) {
	for _, name := range []string{"a b", "it's $(echo x) `echo y`", "--all", "x\x1b[2J\nLOST \u202e'\\", "=x", "~"} {
		var l logtest.Log
		m := l.Member("pod-a")
		m.Group = name
		m.Client = name
		m.Principal = name
		m.Deliver(0, 0, 0, 1).Ack(1, "reject")

		file := write(t, "my log", l.String())
		for _, args := range [][]string{{"report", file}, {"report", "--records", "lost", file}} {
			if r := clitest.RunWithStdin("", args...); strings.ContainsAny(r.Out, "\x1b\u202e") ||
				strings.Contains(r.Out, "\nLOST \\") {
				t.Errorf("got %q, want all names escaped", r.Out)
			}
		}

		d, _ := parse(t, clitest.RunWithStdin("", "report", "-o", "json", file))
		words, err := exec.Command("bash", "-c", `ackproxy() { printf '%s\0' "$@"; }; `+d.Findings[0].Next).Output()
		if err != nil {
			t.Fatal(err)
		}
		if r := clitest.RunWithStdin("", strings.Split(strings.TrimSuffix(string(words), "\x00"),
			"\x00")...); !strings.HasSuffix(r.Out, "1 record in 1 range.\n") {
			t.Errorf("%s: got %+v, want 1 record in 1 range", d.Findings[0].Next, r)
		}
	}
}

func TestLongReportIsCut(t *testing.T) {
	var l logtest.Log
	for i := range 30 {
		m := l.Member(fmt.Sprint("pod-", i))
		m.Topic = fmt.Sprint("topic-", i)
		m.Deliver(0, 0, int64(i), 1).Ack(1, "reject")
	}

	r := clitest.RunWithStdin(l.String(), "report")
	if strings.Count(r.Out, "Inspect:") != maxFindingsPerKind || strings.Count(r.Out, "Also:") != 27 ||
		!strings.Contains(r.Out, "pod-29") || strings.Contains(r.Out, "billing  pod-0") {
		t.Errorf("want the findings and the pods cut to the worst, got\n%s", r.Out)
	}
	if r := clitest.RunWithStdin(l.String(), "report", "--all"); strings.Count(r.Out, "Inspect:") != 30 ||
		!strings.Contains(r.Out, "pod-0") {
		t.Errorf("--all: want 30 findings and all pods, got\n%s", r.Out)
	}
}

func TestAdminPort(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, troubled().String())
	}))
	defer server.Close()
	d, kinds := parse(t, clitest.RunWithStdin("", "report", "-o", "json", "--admin", server.Listener.Addr().String()))
	if kinds != "lost repeated" || !strings.HasSuffix(d.Findings[0].Next, "--admin "+server.Listener.Addr().String()) {
		t.Errorf("findings: got %+v, want lost and repeated, with --admin in the next command", d.Findings)
	}
}

// The topic has lines that were stored when they happened, long ago, and no index.
func TestTopic(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(3, "audit"))
	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	l := troubled()
	l.Member("pod-a").Deliver(295, 1000, 1000, logtest.Limit, 1000).Expire() // a marker, just before --since
	var records []*kgo.Record
	for i, line := range l.Lines() {
		records = append(records, &kgo.Record{
			Topic:     "audit",
			Value:     []byte(line),
			Timestamp: scanEventTime([]byte(line)).Add(time.Duration(i) * time.Millisecond),
		})
	}

	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}

	from := "--from=kafka://" + cluster.ListenAddrs()[0] + "/audit"
	for flags, want := range map[string]string{
		"":                             "",
		"--since 2026-01-15T09:00:00Z": "lost repeated",
		"--since 2026-01-15T09:05:00Z": "lost",
		"--until 2026-01-15T09:05:00Z": "repeated",
	} {
		d, got := parse(t, clitest.RunWithStdin("", strings.Fields("report -o json "+from+" "+flags)...))
		if got != want || strings.HasPrefix(got, "lost") && d.Findings[0].Records != 1 ||
			len(d.Topics) > 0 && d.Topics[0].Lag != nil {
			t.Errorf("%s: got %+v, want findings %q and no lag", flags, d, want)
		}
	}

	if r := clitest.RunWithStdin("", "report", from); !strings.Contains(r.Out, "--since looks further") {
		t.Errorf("got %+v, want a hint at --since", r)
	}
}

func TestRemarkIsPrintedOnce(t *testing.T) {
	t.Parallel()
	l := healthy()
	l.Member("pod-a").Deliver(700, 1000, 1199, 1).Ack(700.25, "accept")
	r := clitest.RunWithStdin(l.String(), "report", "--all")
	if got := strings.Count(r.Out, "had no delivery"); got != 1 {
		t.Errorf("got %d remarks on the pause, want 1:\n%s%s", got, r.Out, r.Err)
	}
}
