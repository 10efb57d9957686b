package compat

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestStoredBacklogs starts the checkout on what a release has left that was killed while two of its sinks were down: a
// backlog for standard output, one for Kafka, and an open request in each form that the file "records" has.
func TestStoredBacklogs(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "backlogs", func(t *testing.T, r release) {
		if *record == string(r) {
			recordBacklogs(t, r)
		}
		journal := r.sample("backlogs/state/audit/audit")
		for _, sink := range []string{"stdout", "kafka-" + auditTopic} {
			if !strings.Contains(backlogOf(t, journal, sink), `"type":"share.ack"`) {
				t.Fatalf("the sample has no acknowledgement in the backlog of %s", sink)
			}
		}
		tags := openRecordTags(read(t, journal, "records"))
		writesPlain := r == "6424cee" // the only release with that form
		if !slices.Contains(tags, generalRequest) || slices.Contains(tags, plainRequest) != writesPlain {
			t.Fatalf("the sample lacks a form of a request: its open records have the tags %v", tags)
		}

		rig := newAuditRig(t)
		rig.policies = "[]"
		check(t, os.CopyFS(rig.dir, os.DirFS(r.sample("backlogs"))))
		rig.adoptNodes()
		rig.fromOtherBoot = true
		stdout := filepath.Join(rig.dir, "stdout.jsonl")
		program := redirected(t, current(t), stdout)
		for range 2 { // the second run must find nothing left to recover
			check(t, rig.startWith(program, rig.topicSink(), "--audit", "stdout").Stop())
		}
		want := map[string]string{"answered": answered, "open-plain": recovered, "open-general": recovered}
		rig.wantBothSinks(want)
		wantAcks(t, "standard output", lines(read(t, stdout)), want)
		rig.verify(current(t), stdout)
	})
}

func recordBacklogs(t *testing.T, r release) {
	rig := newAuditRig(t)
	rig.policies = "[]" // with a policy, no request is plain
	rig.ackTypes = map[string]kgo.AckStatus{"open-general": kgo.AckRenew}
	g := rig.startWith(redirected(t, r.program(t), "/dev/full"), rig.unreachableSink(), "--audit", "stdout")
	rig.accept(g, "answered")
	testkit.Eventually(t, "the backlog of standard output", func() bool {
		return strings.Contains(backlogOf(t, filepath.Join(rig.state(), "audit/audit"), "stdout"), `"type":"share.ack"`)
	})
	rig.killDuring(g, "open-plain", "open-general")

	check(t, os.RemoveAll(r.sample("backlogs")))
	check(t, os.CopyFS(r.sample("backlogs/state"), os.DirFS(rig.state())))
	write(t, r.sample("backlogs/audit.jsonl"), read(t, g.Audit))
}

// redirected returns a script that runs a program with its standard output appended to a file.
func redirected(t *testing.T, program, file string) string {
	script := filepath.Join(t.TempDir(), "ackproxy")
	testkit.WriteProgram(t, script, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\" >>'%s'\n", program, file))
	return script
}

func backlogOf(t *testing.T, journal, sink string) (text string) {
	segments, err := filepath.Glob(filepath.Join(journal, sink, "*.jsonl"))
	check(t, err)
	for _, segment := range segments {
		text += read(t, segment)
	}
	return text
}

// The first bytes of the two forms of a request.
const (
	generalRequest byte = 1
	plainRequest   byte = 50
)

// openRecordTags returns the first byte of each record that has no line yet, in version 1 of the file "records".
func openRecordTags(file string) (tags []byte) {
	const headerSize, blockSize, recordAt = 1024, 256, 32
	for block := range slices.Chunk([]byte(file)[headerSize:], blockSize) {
		entry := binary.LittleEndian.Uint64(block)
		line := binary.LittleEndian.Uint64(block[8:])
		if entry != 0 && line == 0 {
			tags = append(tags, block[recordAt])
		}
	}
	return tags
}
