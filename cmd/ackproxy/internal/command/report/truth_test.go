package report

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// This file checks that the sentences about recorded logs are true.

func recordedLog(name string) string { return filepath.Join("testdata", "verdicts", name+".jsonl.zst") }

func reportOnRecordedLog(name string) clitest.Result {
	return clitest.RunWithStdin("", "report", "-o", "json", recordedLog(name))
}

// The log has one pod, whose consumer has restarted.
func TestSlowerMemberIsNamed(t *testing.T) {
	t.Parallel()
	d, _ := parse(t, reportOnRecordedLog("restart-in-outage"))
	notes := strings.Join(d.Notes, "\n")
	if !strings.Contains(notes, `Client "pod0-0" (member "`) || strings.Contains(notes, "pods") {
		t.Errorf("got the notes\n%s\nwant one that names the member, and none about pods", notes)
	}

	d, _ = parse(t, reportOnRecordedLog("healthy-file-in-use"))
	if notes := strings.Join(d.Notes, "\n"); strings.Contains(notes, "Hold time") {
		t.Errorf("got the notes\n%s\nwant none about hold times in a healthy log", notes)
	}
}

// Partition 0 has another leader, and went on. The opposite is in TestOutageOfOneSidecarIsNoPauseOfTheQueue of package
// findings.
func TestOutageNamesThePartitionThatStopped(t *testing.T) {
	t.Parallel()
	d, _ := parse(t, reportOnRecordedLog("restart-in-outage"))
	const want = `Deliveries from partition 1 of topic "orders" stopped for 3 min 6 s.`
	if got := d.Findings[0].Evidence; !slices.Equal(got, []string{want}) {
		t.Errorf("got the evidence %q, want %q", got, want)
	}
}

func TestRepeatedEndsWithTheLastRedelivery(t *testing.T) {
	t.Parallel()
	for deliveries, wantEnd := range map[int]float64{2: 11, 4: 51} {
		var l logtest.Log
		member := l.Member("pod-a")
		for count := 1; count < deliveries; count++ {
			member.Deliver(float64(20*count-19), 0, 9, count).Expire()
		}
		member.Deliver(float64(20*deliveries-19), 0, 9, deliveries).Ack(float64(20*deliveries-18), "accept")
		member.Deliver(900, 10, 19, 1).Ack(901, "accept")

		d, _ := parse(t, clitest.RunWithStdin(l.String(), "report", "-o", "json"))
		f := d.Findings[len(d.Findings)-1]
		if f.Kind != findings.Repeated || f.Records != 10 || f.Until.Sub(logtest.Time(wantEnd)).Abs() > time.Second {
			t.Errorf("%d deliveries: got %+v, want 10 repeated records until %v", deliveries, f, logtest.Time(wantEnd))
		}
	}
}

// The same pod is an outlier twice. The first finding has ended, and the second goes on.
func TestExampleLiesWithinItsFinding(t *testing.T) {
	t.Parallel()
	d, _ := parse(t, reportOnRecordedLog("thread-hangs-after-pod"))
	examples := map[bool]string{} // by whether the finding is ongoing
	for _, f := range d.Findings {
		if f.Kind == findings.Outlier && f.Example != nil {
			examples[f.Ongoing] = f.Example.String()
		}
	}

	// The first finding ends at 04:14:48, and the second begins at 04:16:33.
	if want := map[bool]string{false: "s10/0/965", true: "s10/0/2993"}; !maps.Equal(examples, want) {
		t.Errorf("got the examples %v, want %v: the last record that each finding covers", examples, want)
	}
}
