package report

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// topicWithLastHeartbeat returns the address of an audit topic. In it, billing works well through pod-b from the time
// 900 to 1500, which also serves payouts. The heartbeats of pod-a end with last, at a time. If last has a line, a copy
// of that follows in the index.
func topicWithLastHeartbeat(t *testing.T, last audittopic.Entry, at float64) string {
	t.Helper()
	const index = "audit" + audittopic.IndexSuffix
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "audit", index))

	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	l := new(logtest.Log)
	for i := range int64(100) {
		l.Member("pod-b").Deliver(float64(900+6*i), 10*i, 10*i+9, 1).Ack(float64(900+6*i)+0.25, "accept")
	}

	var records []*kgo.Record
	for _, line := range l.Lines() {
		records = append(records, &kgo.Record{
			Topic:     "audit",
			Value:     []byte(line),
			Timestamp: scanEventTime([]byte(line)),
		})
	}

	write := func(kind string, e audittopic.Entry, at float64) {
		e.V = 1
		e.Kind = kind
		value, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, &kgo.Record{Topic: index, Value: value, Timestamp: logtest.Time(at)})
	}

	last.Stream = "pod-a/1"
	line := last.Line
	last.Line = nil

	for now := 0.0; now < 2000; now += 10 {
		write(audittopic.KindHeartbeat, audittopic.Entry{
			Stream: "pod-b/1",
			Groups: []string{"billing", "payouts"},
		}, now)
		if now == at {
			write(audittopic.KindHeartbeat, last, now)
		}
		if now == at && line != nil {
			write(audittopic.KindControl, audittopic.Entry{Stream: last.Stream, Line: line}, now)
		}
	}

	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return "kafka://" + cluster.ListenAddrs()[0] + "/audit"
}

// A proxy that cannot reach the audit topic goes on serving, and the brokers cannot tell what it did in a past period.
func TestProxyFallsSilentBeforeAPastPeriod(t *testing.T) {
	t.Parallel()
	billing, mail := []string{"billing"}, []string{"mail"}
	const stop = `{"v":1,"type":"audit.control","id":"01","stream":{"id":"pod-a/1","seq":2},"time":{"event":"2026-01-15T09:00:00.000000Z"},"control":{"kind":"stop"}}`
	for name, c := range map[string]struct {
		last audittopic.Entry
		at   float64
		want findings.CheckResult
	}{
		"in the period":            {audittopic.Entry{Groups: billing}, 1300, findings.NotChecked},
		"just before it":           {audittopic.Entry{Groups: billing}, 1190, findings.NotChecked},
		"twenty minutes before":    {audittopic.Entry{Groups: billing}, 0, findings.NotChecked},
		"after it":                 {audittopic.Entry{Groups: billing}, 1450, findings.OK},
		"it has stopped":           {audittopic.Entry{Groups: billing, Stopped: true}, 0, findings.OK},
		"only a line says so":      {audittopic.Entry{Groups: billing, Line: []byte(stop)}, 0, findings.OK},
		"it is a replica of pod-b": {audittopic.Entry{Groups: []string{"payouts"}}, 1190, findings.NotChecked},
		"it serves another group":  {audittopic.Entry{Groups: mail}, 0, findings.OK},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"report", "-o", "json", "--from", topicWithLastHeartbeat(t, c.last, c.at),
				"--since", logtest.Time(1200).Format(time.RFC3339), "--until", logtest.Time(1400).Format(time.RFC3339)}
			for _, selection := range []string{"", "--group billing"} {
				d, _ := parse(t, clitest.RunWithStdin("", append(args, strings.Fields(selection)...)...))
				got := d.Topics[0].Checks
				if got[findings.Accounted] != c.want || got[findings.Succeeds] != c.want {
					t.Errorf("with %q: got %v, want %s for accounted and succeeds", selection, got, c.want)
				}
				listed := slices.ContainsFunc(d.Findings, func(f finding) bool {
					return f.Kind == findings.LogIncomplete
				})
				if listed && d.Checks[findings.Accounted] == findings.OK {
					t.Errorf("with %q: the whole report is accounted for, want not_checked beside a gap", selection)
				}
			}
		})
	}
}

func TestOnlyProxyOfAGroupIsSilentThroughoutAPastPeriod(t *testing.T) {
	t.Parallel()
	r := clitest.RunWithStdin("", "report", "--group", "mail", "--from",
		topicWithLastHeartbeat(t, audittopic.Entry{Groups: []string{"mail"}}, 0),
		"--since", logtest.Time(1200).Format(time.RFC3339), "--until", logtest.Time(1400).Format(time.RFC3339))
	if !strings.Contains(r.Out, `proxy "pod-a", which has stopped`) {
		t.Errorf("want the name of the silent proxy in:\n%s%s", r.Out, r.Err)
	}
}

// A member of the group may have begun to use it after its last heartbeat.
func TestSilentProxyOfAnotherGroupIsNamed(t *testing.T) {
	t.Parallel()
	r := clitest.RunWithStdin("", "report", "--group", "billing", "--from",
		topicWithLastHeartbeat(t, audittopic.Entry{Groups: []string{"mail"}}, 1300),
		"--since", logtest.Time(1200).Format(time.RFC3339), "--until", logtest.Time(1400).Format(time.RFC3339))
	if want := "not known to serve this group: pod-a"; !strings.Contains(r.Err, want) {
		t.Errorf("the warnings are %q, want %q in them", r.Err, want)
	}
}
