package page

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// tour is a visitor of the demo, who has not installed ackproxy and types only what is printed.
type tour struct {
	*testing.T
	demo                  *kafka.Process
	output                string // a file
	address, letterLink   string
	report, pause, resume string
}

func startTour(t *testing.T, args ...string) *tour {
	program, err := gateway.PlainProgram()
	must(t, err)
	output, err := os.Create(t.TempDir() + "/output")
	must(t, err)
	defer output.Close()
	v := &tour{T: t, output: output.Name()}
	v.demo, err = kafka.Start(program, append([]string{"demo"}, args...), kafka.ProcessOptions{Output: output, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() { v.demo.Stop(patience) })
	testkit.Within(t, patience, "the commands of the demo", func() bool { return strings.Contains(v.printed(), " resume ") })
	for line := range strings.Lines(v.printed()) {
		if link, isLink := strings.CutPrefix(line, "Dead letters: "); isLink {
			v.letterLink = strings.TrimSpace(link)
		}
		for word, into := range map[string]*string{"Web UI: ": &v.address, " report ": &v.report, " pause ": &v.pause, " resume ": &v.resume} {
			if strings.Contains(line, word) {
				*into = strings.TrimSpace(strings.TrimPrefix(line, "Web UI: "))
			}
		}
	}
	return v
}

func (v *tour) printed() string {
	text, err := os.ReadFile(v.output)
	must(v.T, err)
	return string(text)
}

func (v *tour) paste(command string) string {
	v.Helper()
	var errs strings.Builder
	shell := exec.CommandContext(v.Context(), "sh", "-c", command)
	shell.Dir, shell.Stderr = v.TempDir(), &errs
	out, err := shell.Output()
	if err != nil {
		v.Fatalf("%s: %v, want no error\n%s%s", command, err, out, &errs)
	}
	return string(out)
}

type totals struct{ Accepted, Released, Lag int64 }

// await returns the totals of the report once they pass a test.
func (v *tour) await(what string, ok func(totals) bool) (sum totals) {
	v.Helper()
	for deadline := time.Now().Add(3 * patience); ; time.Sleep(2 * time.Second) {
		var report struct{ Topics []totals }
		must(v.T, json.Unmarshal([]byte(v.paste(v.report+" -o json")), &report))
		sum = totals{}
		for _, t := range report.Topics {
			sum = totals{sum.Accepted + t.Accepted, sum.Released + t.Released, sum.Lag + t.Lag}
		}
		if ok(sum) {
			return sum
		}
		if time.Now().After(deadline) {
			v.Fatalf("the report has %+v, want %s", sum, what)
		}
	}
}

// failures returns the Releases for each 100 of the next Accepts.
func (v *tour) failures() int64 {
	from := v.await("anything", func(totals) bool { return true })
	to := v.await("more Accepts", func(now totals) bool { return now.Accepted >= from.Accepted+400 })
	return 100 * (to.Released - from.Released) / (to.Accepted - from.Accepted)
}

// fix pastes the first command of the report.
func (v *tour) fix() {
	text := v.paste(v.report)
	_, command, found := strings.Cut(text, "Fix: ")
	if !found || strings.Contains(text, "Lag: not known") || strings.Contains(text, "add --upstream") {
		v.Fatalf("want a report with the lag and a fix, got\n%s", text)
	}
	command, _, _ = strings.Cut(command, "\n")
	v.paste(command)
}

func TestTour(t *testing.T) {
	testenv.Needs(t, "Chromium")
	for name, args := range map[string][]string{"one proxy": nil, "three proxies with TLS": {"--proxies", "3", "--tls"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := startTour(t, args...)
			v.await("a backlog", func(now totals) bool { return now.Lag > 300 })
			before := v.failures()
			peak := v.await("a backlog", func(now totals) bool { return now.Lag > 350 })
			v.fix()
			low := v.await("half the lag", func(now totals) bool { return 2*now.Lag < peak.Lag })
			after := v.failures()
			t.Logf("Releases for 100 Accepts: %d, then %d. Lag: %d, then %d", before, after, peak.Lag, low.Lag)
			if 2*after > before {
				t.Error("want at most half the Releases after the fix")
			}
			page := browser(t, v.address)
			checkRuleIsInformation(t, page)
			checkChart(t, page)

			v.paste(v.pause + " --wait")
			paused := v.await("a backlog", func(now totals) bool { return now.Lag > low.Lag+300 }) // by then, the log has the last Accepts
			if later := v.await("more backlog", func(now totals) bool { return now.Lag > paused.Lag+300 }); later.Accepted != paused.Accepted {
				t.Errorf("the Accepts went from %d to %d in a pause, want no change", paused.Accepted, later.Accepted)
			}
			v.paste(v.resume)
			v.await("Accepts after the pause", func(now totals) bool { return now.Accepted > paused.Accepted+300 })
			v.paste(v.pause)
			must(t, v.demo.Signal(syscall.SIGINT))
			if err := v.demo.Wait(t.Context()); err != nil || strings.Contains(v.printed(), "SHARE_SESSION") {
				t.Errorf("Ctrl-C in a pause: %v, want the status 0 and no error of a session\n%s", err, v.printed())
			}
		})
	}
}

// checkRuleIsInformation checks that the demo's fix is stated once, and not as a problem.
func checkRuleIsInformation(t *testing.T, ctx context.Context) {
	until[bool](t, ctx, `!!document.querySelector('#limits [data-f=command]')?.textContent && document.querySelector('#proxies-marked').hidden`)
	rule := strings.Fields(eval(t, ctx, chromedp.Evaluate[string](`document.querySelector('#limits p').textContent`)))[1]
	if text := eval(t, ctx, chromedp.Evaluate[string](`document.querySelector('#first').innerText`)); strings.Count(text, rule) != 1 {
		t.Errorf("want the rule %s once on the first screen, got\n%s", rule, text)
	}
}

// tableSums adds up the rows of the table that a message of the server has. Rows by partition repeat those by pod.
const tableSums = `[...document.querySelectorAll('#series-rows > *')].reduce((sums, { item }) => {
	const name = { 'lag/beyond the log': 'lag (estimated minimum)', 'lag/now': 'lag now' }[item.name + '/' +
		item.detail] ?? item.name;
	if (name !== 'lag (estimated minimum)' && name !== 'lag now' && item.by === 'partition') return sums;
	sums[name] = item.values.map((n, i) => (sums[name]?.[i] ?? 0) + (n ?? 0));
	return sums;
}, {})`

// checkChart points at each column, and compares its values and the heights of its bars with the table.
func checkChart(t *testing.T, ctx context.Context) {
	until[bool](t, ctx, `!!document.querySelector('#lag-chart path.lag') && document.querySelector('#work-chart .label.limit')?.textContent.includes('removed')`)
	do(t, ctx, chromedp.Click("#freeze"))
	table := eval(t, ctx, chromedp.Evaluate[map[string][]int64](tableSums))
	centres := eval(t, ctx, chromedp.Evaluate[[][2]float64](
		`[...document.querySelectorAll('#work-chart .column')].map(e => e.getBoundingClientRect()).map(r => [r.x + r.width / 2, r.y + r.height / 2])`))
	if len(centres) < 4 || len(centres) != len(table["accepted"]) {
		t.Fatalf("the chart has %d columns, want the %d of the table", len(centres), len(table["accepted"]))
	}
	for column, at := range centres {
		do(t, ctx, chromedp.MouseClickXY(at[0], at[1]), chromedp.MouseEvent("mouseMoved", at[0], at[1]))
		shown := eval(t, ctx, chromedp.Evaluate[map[string]int64](
			`Object.fromEntries([...document.querySelectorAll('#chart-values b')].map(b => [b.previousElementSibling.textContent, +b.textContent.replaceAll(',', '')]))`))
		for _, name := range []string{"accepted", "released", "rejected", "lag (estimated minimum)", "lag now"} {
			if len(table[name]) != len(centres) {
				t.Fatalf("the table has %v for %s, want a value in each column", table[name], name)
			}
			if shown[name] != table[name][column] {
				t.Errorf("column %d: the chart has %d %s, want the %d of the table", column, shown[name], name, table[name][column])
			}
		}
	}
	perPixel := eval(t, ctx, chromedp.Evaluate[float64](`{
		const labels = [...document.querySelectorAll('#work-chart .value')], y = e => +e.getAttribute('y');
		+labels.at(-1).textContent.replaceAll(',', '') / (y(labels[0]) - y(labels.at(-1)));
	}`))
	for _, name := range []string{"accepted", "released", "rejected"} {
		heights := eval(t, ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(`[...document.querySelectorAll('#work-chart .%s')].map(e => +e.getAttribute('height'))`, name)))
		fits := func(height float64, n int64) bool {
			off := height - float64(n)/perPixel
			return off > -0.1 && off < 1.6
		}
		if !slices.EqualFunc(heights, table[name], fits) {
			t.Errorf("the bars for %s have the heights %v at %.2f records a pixel, want those of %v", name, heights, perPixel, table[name])
		}
	}
	checkNothingIsCut(t, ctx, "demo")
}
