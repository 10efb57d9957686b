package report

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// outageWithDeadLetters rejects all records from the time 100 on.
func outageWithDeadLetters() *logtest.Log {
	l := &logtest.Log{Version: "0.9.0"}
	for i := range int64(200) {
		at := float64(i)
		if d := l.Member("pod-a").Deliver(at, 5*i, 5*i+4, 1); i < 100 {
			d.Ack(at+0.1, "accept")
		} else {
			d.Ack(at+0.1, "reject", logtest.Accepted, d.Letters())
		}
	}
	return l
}

func TestMissingRulesFileIsNamedBeforeTheCommand(t *testing.T) {
	for control, want := range map[string]string{
		`"kind":"status","status":{"rules":[]}`: "ackproxy.io/rules.",
		`"kind":"rules","file":""`:              "ackproxy.io/rules.",
		`"kind":"rules","file":"rules.yaml"`:    "--configmap NAMESPACE/NAME or --rules FILE.",
	} {
		l := outageWithDeadLetters()
		l.Control("pod-a", 0, control)
		if out := clitest.RunWithStdin(l.String(), "report", "-").Out; !strings.Contains(out,
			want+"\n  Fix: ackproxy pause billing") {
			t.Errorf("with %s, want %q just before the command:\n%s", control, want, out)
		}
	}
}

func TestNewDeadLettersAreNamedBesideAFinding(t *testing.T) {
	const want = `To see the 500 new dead letters of group "billing", run ackproxy dlq inspect`
	if out := clitest.RunWithStdin(outageWithDeadLetters().String(), "report", "-").Out; !strings.Contains(out, want) {
		t.Errorf("want %q in:\n%s", want, out)
	}

	brokers := clitest.Cluster(t)
	command := "\n      ackproxy dlq inspect --bootstrap-server " + brokers + "\n"
	out := clitest.RunWithStdin(outageWithDeadLetters().String(), "report", "-", "--bootstrap-server", brokers).Out
	if !strings.Contains(out, command) {
		t.Errorf("want the line %q in:\n%s", command, out)
	}

	if out := clitest.RunWithStdin(healthy().String(), "report", "-").Out; strings.Contains(out, "dlq inspect") {
		t.Errorf("want no dlq inspect without dead letters:\n%s", out)
	}
}
