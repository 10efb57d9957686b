package demo

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// demoLine matches the last line of "demo -o json": these keys, in this order, and no others.
var demoLine = regexp.MustCompile(`^\{"records":2000,"deliveries":\d+,"acks":\{"accept":\d+,"release":\d+,"reject":\d+\},` +
	`"carriers":\{"share_fetch":\d+,"share_acknowledge":\d+\},"verdicts":\{"accepted":\d+,"refused":\d+,"unknown":\d+\},` +
	`"client":\{"accept":\d+,"release":\d+,"reject":\d+\},` +
	`"dead_letters":\d+,"unlettered":0,"unaudited":0,"invented":0,"escapes":0,"match":true\}$`)

func TestDemoOnce(t *testing.T) {
	t.Parallel()
	var results [2]Result
	for i := range results {
		var out, errs bytes.Buffer
		if status := clitest.Execute([]string{"demo", "--once", "--records", "2000", "--seed", "5", "-o", "json"}, nil,
			&out, &errs); status != 0 {
			t.Fatalf("demo: got status %d, want 0\n%s%s", status, &out, &errs)
		}

		lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		last := lines[len(lines)-1]
		if !demoLine.MatchString(last) {
			t.Errorf("last line: got %s, want a match of %s", last, demoLine)
		}
		if errs.Len() > 0 {
			t.Errorf("standard error: %s", &errs)
		}
		if err := json.Unmarshal([]byte(last), &results[i]); err != nil {
			t.Fatal(err)
		}
	}

	r := results[0]
	if r.Acks.Accept == 0 || r.Acks.Release == 0 || r.Acks.Reject == 0 || r.Carriers.ShareFetch == 0 ||
		r.Carriers.ShareAcknowledge == 0 ||
		r.Verdicts.Refused == 0 || r.DeadLetters != r.Acks.Reject {
		t.Errorf("all types, both carriers, refusals and no topic accepts a dead letter for each reject wanted: %+v", r)
	}
	if results[1].Acks != r.Acks || results[1].Deliveries != r.Deliveries {
		t.Errorf("one seed, two results:\n%+v\n%+v", r, results[1])
	}
}

// lost drops or repeats the first acknowledgement in the audit log.
type lost struct {
	to    io.Writer
	twice bool
	done  bool
}

func (l *lost) Write(lines []byte) (int, error) {
	for line := range bytes.Lines(lines) {
		if !l.done && bytes.Contains(line, []byte(`"type":"share.ack"`)) {
			l.done = true
			if !l.twice {
				continue
			}
			l.to.Write(line)
		}
		l.to.Write(line)
	}
	return len(lines), nil
}

func TestDemoFaultsAreStatus1(t *testing.T) {
	t.Parallel()
	for name, twice := range map[string]bool{"unaudited": false, "invented": true} {
		t.Run(name, func(t *testing.T) {
			cmd := New()
			var out bytes.Buffer
			cmd.SetOut(&out)
			cmd.SetErr(io.Discard)

			err := runDemo(cmd, cli.FormatJSON, Options{Records: 100, Members: 2, Brokers: 1, Once: true,
				Between: func(w io.Writer) io.Writer { return &lost{to: w, twice: twice} }})
			var e *cli.ExitError
			if !errors.As(err, &e) || e.Status != cli.StatusNo {
				t.Errorf("%v: status 1 wanted", err)
			}

			var r Result
			if err := json.Unmarshal(out.Bytes(), &r); err != nil {
				t.Fatalf("parsing the result: %v: %s", err, &out)
			}
			if r.Match || (r.Unaudited > 0) == twice || (r.Invented > 0) != twice {
				t.Errorf("got %+v, want a mismatch (invented instead of unaudited: %t)", r, twice)
			}
		})
	}
}

func TestDemoStatus(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		result Result
		err    error
		want   int
	}{
		{Result{Match: true}, nil, 0},
		{Result{Escapes: 1}, nil, cli.StatusNo},
		{Result{Match: true}, errors.New("stuck"), cli.StatusNo},
	} {
		err := exitErrorForResult(c.result, c.err)
		var e *cli.ExitError
		if got := errors.As(err, &e); got != (c.want != 0) || got && e.Status != c.want {
			t.Errorf("%+v, %v: got %v, want status %d", c.result, c.err, err, c.want)
		}
	}
}

// With --tls, everything uses TLS, and no file is left behind.
func TestDemoTLS(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var out, errs bytes.Buffer
	if status := clitest.Execute([]string{"demo", "--once", "--records", "200", "--tls"}, nil, &out,
		&errs); status != 0 || errs.Len() > 0 {
		t.Fatalf("demo: got status %d, want 0 and no messages\n%s%s", status, &out, &errs)
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) > 0 {
		t.Errorf("temporary files: got %v (error %v), want none", left, err)
	}
}

func TestDemoText(t *testing.T) {
	t.Parallel()
	var out, errs bytes.Buffer
	if status := clitest.Execute([]string{"demo", "--once", "--records", "50"}, nil, &out, &errs); status != 0 {
		t.Fatalf("demo: got status %d, want 0\n%s%s", status, &out, &errs)
	}
	if !strings.Contains(out.String(), "The audit log is right") {
		t.Errorf("want a summary that says that the audit log is right, got\n%s", &out)
	}
}

func TestDemoMisused(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--records", "0"}, {"--records", "-1"}, {"--records", "many"}, {"--members", "0"}, {"--members", "33"},
		{"--brokers", "0"}, {"--brokers", "17"},
		{"--seed", "-1"}, {"-o", "yaml"}, {"--twice"}, {"now"},
	} {
		var out, errs bytes.Buffer
		if status := clitest.Execute(append([]string{"demo"}, args...), nil, &out, &errs); status != cli.StatusUsage ||
			errs.Len() == 0 || out.Len() > 0 {
			t.Errorf("%v: got status %d, %q and %q; want only a usage error", args, status, &out, &errs)
		}
	}
}

func TestDemoHelp(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	if status := clitest.Execute([]string{"demo", "-h"}, nil, &out, io.Discard); status != 0 ||
		!strings.Contains(out.String(), "ackproxy demo --once") {
		t.Errorf("help: got status %d, want 0 and an example: %s", status, &out)
	}
}
