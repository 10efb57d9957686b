package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestStoredJournal starts the checkout on what a killed release has left: open intents, lines that no digest covers,
// and a backlog for Kafka that ends within a line.
func TestStoredJournal(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "killed", func(t *testing.T, r release) {
		if *record == string(r) {
			recordJournal(t, r)
		}
		rig := newAuditRig(t)
		check(t, os.CopyFS(rig.dir, os.DirFS(r.sample("killed"))))
		rig.adoptNodes()
		rig.fromOtherBoot = true
		for range 2 { // the second run must find nothing left to recover
			check(t, rig.startWith(current(t), rig.topicSink()).Stop())
		}
		rig.wantBothSinks(map[string]string{"answered": answered, "open-1": recovered, "open-2": recovered})
	})
}

func recordJournal(t *testing.T, r release) {
	rig := newAuditRig(t)
	g := rig.startWith(r.program(t), rig.unreachableSink())
	rig.accept(g, "answered")
	rig.killDuring(g, "open-1", "open-2")

	// A kill cannot be timed to fall within a write, so the beginning of one more line is added here.
	segments, err := filepath.Glob(filepath.Join(rig.state(), "audit/audit/kafka-"+auditTopic, "*.jsonl"))
	check(t, err)
	last := segments[len(segments)-1]
	backlog := read(t, last)
	line := lines(backlog)[1]
	write(t, last, backlog+line[:len(line)/2])

	check(t, os.RemoveAll(r.sample("killed")))
	check(t, os.CopyFS(r.sample("killed/state"), os.DirFS(rig.state())))
	write(t, r.sample("killed/audit.jsonl"), read(t, g.Audit))
}

// TestJournalRollback goes from the checkout to the last release and back, with and without the audit topic.
// The release need not know all that the checkout has journalled, so only the end counts: each acknowledgement has one
// line in each sink.
func TestJournalRollback(t *testing.T) {
	t.Parallel()
	older, newer := lastRelease(t).program(t), current(t)
	t.Run("after kills", func(t *testing.T) {
		t.Parallel()
		rig := newAuditRig(t)
		g := rig.startWith(newer, rig.unreachableSink())
		rig.accept(g, "new")
		rig.killDuring(g, "new-open")

		g = rig.startWith(older, rig.unreachableSink())
		rig.accept(g, "old")
		rig.killDuring(g, "old-open")

		g = rig.startWith(newer, rig.topicSink())
		rig.accept(g, "back")
		check(t, g.Stop())
		rig.wantBothSinks(map[string]string{
			"new": answered, "new-open": recovered, "old": answered, "old-open": recovered, "back": answered,
		})
	})
	t.Run("the release sends the backlog", func(t *testing.T) {
		t.Parallel()
		rig := newAuditRig(t)
		g := rig.startWith(newer, rig.unreachableSink())
		rig.accept(g, "new")
		check(t, g.Stop())

		g = rig.startWith(older, rig.topicSink())
		rig.accept(g, "old")
		check(t, g.Stop())
		rig.wantBothSinks(map[string]string{"new": answered, "old": answered})

		g = rig.startWith(newer, rig.topicSink())
		rig.accept(g, "back")
		rig.killDuring(g, "back-open")

		// Neither program may recover again what the other one has recovered.
		for _, program := range []string{older, newer, older, newer} {
			check(t, rig.startWith(program, rig.topicSink()).Stop())
		}
		rig.wantBothSinks(map[string]string{"new": answered, "old": answered, "back": answered, "back-open": recovered})
	})
}

// wantBothSinks checks the acknowledgements in the file and in the topic, and that signed digests cover every line.
func (r *auditRig) wantBothSinks(want map[string]string) {
	r.t.Helper()
	file := filepath.Join(r.dir, "audit.jsonl")
	wantAcks(r.t, "the file", strings.Split(strings.TrimSpace(read(r.t, file)), "\n"), want)
	wantAcks(r.t, "the topic", r.topicLines(), want)
	r.verify(current(r.t), file)
	r.verify(current(r.t), "--from", r.topicURL())
}
