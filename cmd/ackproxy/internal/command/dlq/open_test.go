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

	run(`(?s)FAILED +OPEN +UNCONFIRMED .*client_reject +3 +3 +0 +0 +0 +0 +3h.*dlq redrive`, "inspect")
	run(`"oldest_open":"2.*"open":3`, "inspect", "-o", "json")
	run(`(?s)status +open.*history +ackproxy explain orders/0/0 --group billing`, "show")

	const note = `paid by hand: $(id) "T-1"`
	run(`Replayed 1 `, "redrive", "--filter", "offset=0")
	run(``, "discard", "--filter", "offset=1", "--note", note)
	run(`(?s)client_reject +3 +1 +0 +1 +1 +0 +3h.*`+regexp.QuoteMeta(
		"3 failed records = 1 open + 0 unconfirmed + 1 replayed + 1 discarded + 0 accepted later."), "inspect")
	run(`status +replayed to orders/0/0 by \S+ at 2\S+Z\n`, "show", "--filter", "state=replayed")
	run(`status +discarded by \S+ at 2\S+Z\n +note +`+regexp.QuoteMeta(note), "show", "--filter", "state=discarded")
	run(`No matching dead letters`, "inspect", "--filter", "state=accepted")

	run(`Replayed 1 `, "redrive", "--filter", "state=open")
	if out := run(`(?s)client_reject +3 +0 +0 +2 +1 +0 +- .*None of these dead letters is open`, "inspect"); strings.Contains(out, "dlq redrive") {
		t.Errorf("got a redrive command without open dead letters:\n%s", out)
	}

	run(`Replayed 1 `, "redrive", "--filter", "offset=1", "--include", "discarded")
	run(`status +discarded by .*, then replayed to orders/0/\d by `, "show", "--filter", "offset=1")
	run(`3 failed records = 0 open \+ 0 unconfirmed \+ 3 replayed \+ 0 discarded`, "inspect")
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
