package report

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// outliersIn returns a log in which one of three clients releases all records of each topic.
func outliersIn(badClientByTopic map[string]int, prefix string) *logtest.Log {
	l := &logtest.Log{}
	for topic, bad := range badClientByTopic {
		var offset int64
		start := float64(len(topic)) / 10 // the topics must not share their batches
		for at := start; at < 300; at += 2 {
			for i := range 3 {
				m := l.Member("gate")
				m.Topic = topic
				m.ID = fmt.Sprint("member-", i)
				m.Client = fmt.Sprint(prefix, i)
				ack := "accept"
				if i == bad {
					ack = "release"
				}
				m.Deliver(at, offset, offset+4, 1).Ack(at+0.1, ack)
				offset += 5
			}
		}
	}
	return l
}

func inOneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestFindingsThatDifferOnlyInTheTopicShareALine(t *testing.T) {
	log := outliersIn(map[string]int{"orders": 2, "refunds": 2}, "worker-").String()
	out := clitest.RunWithStdin(log, "report").Out
	const want = `Client "worker-2" is releasing records far more often than its peers (topics "orders" and "refunds").`
	if strings.Count(out, "\nOUTLIER") != 1 || !strings.Contains(inOneLine(out), want) ||
		strings.Count(out, "Inspect:") != 2 {
		t.Errorf("want one finding, %q, with a command for each topic; got\n%s", want, out)
	}
	if _, kinds := parse(t, clitest.RunWithStdin(log, "report", "-o", "json")); kinds != "outlier outlier" {
		t.Errorf("the JSON has the findings %q, want an outlier for each topic", kinds)
	}

	log = outliersIn(map[string]int{"orders": 1, "refunds": 2}, "worker-").String()
	if out := clitest.RunWithStdin(log, "report").Out; strings.Count(out, "\nOUTLIER") != 2 {
		t.Errorf("want a finding for each of the two clients; got\n%s", out)
	}
}

func TestEndedFindingsAreApart(t *testing.T) {
	out := clitest.RunWithStdin("", "report", recordedLog("thread-hangs-after-pod")).Out
	_, rest, _ := strings.Cut(out, "\nOngoing findings:\n")
	ongoing, ended, _ := strings.Cut(rest, "\nEnded findings:\n")
	if !strings.Contains(ongoing, "OUTLIER") || strings.Contains(ongoing, "(ended)") ||
		!strings.Contains(ended, "(ended)") {
		t.Errorf("want the ongoing outlier and the ended one under their own headings; got\n%s", out)
	}
}

// A name can neither end its quotes, nor begin a line, nor act on the terminal.
func TestNamesInSentencesStayInTheirQuotes(t *testing.T) {
	const (
		name    = "a\" is fine. <b>x</b> \\ \x1b[2J\u202e\nLOST "
		escaped = `"a\" is fine. <b>x</b> \\ \x1b[2J\u202e\nLOST 2"`
	)
	log := outliersIn(map[string]int{"orders": 2}, name).String()
	for _, args := range [][]string{{"report"}, {"report", "--all"}} {
		out := clitest.RunWithStdin(log, args...).Out
		if !strings.Contains(inOneLine(out), escaped) {
			t.Errorf("%q: want the name as %s; got\n%s", args, escaped, out)
		}
		if strings.ContainsAny(out, "\x1b\u202e") || strings.Contains(out, "\nLOST") {
			t.Errorf("%q: got %q, want no control character of the name", args, out)
		}
	}
}
