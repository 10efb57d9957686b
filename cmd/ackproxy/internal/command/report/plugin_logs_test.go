package report

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// retriedLog has a batch that is accepted at each of the five attempts. The consumer of one more batch dies during its
// last attempt, which gets dead letters if isLost is false. Only Releases cause the redeliveries.
func retriedLog(isLost bool) []string {
	l := &logtest.Log{}
	m := l.Member("pod")
	at := 1.0
	for batch := range 6 {
		first := int64(10 * batch)
		attempts := min(batch+1, logtest.Limit)
		for count := 1; count < attempts; count++ {
			m.Deliver(at, first, first+9, count).Ack(at+1, "release")
			at += 2
		}

		last := m.Deliver(at, first, first+9, attempts)
		if batch < 5 {
			last.Ack(at+1, "accept")
		} else {
			last.Lapse(at+1, event.ReasonConnectionClosed)
			if !isLost {
				last.Line(event.TypeDeadLetter, at+1.5, `"dead_letters":[{"policy":"dlq","topic":"dlq.orders",`+
					`"state":"produced","payload":"full","delivery_count":5,"ranges":[{"first":50,"last":59}]}]`)
			}
		}
		at += 2
	}

	for i := range int64(8) {
		m.Deliver(at, 60+100*i, 159+100*i, 1).Ack(at+1, "accept")
		at += 10
	}
	return l.Lines()
}

var streamField = regexp.MustCompile(`"stream":\{[^}]*\}`)

// asPluginRun returns the events as the stream of one process of a plugin.
func asPluginRun(run string, lines ...[]string) string {
	var text strings.Builder
	for i, line := range slices.Concat(lines...) {
		text.WriteString(streamField.ReplaceAllString(line, fmt.Sprintf(`"stream":{"id":"pod/%s-plugin","seq":%d}`, run, i+1)))
	}
	return text.String()
}

// pluginOutages returns the logs of a plugin that has not got lines[first:end], by the cause.
func pluginOutages(lines []string, first, end int) map[string]string {
	control := func(fields string) []string {
		l := &logtest.Log{}
		l.Control("pod", scanEventTime([]byte(lines[end])).Sub(logtest.Start).Seconds(), fields)
		return l.Lines()
	}

	from := scanEventTime([]byte(lines[first-1])).Format(time.RFC3339Nano)
	missed := control(fmt.Sprintf(`"kind":"missed","outcomes":1,"from":%q`, from))
	start := control(`"kind":"start","previous":[{"ended":"cut_off","stream":"pod/a-plugin"}]`)
	return map[string]string{
		"overflow": asPluginRun("a", lines[:first], missed, lines[end:]),
		"restart":  asPluginRun("a", lines[:first]) + asPluginRun("b", start, lines[end:]),
	}
}

func reportOn(t *testing.T, log string, args ...string) (report findings.Report) {
	t.Helper()
	result := clitest.RunWithStdin(log, append([]string{"report", "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(result.Out), &report); err != nil {
		t.Fatalf("got %v, want a report\n%s", err, result.Err)
	}
	return report
}

func TestPluginOutageBlamesNoRecord(t *testing.T) {
	lines := retriedLog(false)
	if got := reportOn(t, asPluginRun("a", lines), "-"); got.Checks[findings.Accounted] != findings.OK {
		t.Fatalf("without an outage: got %v, want all records accounted for", got.Topics)
	}

	for first := 1; first < len(lines)-4; first++ {
		for end := first; end <= first+3; end++ {
			for cause, log := range pluginOutages(lines, first, end) {
				got := reportOn(t, log, "-")
				name := fmt.Sprintf("%s without lines[%d:%d]", cause, first, end)
				if slices.Contains(slices.Collect(maps.Values(got.Checks)), findings.OK) {
					t.Errorf("%s: got the checks %v, want none that is ok", name, got.Checks)
				}
				if balance := got.Topics[0].Balance; balance.Lost > 0 {
					t.Errorf("%s: got %+v, want no lost record", name, balance)
				}
				for _, f := range got.Findings {
					if f.Kind == findings.Lost || f.Kind == findings.Repeated {
						t.Errorf("%s: got %q %v, want no such finding", name, f.Text, f.Causes)
					}
				}
			}
		}
	}
}

func TestPluginOutageHidesNoEarlierLoss(t *testing.T) {
	lines := retriedLog(true)
	for cause, log := range pluginOutages(lines, len(lines)-2, len(lines)-1) {
		if got := reportOn(t, log, "-").Topics[0].Balance.Lost; got != 10 {
			t.Errorf("%s: got %d lost records, want 10", cause, got)
		}
	}
}

func TestPluginOutageThatIsLoggedAfterThePeriod(t *testing.T) {
	for cause, log := range pluginOutages(retriedLog(false), 2, 30) {
		got := reportOn(t, log, "-", "--until", logtest.Time(20).Format(time.RFC3339))
		if slices.Contains(slices.Collect(maps.Values(got.Checks)), findings.OK) {
			t.Errorf("%s: got the checks %v, want none that is ok", cause, got.Checks)
		}
	}
}

func TestBuiltinLogTakesPrecedence(t *testing.T) {
	lines := retriedLog(true)
	builtin := write(t, "own.jsonl", strings.Join(lines, ""))
	want := reportOn(t, "", builtin)

	logs := pluginOutages(lines, 29, 42) // the loss is in the gap
	logs["complete"] = asPluginRun("a", lines)
	logs["acks only"] = strings.ReplaceAll(logs["restart"], auditline.OfPlugin, auditline.AcksOnly)
	for name, log := range logs {
		copied := write(t, "copy.jsonl", log)
		for _, files := range [][]string{{builtin, copied}, {copied, builtin}} {
			if got := reportOn(t, "", files...); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %v:\n got %+v\nwant %+v", name, files, got, want)
			}
		}
	}

	if got := reportOn(t, logs["complete"], "-", builtin).Topics[0]; got.Delivered != want.Topics[0].Delivered {
		t.Errorf("with a pipe: got %d deliveries, want %d", got.Delivered, want.Topics[0].Delivered)
	}

	for _, part := range [][]string{lines[:6], lines[44:]} {
		got := reportOn(t, "", write(t, "part.jsonl", strings.Join(part, "")), write(t, "all.jsonl", logs["complete"]))
		if checks := fmt.Sprint(got.Checks); strings.Contains(checks, ":ok") {
			t.Errorf("with %d built-in events: got %s, want no ok, because only the plugin's log has the loss", len(part), checks)
		}
	}

	namesake := strings.NewReplacer("member-of-pod", "another", "billing", "shipping").Replace(logs["complete"])
	if got := reportOn(t, "", builtin, write(t, "other.jsonl", namesake)); len(got.Topics) != 2 {
		t.Errorf("with another proxy of the same name: got %d groups, want 2", len(got.Topics))
	}
}
