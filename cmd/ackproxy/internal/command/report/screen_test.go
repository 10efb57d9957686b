package report

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestReportFitsOneScreen(t *testing.T) {
	gaps := func(n int) func(*document) {
		return func(d *document) {
			for i := range n {
				proxy := fmt.Sprint("silent-", i)
				d.Findings = append(d.Findings, finding{
					Finding: findings.Finding{Kind: findings.LogIncomplete, Proxy: proxy, Text: proxy + " is silent."},
				})
			}
		}
	}

	for name, c := range map[string]struct {
		group  string
		change func(*document)
		once   []string
	}{
		"seven groups": {"", gaps(0), []string{"Not shown: ", "Backlog not checked", "pause payouts"}},
		"a few gaps":   {"", gaps(3), []string{"silent-0 is silent", "silent-2 is silent"}},
		"many gaps":    {"", gaps(100), []string{"silent-0 is silent", `more gaps, for proxies "silent-`}},
		"the same fix": {"thumbnails", func(d *document) {
			d.Findings = append(d.Findings, d.Findings...)
		}, []string{"Fix: "}},
		"a pause": {"paused", gaps(0), []string{`Rule "database-down" has paused`}},
		"many ended pauses": {"shipping", func(d *document) {
			ended := findings.Finding{
				Kind:   findings.Limited,
				Text:   "A pause has ended.",
				Causes: map[ledger.Cause]int64{event.ReasonRule: 0},
			}
			d.Findings = append(d.Findings, slices.Repeat([]finding{{Finding: ended}}, 40)...)
		}, []string{"  Accounting ", "Inspect: ", "Ended: A pause has ended.\nNot shown: ",
			" ended pauses or limits. --all"}},
		"a long wait": {"labels", func(d *document) {
			d.Groups[0].LongWait = &triage.LongWait{OldestWaitingMs: 90_000}
		}, []string{"Backlog: "}},
		"advice without a command": {"labels", func(d *document) {
			d.Findings = append(d.Findings, finding{
				Finding: findings.Finding{
					Kind:     findings.Slow,
					Advice:   "Raise the quota.",
					Evidence: slices.Repeat([]string{"Evidence."}, 40),
				},
			})
		}, []string{"Raise the quota."}},
		"an ongoing finding behind many ended ones": {"labels", func(d *document) {
			ended := findings.Finding{Kind: findings.Slow, Text: "It was slow."}
			ongoing := findings.Finding{Kind: findings.Slow, Text: "It is slow.", Ongoing: true}
			d.Findings = append(d.Findings, slices.Repeat([]finding{{Finding: ended}}, 40)...)
			d.Findings = append(d.Findings, finding{Finding: ongoing})
		}, []string{"It is slow."}},
		"a long name": {"labels", func(d *document) { d.Findings[0].Group = strings.Repeat("g", 249) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var d document
			out := clitest.RunWithStdin(sevenIncidents().String(), "report", "-", "-o", "json", "--group="+c.group).Out
			if err := json.Unmarshal([]byte(out), &d); err != nil {
				t.Fatal(err)
			}

			for _, f := range d.Findings {
				d.Report.Findings = append(d.Report.Findings, f.Finding)
			}

			d.Groups = triage.Groups(d.Report) // the JSON lacks the ranking
			c.change(&d)
			p := &printer{width: screenColumns - 1, now: d.To, oneScreen: true}
			text := p.captureOutput(func(p *printer) {
				p.printFittedScreen(&screen{document: &d, caveats: []string{"A doubt."}})
			})
			t.Log("\n" + text)

			if n := strings.Count(text, "\n"); n > 40 {
				t.Errorf("got %d lines, want at most 40", n)
			}

			for line := range strings.SplitSeq(text, "\n") {
				if len(line) > 120 && !strings.Contains(line, ": ackproxy ") {
					t.Errorf("want at most 120 columns: %s", line)
				}
			}

			for _, want := range append(c.once, "--full", "A doubt.") {
				if n := strings.Count(text, want); n != 1 {
					t.Errorf("got %q %d times, want it once", want, n)
				}
			}
		})
	}
}

func TestLoneProxyIsNamedOnlyInJSON(t *testing.T) {
	l := &logtest.Log{}
	var offset int64
	for at := 0.0; at < 300; at += 2 {
		for i, ack := range []string{"accept", "accept", "release"} {
			m := l.Member("gate")
			m.ID = fmt.Sprint("member-", i)
			m.Client = fmt.Sprint("worker-", i)
			m.Deliver(at, offset, offset+4, 1).Ack(at+0.1, ack)
			offset += 5
		}
	}

	text := clitest.RunWithStdin(l.String(), "report", "-").Out
	if !strings.Contains(text, "outlier (client worker-2)") || strings.Contains(text, " on gate") {
		t.Errorf("want the outlier without the name of the only proxy, got\n%s", text)
	}

	out := clitest.RunWithStdin(l.String(), "report", "-", "-o", "json").Out
	for _, want := range []string{`"cause":"worker-2 on gate"`, `"label":"worker-2 on gate"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the JSON lacks %s, want the same values as with several proxies", want)
		}
	}
}

func TestGroupAsArgumentGetsAHint(t *testing.T) {
	if r := clitest.RunWithStdin("", "report", "billing"); r.Status == 0 || !strings.Contains(r.Err, "--group NAME") {
		t.Errorf("got %+v, want a failure that names --group", r)
	}
}

func TestUsageErrorGetsNoGroupHint(t *testing.T) {
	r := clitest.RunWithStdin("", "report", "billing", "--since", "2026-01-02T10:00", "--until", "2026-01-01T10:00")
	if r.Status != 2 || strings.Contains(r.Err, "--group NAME") {
		t.Errorf("got %+v, want the status 2 without a hint about --group", r)
	}
}

func TestMostUrgentFindingsKeepTheirEvidence(t *testing.T) {
	d := document{Report: &findings.Report{}}
	for i := range 6 {
		d.Findings = append(d.Findings, finding{Finding: findings.Finding{
			Kind:     findings.Slow,
			Text:     fmt.Sprintf("Finding %d.", i),
			Evidence: slices.Repeat([]string{fmt.Sprintf("Evidence %d.", i)}, 8),
			Ongoing:  true,
		}})
	}

	p := &printer{width: screenColumns - 1, oneScreen: true}
	text := p.captureOutput(func(p *printer) { p.printFittedScreen(&screen{document: &d}) })
	for want, isShown := range map[string]bool{
		"Evidence 0.": true, "Evidence 1.": true, "Evidence 5.": false, "Finding 5.": true,
	} {
		if strings.Contains(text, want) != isShown || p.countTerminalRows(text) > screenRows {
			t.Errorf("want one screen that shows %q: %v, got\n%s", want, isShown, text)
		}
	}
}
