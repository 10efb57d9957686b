package report

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// timelineIn returns the lines of the first timeline, with single spaces.
func timelineIn(t *testing.T, log string, args ...string) (lines []string) {
	clitest.UseUTF8(t)
	_, text, _ := strings.Cut(clitest.RunWithStdin(log, append([]string{"report"}, args...)...).Out, "Timeline of ")
	text, _, _ = strings.Cut(text, "\n\n")
	for line := range strings.Lines(text) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("no line %q in\n%s", line, strings.Join(got, "\n"))
		}
	}
}

func TestTimelineShowsADeployThatSkipsTheWork(t *testing.T) {
	var l logtest.Log
	for i := range int64(240) {
		pod, hold := "pod-a", 1.4
		if i >= 120 {
			pod, hold = "pod-d", 0.004
		}
		l.Member(pod).Deliver(float64(2*i), i, i, 1).Ack(float64(2*i)+hold, "accept")
	}

	other := l.Member("pod-x")
	other.Group, other.Client = "staging", "test\x1b"
	other.Deliver(100, 0, 0, 1).Ack(101, "accept")
	wantLines(t, timelineIn(t, l.String(), "--group", "billing"),
		"09:00 09:01 09:02 09:03 09:04 09:05 09:06 09:07",
		"delivered pod-a 30 30 30 30 . . . .",
		"pod-d . . . . 30 30 30 30",
		"orders/0 (broker 1) 30 30 30 30 30 30 30 30",
		"accepted 30 30 30 30 30 30 30 30",
		"new members 1 . . . 1 . . .",
		"median hold, ms pod-a 1400 1400 1400 1400 . . . .",
		"pod-d . . . . 4 4 4 4",
		`Other groups that read the same topics, with their client ids: "staging" ("test\x1b").`)

	wantLines(t, timelineIn(t, l.String(), "--group", "billing", "--since", "2026-01-15T09:03:20Z", "--until",
		"2026-01-15T09:04:39Z"),
		":20 :30 :40 :50 09:04 :10 :20 :30", "delivered pod-a 5 5 5 5 . . . .")
}

func TestOddPodStandsOutAmongHundreds(t *testing.T) {
	var l logtest.Log
	rng := rand.New(rand.NewPCG(1, 1))
	var next [100]int64
	for i := range 6000 {
		at, pod := float64(i)/10, rng.IntN(200)
		m := l.Member(fmt.Sprintf("pod-%03d", pod))
		m.Partition = pod % 100
		m.Broker = 1 + m.Partition%3
		hold := 0.3 + 0.3*rng.Float64()
		if pod == 137 && at > 300 {
			hold = 0.002
		}
		size := 1 + rng.Int64N(9)
		m.Deliver(at, next[m.Partition], next[m.Partition]+size-1, 1).Ack(at+hold, "accept")
		next[m.Partition] += size
	}

	log := l.String()
	lines := timelineIn(t, log, "--group", "billing")
	if len(lines) > 25 || !slices.ContainsFunc(lines, func(line string) bool {
		return strings.HasPrefix(line, "pod-137 ")
	}) {
		t.Errorf("timeline: want at most 25 lines, one for pod-137; got\n%s", strings.Join(lines, "\n"))
	}
	if all := timelineIn(t, log, "--all"); len(all) < 2*(200+100) {
		t.Errorf("--all: got %d lines, want at least 600", len(all))
	}
}

func TestSeriesAddUpToTheCounts(t *testing.T) {
	l, _ := logtest.Random(1, 200)
	var d document
	if err := json.Unmarshal([]byte(clitest.RunWithStdin(l.String(), "report", "-o", "json").Out), &d); err != nil {
		t.Fatal(err)
	}

	sums := map[string]int64{}
	for _, r := range d.Groups[0].Series.Rows {
		for _, n := range r.Values {
			if n != nil {
				sums[r.Name+"/"+r.By] += *n
			}
		}
	}

	c := d.Topics[0]
	for row, want := range map[string]int64{
		"delivered/pod":       c.Delivered,
		"delivered/partition": c.Delivered,
		"redelivered/":        c.Redelivered,
		"accepted/":           c.Accepted,
		"released/pod":        c.Released,
		"rejected/partition":  c.Rejected,
		"error/pod":           c.Refused,
		"lock ended/pod":      c.Expired,
		"dead letters/":       c.DeadLettered,
		"at delivery limit/":  c.GivenUp,
	} {
		if sums[row] != want || want == 0 {
			t.Errorf("%s: %d, want %d", row, sums[row], want)
		}
	}
}

func TestInjectedFaultsComeFirst(t *testing.T) {
	clitest.UseUTF8(t)
	l := healthy()
	for i := range int64(2) {
		l.Member("pod-a").Deliver(float64(600+5*i), 1000+i, 1000+i, 1).Ack(float64(601+5*i), "accept", logtest.Accepted,
			`"policy":[{"action":"delay","forward_ms":100},{"name":"chaos","action":"pass","reason":"rule slow"}]`)
	}

	const want = `Faults were injected on purpose from 09:10:01 to 09:10:06: chaos rule "slow" was applied on proxy "pod-a", in group "billing" (2 audit events).`
	if r := clitest.RunWithStdin(l.String(), "report"); !strings.HasPrefix(strings.ReplaceAll(r.Out, "\n", " "), want) {
		t.Errorf("report: got %q, want the prefix %q", r.Out, want)
	}
	if d, _ := parse(t, clitest.RunWithStdin(l.String(), "report", "-o", "json")); len(d.Injected) != 1 ||
		d.Injected[0].Text != want {
		t.Errorf("injected faults: got %+v, want only %q", d.Injected, want)
	}
	if r := clitest.RunWithStdin(l.String(), "report", "--until", "1m"); strings.Contains(r.Out, "injected") {
		t.Errorf("want no injected faults in an earlier period, got\n%s", r.Out)
	}
}
