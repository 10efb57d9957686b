package compat

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// sampleGroups have each accepted the record in the samples of a rotated log and of an audit topic.
var sampleGroups = []string{"group-1", "group-2", "group-3"}

// TestStoredRotatedLog reads a signed log that a release has rotated and compressed. The checkout continues it, and
// takes turns with the last release.
func TestStoredRotatedLog(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "rotated", func(t *testing.T, r release) {
		if *record == string(r) {
			rig := newAuditRig(t)
			rig.run(r.program(t), rig.rotatingSink(), sampleGroups...)
			check(t, os.RemoveAll(r.sample("rotated")))
			check(t, os.CopyFS(r.sample("rotated"), os.DirFS(filepath.Join(rig.dir, "rotated"))))
		}
		rig := newAuditRig(t)
		check(t, os.CopyFS(filepath.Join(rig.dir, "rotated"), os.DirFS(r.sample("rotated"))))
		files := rig.rotatedFiles()
		if len(files) < 3 || !strings.HasSuffix(files[1], ".zst") {
			t.Fatalf("the sample is not rotated and compressed: %v", files)
		}
		got := rig.verify(current(t), files...)
		wantStories(t, current(t), sampleGroups, files...)
		stored := countLines(t, files)
		if got != stored {
			t.Errorf("the checkout reads %d of %d lines", got, stored)
		}

		programs, groups := rig.takeTurns(r, rig.rotatingSink())
		added := len(lines(read(t, rig.dir, "audit.jsonl")))
		for _, program := range programs {
			if got := rig.verify(program, rig.rotatedFiles()...); got != stored+added {
				t.Errorf("%s reads %d of %d lines", program, got, stored+added)
			}
			wantStories(t, program, append(groups, sampleGroups...), rig.rotatedFiles()...)
		}
	})
}

// countLines counts the lines of plain and compressed files.
func countLines(t *testing.T, files []string) (count int) {
	decoder, err := zstd.NewReader(nil)
	check(t, err)
	defer decoder.Close()
	for _, file := range files {
		text := []byte(read(t, file))
		if strings.HasSuffix(file, ".zst") {
			text, err = decoder.DecodeAll(text, nil)
			check(t, err)
		}
		count += len(lines(string(text)))
	}
	return count
}

// takeTurns lets the checkout continue the log of a release. If that is the last release, a rollback and another
// upgrade follow. It returns the programs that have run, and the groups that have accepted the record.
func (r *auditRig) takeTurns(author release, sink string) (programs, groups []string) {
	newer := current(r.t)
	r.run(newer, sink, "new")
	if author != lastRelease(r.t) {
		return []string{newer}, []string{"new"}
	}

	older := author.program(r.t)
	r.run(older, sink, "old")
	r.run(newer, sink, "back")
	return []string{newer, older}, []string{"new", "old", "back"}
}

// run starts a proxy, lets each group accept the record, and stops the proxy.
func (r *auditRig) run(program, sink string, groups ...string) {
	g := r.startWith(program, sink)
	for _, group := range groups {
		r.accept(g, group)
	}
	check(r.t, g.Stop())
}

func (r *auditRig) rotatingSink() string {
	check(r.t, os.MkdirAll(filepath.Join(r.dir, "rotated"), 0o755))
	return fmt.Sprintf("{type: file, path: %q, rotate: {max_bytes: 3KiB}}", filepath.Join(r.dir, "rotated", "audit.jsonl"))
}

func (r *auditRig) rotatedFiles() []string {
	files, err := filepath.Glob(filepath.Join(r.dir, "rotated", "audit.jsonl*"))
	check(r.t, err)
	return files
}

// TestStoredAuditTopic reads an audit topic of a release by its index. The checkout adds to both, and takes turns
// with the last release.
func TestStoredAuditTopic(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "topic", func(t *testing.T, r release) {
		if *record == string(r) {
			rig := newAuditRig(t)
			rig.run(r.program(t), rig.topicSink(), sampleGroups...)
			writeRecords(t, r.sample("topic/log.jsonl"), rig.dump(auditTopic))
			writeRecords(t, r.sample("topic/index.jsonl"), rig.dump(indexTopic))
		}
		rig := newAuditRig(t)
		stored := rig.restoreTopics(r)
		from := []string{"--from", rig.topicURL()}
		if got := rig.verify(current(t), from...); got != stored {
			t.Errorf("the checkout reads %d of %d lines", got, stored)
		}
		wantStories(t, current(t), sampleGroups, from...)
		if r == lastRelease(t) {
			for _, command := range []string{"explain orders/0/0", "audit verify"} {
				args := append(strings.Fields(command+" -o json"), from...)
				released := jsonFields(t, output(t, "", r.program(t), args...))
				wantAll(t, command+": field", released, jsonFields(t, output(t, "", current(t), args...)))
			}
		}

		// The source topic has a new id on this broker, and explain tells of one id. So the story starts again.
		programs, groups := rig.takeTurns(r, rig.topicSink())
		added := len(lines(read(t, rig.dir, "audit.jsonl")))
		for _, program := range programs {
			if got := rig.verify(program, from...); got != stored+added {
				t.Errorf("%s reads %d of %d lines", program, got, stored+added)
			}
			wantStories(t, program, groups, from...)
		}
	})
}

// restoreTopics creates the audit topic and its index from the samples, and returns the number of lines.
func (r *auditRig) restoreTopics(from release) int {
	settings := map[string]string{"message.timestamp.type": "LogAppendTime"}
	check(r.t, r.cluster.CreateTopic(auditTopic, auditPartitions, settings))
	check(r.t, r.cluster.CreateTopic(indexTopic, auditPartitions+2, settings))

	// An index counts only for the topic with its id, and a broker chooses the ids.
	id := r.cluster.TopicInfo(auditTopic).TopicID
	logID := fmt.Sprintf(`"log_id":%q`, base64.RawURLEncoding.EncodeToString(id[:]))
	index := readRecords(r.t, from.sample("topic/index.jsonl"))
	for i := range index {
		index[i].Value = regexp.MustCompile(`"log_id":"[^"]*"`).ReplaceAllString(index[i].Value, logID)
	}

	// The index comes first, because readers scan the lines that are older than it.
	r.produce(indexTopic, index)
	log := readRecords(r.t, from.sample("topic/log.jsonl"))
	r.produce(auditTopic, log)
	return len(log)
}

// wantStories checks that explain finds the Accept of each group, and has no complaint about an index.
func wantStories(t *testing.T, program string, groups []string, source ...string) {
	t.Helper()
	for _, group := range groups {
		args := append([]string{"explain", "orders/0/0", "--group", group}, source...)
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "accepted it") || strings.Contains(string(out), "index") {
			t.Errorf("%s %s: %v\n%s", program, args, err, out)
		}
	}
}
