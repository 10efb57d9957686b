package dlq

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestOpenLettersInEachCommand(t *testing.T) {
	at := withLetters(t, 3)
	run := func(want string, args ...string) string {
		t.Helper()
		r := clitest.InProcess(t, append([]string{"dlq", args[0], "--bootstrap", at, "--topic", "dlq.orders"}, args[1:]...)...)
		if r.Status != 0 || !regexp.MustCompile(want).MatchString(r.Out) {
			t.Errorf("%v: got %+v, want %s", args, r, want)
		}
		return r.Out
	}

	run(`(?s)^OPEN +OLDEST OPEN .*\n3 +3h.*dlq redrive`, "inspect")
	run(`"oldest_open":"2.*"open":3`, "inspect", "-o", "json")
	run(`(?s)status +open.*history +ackproxy explain orders/0/0 --group billing`, "show")

	const note = `paid by hand: $(id) "T-1"`
	run(`1 replayed`, "redrive", "--filter", "offset=0")
	run(``, "discard", "--filter", "offset=1", "--note", note)
	run(`\n1 +3h`, "inspect")
	run(`copy +orders/0/0\n`, "show", "--filter", "state=replayed")
	run(`note +`+regexp.QuoteMeta(note), "show", "--filter", "state=discarded")
	run(`no matching dead letters`, "inspect", "--filter", "state=accepted")

	run(`1 replayed`, "redrive", "--filter", "state=open")
	if out := run(`(?s)\n0 +- .*None of these dead letters is open`, "inspect"); strings.Contains(out, "dlq redrive") {
		t.Errorf("got a redrive command without open dead letters:\n%s", out)
	}
}

func TestWrongStatesAndNotes(t *testing.T) {
	for want, args := range map[string][]string{
		"open":        {"inspect", "--filter", "state=new"},
		"at most 500": {"discard", "--all", "--note", strings.Repeat("x", 501)},
		"line":        {"discard", "--all", "--note", "a\nb"},
	} {
		r := clitest.InProcess(t, append([]string{"dlq", args[0], "--bootstrap", "localhost:1", "--topic", "dlq.orders"}, args[1:]...)...)
		if r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("%.60q: got %+v, want exit code 2 and %q", args, r, want)
		}
	}
}
