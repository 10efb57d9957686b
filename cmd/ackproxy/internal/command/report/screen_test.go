package report

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
)

func TestReportFitsOneScreen(t *testing.T) {
	gaps := func(n int) func(*document) {
		return func(d *document) {
			for i := range n {
				proxy := fmt.Sprint("silent-", i)
				d.Findings = append(d.Findings, finding{Finding: findings.Finding{Kind: findings.LogIncomplete, Proxy: proxy, Text: proxy + " is silent."}})
			}
		}
	}
	for name, c := range map[string]struct {
		group  string
		change func(*document)
		once   []string
	}{
		"seven groups": {"", gaps(0), []string{"Not shown: ", "Not checked (keeps up)", "pause payouts"}},
		"a few gaps":   {"", gaps(3), []string{"silent-0 is silent", "silent-2 is silent"}},
		"many gaps":    {"", gaps(100), []string{"silent-0 is silent", "92 more gaps: silent-8"}},
		"the same fix": {"thumbnails", func(d *document) { d.Findings = append(d.Findings, d.Findings...) }, []string{"Fix: "}},
		"a pause":      {"paused", gaps(0), []string{"Rule database-down has paused"}},
		"a long name":  {"labels", func(d *document) { d.Findings[0].Group = strings.Repeat("g", 249) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var d document
			out := clitest.Reading(sevenIncidents().String(), "report", "-", "-o", "json", "--group="+c.group).Out
			if err := json.Unmarshal([]byte(out), &d); err != nil {
				t.Fatal(err)
			}
			for _, f := range d.Findings {
				d.Report.Findings = append(d.Report.Findings, f.Finding)
			}
			d.Groups = triage.Groups(d.Report) // the JSON lacks the ranking
			c.change(&d)
			p := &printer{width: screenColumns - 1, now: d.To, oneScreen: true}
			text := p.capture(func(p *printer) { p.screen(&screen{document: &d, doubts: []string{"A doubt."}}) })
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
