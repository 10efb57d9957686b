package report

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// A record was lost before the oldest line in the proxy's memory.
func TestBesideAProxy(t *testing.T) {
	l := &logtest.Log{Skew: time.Since(logtest.Start).Seconds() - 200}
	l.Member("pod").Deliver(-7200, 0, 0, 1).Ack(-7199, "accept")
	l.Member("pod").Deliver(0, 1, 1, 1).Ack(0.5, "reject")

	for i := int64(2); i <= 100; i++ {
		l.Member("pod").Deliver(float64(i), i, i, 1).Ack(float64(i)+0.5, "accept")
	}

	lines := l.Lines()
	rotated := write(t, "audit.jsonl", strings.Join(lines[50:190], ""))
	os.WriteFile(rotated+".1", []byte(strings.Join(lines[:50], "")), 0o600)

	for name, c := range map[string]struct {
		sinks        source.Sinks
		first, kinds string
	}{
		"rotated files": {
			source.Sinks{Files: []string{rotated}},
			"files " + rotated + "*, for the last hour.",
			"lost",
		},
		"a file that is behind": {
			source.Sinks{Files: []string{write(t, "a", strings.Join(lines[:2], ""))}},
			"proxy's audit files",
			"log_incomplete",
		},
		"another proxy's file": {
			source.Sinks{Files: []string{write(t, "a", healthy().String())}},
			"has no audit event of that process",
			"",
		},
		"no such file here": {
			source.Sinks{Files: []string{rotated + "x"}},
			"ackproxy report " + rotated + "x*",
			"",
		},
		"a topic": {
			source.Sinks{Topics: []string{"kafka://k:1/a"}},
			"9.5 s of events). For more history, run: ackproxy report --from kafka://k:1/a",
			"",
		},
	} {
		admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/sinks" {
				json.NewEncoder(w).Encode(c.sinks)
			} else {
				fmt.Fprint(w, strings.Join(lines[182:], ""))
			}
		}))
		defer admin.Close()

		first, _, _ := strings.Cut(clitest.InProcess(t, "report", "--admin", admin.URL).Out, "\n")
		d, kinds := parse(t, clitest.InProcess(t, "report", "--admin", admin.URL, "-o", "json"))
		if !strings.Contains(first, c.first) || kinds != c.kinds || d.Checks[findings.Accounted] == findings.OK {
			t.Errorf("%s: got %q, %v and %q; want %q, Accounted not ok, and %q",
				name, kinds, d.Checks, first, c.kinds, c.first)
		}
		if kinds == "lost" && d.Topics[0].Delivered != 100 {
			t.Errorf("deliveries in the last hour: got %d, want 100", d.Topics[0].Delivered)
		}
	}
}

// A report is the same whether or not lines are skipped, also about a hole among those.
func TestSkippingChangesNothing(t *testing.T) {
	t.Parallel()
	l := new(logtest.Log)
	groups := []string{"billing", `a"b`, `,"partition":1}`}
	for i := range int64(900) {
		m := l.Member("pod")
		m.Group = groups[i%3]
		m.Topic = []string{"orders", "jobs"}[i%2]
		m.Deliver(float64(i), i/6, i/6, 1).Ack(float64(i)+0.5, "accept")
	}

	whole := l.Lines()
	for name, lines := range map[string][]string{
		"whole":                  whole,
		"a hole in other lines":  slices.Delete(slices.Clone(whole), 1402, 1404),
		"a hole into the period": slices.Delete(slices.Clone(whole), 100, 1300),
	} {
		for _, wanted := range []selection{
			{group: groups[0]},
			{group: groups[1]},
			{topic: "orders"},
			{from: logtest.Time(300), until: logtest.Time(800)},
		} {
			report := func(parsed selection) *findings.Report {
				a := &analysis{groups: map[string]bool{}, topics: map[string]bool{}}
				a.Analyzer = findings.New(ledger.Options{
					Group: wanted.group,
					Topic: wanted.topic,
					Since: logtest.Time(600),
					Until: wanted.until,
				})

				parsing := startPipeline(parsed, a.addParsedLine)
				for _, line := range lines {
					parsing.addLines([]byte(line))
				}

				parsing.flushAndWait()
				return a.Snapshot(ledger.ExternalFacts{})
			}

			got, want := report(wanted), report(selection{})
			if (got.Checks[findings.Accounted] == findings.OK) != (name == "whole") {
				t.Errorf("%s, %+v: got %v, want Accounted ok only for the whole log", name, wanted, got.Checks)
			}

			// otherwise only one knows the offsets before the hole
			sameLines := wanted.from.IsZero() || name != "a hole into the period"
			if sameLines && (!reflect.DeepEqual(got.Topics, want.Topics) ||
				!reflect.DeepEqual(got.Findings, want.Findings) || got.Lines != want.Lines) {
				t.Errorf("%s, %+v:\n%+v\nwant\n%+v", name, wanted, got, want)
			}
		}
	}
}

func TestSilentLogIsNamed(t *testing.T) {
	now := time.Now()
	old := now.Add(-33 * time.Minute)
	if got := (&analysis{last: old}).staleLogWarning(now); !strings.Contains(got, "no event for 33 min") {
		t.Errorf("an old log: got %q, want a warning about 33 min", got)
	}

	for name, a := range map[string]*analysis{
		"fresh":          {last: now.Add(-time.Minute)},
		"empty":          {},
		"about the past": {last: old, until: old},
	} {
		if got := a.staleLogWarning(now); got != "" {
			t.Errorf("%s: got %q, want no warning", name, got)
		}
	}
}
