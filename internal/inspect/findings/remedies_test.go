package findings

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"

	rulesfile "github.com/ackproxy/ackproxy/internal/rules"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// outage has two pods that release a share of their records from the time 100 on.
func outage(version, group string, releases float64) *Log {
	l, w := &Log{Version: version}, newTraffic(1)
	for _, pod := range []string{"pod-a", "pod-b"} {
		m := l.Member(pod)
		m.Group = group
		w.work(m, 0, 100, 2, 10, 0)
		w.work(m, 100, 200, 2, 10, releases)
	}
	return l
}

// badPod has three members, of which the first releases all records. place gives each its proxy and its names.
func badPod(place func(i int, m *Consumer)) *Log {
	l, w := &Log{Version: "0.8.0"}, newTraffic(1)
	for i, releases := range []float64{1, 0, 0} {
		m := l.Member(fmt.Sprint("pod-", i))
		place(i, &m)
		w.work(m, 0, 100, 2, 10, releases)
	}
	return l
}

func lateBatches() *Log {
	l, w := &Log{Version: "v1.0.0"}, newTraffic(1)
	for at := 0.0; at < 200; at += 25 {
		d := w.deliver(l.Member("pod-a"), at, 120)
		d.Expire()
		d.Ack(at+20, "accept", Refused)
	}
	return l
}

// expiredBatches has two batches whose locks expire. The first may be accepted late, which alone is no habit.
func expiredBatches(acceptsLate bool) *Log {
	l, w := &Log{Version: "0.8.0"}, newTraffic(1)
	first := w.deliver(l.Member("pod-a"), 0, 240)
	first.Expire()
	if acceptsLate {
		first.Ack(40, "accept", Refused)
	}
	w.deliver(l.Member("pod-a"), 40, 400).Expire()
	return l
}

type remedyCase struct {
	log          *Log
	kind         Kind
	rule, advice string
}

func remedyCases() map[string]remedyCase {
	const group, pause = `match: {group: "billing", type: fetch`, `}, do: {pause: true}}`
	gateway := func(also func(i int, m *Consumer)) *Log {
		return badPod(func(i int, m *Consumer) {
			m.Proxy = "gateway"
			m.Host = "10.0.0.1"
			also(i, m)
		})
	}

	paused := outage("0.8.0", "billing", 1)
	for _, pod := range []string{"pod-a", "pod-b"} {
		paused.Member(pod).Limited(201, 210, event.ReasonRule, PauseByRule)
	}

	return map[string]remedyCase{
		"all work fails":    {outage("0.8.0", "billing", 1), Failing, group + pause, "pauses the group"},
		"some work fails":   {outage("0.8.0", "billing", 0.5), Failing, "", ""},
		"already paused":    {paused, Failing, "", "whether processing would succeed now"},
		"a build named dev": {outage("dev", "billing", 1), Failing, group + pause, "pauses the group"},
		"a commit":          {outage("3c8a3d5f", "billing", 1), Failing, group + pause, "pauses the group"},
		"a pseudo-version":  {outage("v0.0.0-20260115-3c8a3d5f", "billing", 1), Failing, group + pause, ""},
		"an own low number": {outage("0.1.0", "billing", 1), Failing, group + pause, "pauses the group"},
		"a wildcard":        {outage("0.8.0", "bill*", 1), Failing, "", "No rule is suggested"},
		"YAML in a name": {outage("0.8.0", `a"}, #\`, 1), Failing,
			`match: {group: "a\"}, #\\", type: fetch` + pause, ""},
		"locks expire": {expiredBatches(false), Failing, "", ""},
		"one late batch": {expiredBatches(true), Failing, group + `}, do: {max_records: 50}}`,
			"acknowledged after"},
		"late batches": {lateBatches(), LockTooShort, group + `}, do: {max_records: 50}}`, "need no redeploy"},

		"a sidecar": {badPod(func(int, *Consumer) {}), Outlier, group + `, proxy: "pod-0"` + pause,
			"removes it from the group"},
		"a sidecar of several clients": {badPod(func(i int, m *Consumer) {
			m.Proxy = fmt.Sprint("pod-", i/2)
			m.Client = fmt.Sprint("worker-", i%2)
		}), Outlier, group + `, proxy: "pod-0", client_id: "worker-0"` + pause, ""},
		"alone on a gateway's replica": {badPod(func(i int, m *Consumer) { m.Host = fmt.Sprint("10.0.0.", i) }),
			Outlier, group + `, source: "10.0.0.0"` + pause, "another pod may get"},
		"its own client id": {gateway(func(i int, m *Consumer) { m.Client = fmt.Sprint("worker-", i) }),
			Outlier, group + `, client_id: "worker-0"` + pause, ""},
		"its own user": {gateway(func(i int, m *Consumer) { m.Principal = fmt.Sprint("User:", i) }),
			Outlier, group + `, principal: "User:0"` + pause, ""},
		"on a gateway's own machine": {gateway(func(i int, m *Consumer) {
			m.Host = []string{"127.0.0.1", "10.0.0.1", "10.0.0.2"}[i]
		}),
			Outlier, group + `, member: "member-of-pod-0"` + pause, "once the consumer restarts"},
		"only its id": {gateway(func(int, *Consumer) {}), Outlier, group + `, member: "member-of-pod-0"` + pause,
			"once the consumer restarts"},
	}
}

func (c remedyCase) finding(t *testing.T, name string) Finding {
	t.Helper()
	found := ofKind(reportOn(c.log.String(), ledger.Options{}, ledger.ExternalFacts{}), c.kind)
	if len(found) != 1 {
		t.Fatalf("%s: want one finding of the kind %s, got %+v", name, c.kind, found)
	}
	return found[0]
}

func TestSuggestedFetchRules(t *testing.T) {
	t.Parallel()
	ruleName := regexp.MustCompile(`^\{name: [a-z-]+-[0-9a-f]{4}, `)
	for name, c := range remedyCases() {
		f := c.finding(t, name)
		if got := ruleName.ReplaceAllString(f.Rule, ""); got != c.rule ||
			!strings.Contains(fmt.Sprint(f.Evidence, f.Advice), c.advice) {
			t.Errorf("%s:\n got %s (%s)\nwant %s (%s)", name, got, f.Advice, c.rule, c.advice)
		}
	}
}

func TestProxyAcceptsSuggestedFetchRules(t *testing.T) {
	t.Parallel()
	for name, c := range remedyCases() {
		if c.rule == "" {
			continue
		}
		f := c.finding(t, name)
		read, mistakes := rulesfile.Parse([]byte("rules:\n- " + f.Rule))
		if mistakes.Err() != nil || len(read) != 1 || string(read[0].Match.Group[0]) != f.Group {
			t.Errorf("%s: want one rule for the group %q from %s: %v", name, f.Group, f.Rule, mistakes.Err())
		}
	}
}

// A log without healthy work gets the pause, so a little healthy work must not take it away.
func TestOutageSoonAfterTheStartSuggestsAPause(t *testing.T) {
	t.Parallel()
	l := &Log{Version: "0.9.0"}
	for i, pod := range []string{"pod-a", "pod-b"} {
		m, w := l.Member(pod), newTraffic(1)
		m.Partition = i
		w.work(m, 0, 1, 1, 5, 0)
		w.work(m, 10, 35, 1, 10, 1)
	}

	r := expect(t, l, ledger.Options{}, ledger.ExternalFacts{}, "failing")
	if len(r.Findings) == 0 || !strings.Contains(fmt.Sprint(r.Findings[0].Remedy), "pause: true") {
		t.Errorf("the findings are %+v, want one that suggests a pause", r.Findings)
	}
}
