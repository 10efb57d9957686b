package compat

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestStoredExport reads two exports of a release: one of a whole log, and one with a note about lines that had expired.
func TestStoredExport(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "export", func(t *testing.T, r release) {
		if *record == string(r) {
			recordExports(t, r)
		}
		rig := newAuditRig(t)
		whole := r.sample("export/whole.jsonl")
		if got, want := rig.verify(current(t), whole), len(lines(read(t, whole))); got != want {
			t.Errorf("the checkout reads %d of %d lines", got, want)
		}
		wantStories(t, current(t), sampleGroups, whole)
		if again := output(t, "", current(t), "audit", "export", whole); again != read(t, whole) {
			t.Errorf("the export of the export differs:\n%s", again)
		}

		expired := r.sample("export/expired.jsonl")
		if !strings.Contains(read(t, expired), `"kind":"absent","reason":"expired"`) {
			t.Fatal("the sample has no note")
		}
		// Without the note, the lines would be missing, and the status 1.
		out := output(t, "", current(t), "audit", "verify", "-o", "json", expired)
		if !strings.Contains(out, `"kind":"expired"`) {
			t.Errorf("the checkout has no doubt about the expired lines: %s", out)
		}
	})
}

func recordExports(t *testing.T, r release) {
	rig := newAuditRig(t)
	rig.run(r.program(t), rig.topicSink(), sampleGroups...)
	export := func(name string) {
		write(t, r.sample(name), output(t, "", r.program(t), "audit", "export", "--from", rig.topicURL()))
	}
	export("export/whole.jsonl")

	// Lines after the start line expire. That needs a note: a file may begin late, but may have no hole.
	starts := kadm.Offsets{}
	for _, stored := range rig.dump(auditTopic) {
		if strings.Contains(stored.Value, `"kind":"start"`) {
			starts.AddOffset(auditTopic, 1-stored.Partition, 1, -1)
		}
	}
	if other := starts.Sorted()[0].Partition; rig.cluster.PartitionInfo(auditTopic, other).HighWatermark == 0 {
		t.Fatal("all lines are in one partition: record again")
	}
	deleted, err := kadm.NewClient(rig.client).DeleteRecords(rig.ctx, starts)
	check(t, err)
	check(t, deleted.Error())
	export("export/expired.jsonl")
}

// releasedKinds are the findings of 0.4.0. The log report/audit.jsonl has a group for each.
var releasedKinds = []string{"blocked", "lost", "outlier", "lock_too_short", "repeated", "log_incomplete"}

// reportJSON has the parts of "report -o json" whose values a script may rely on.
type reportJSON struct {
	Findings []map[string]any
	Topics   []map[string]any
}

// TestStoredReport compares the JSON of report with what a release has printed for the same log. Each finding is still
// there, with all its fields. The counts are the same.
func TestStoredReport(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "report", func(t *testing.T, r release) {
		report := func(program string) string {
			return output(t, r.sample("report"), program, "report", "-o", "json", "audit.jsonl")
		}
		if *record == string(r) {
			write(t, r.sample("report/report.json"), report(r.program(t)))
		}
		storedText, text := read(t, r.sample("report/report.json")), report(current(t))
		wantAll(t, "report: field", jsonFields(t, storedText), jsonFields(t, text))

		var stored, now reportJSON
		check(t, json.Unmarshal([]byte(storedText), &stored))
		check(t, json.Unmarshal([]byte(text), &now))
		for _, kind := range releasedKinds {
			if !hasRow(stored.Findings, map[string]any{"kind": kind}, "kind") {
				t.Errorf("the sample has no finding %s", kind)
			}
		}
		for _, finding := range stored.Findings {
			if !hasRow(now.Findings, finding, "kind", "group", "topic", "proxy", "records") {
				t.Errorf("this finding is gone: %v\nThe checkout has %v", finding, now.Findings)
			}
		}
		for _, topic := range stored.Topics {
			if !hasRow(now.Topics, topic, "group", "topic", "delivered", "accepted", "released", "rejected", "refused", "held") {
				t.Errorf("these counts have changed: %v\nThe checkout has %v", topic, now.Topics)
			}
		}
	})
}

// hasRow reports whether one of the rows agrees with want in all keys.
func hasRow(rows []map[string]any, want map[string]any, keys ...string) bool {
	for _, row := range rows {
		agrees := true
		for _, key := range keys {
			agrees = agrees && reflect.DeepEqual(row[key], want[key])
		}
		if agrees {
			return true
		}
	}
	return false
}
