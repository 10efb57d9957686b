package compat

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

const historyTopic = "ackproxy-redrive.history"

// TestStoredHistory gives the checkout the history of a release that has returned the first of three dead letters.
// The last release then takes turns with the checkout. Each run has other flags, and so no position: only the history
// keeps it from returning a record again.
func TestStoredHistory(t *testing.T) {
	t.Parallel()
	eachReleaseWith(t, "history.jsonl", func(t *testing.T, r release) {
		var topic storedTopic
		check(t, json.Unmarshal([]byte(read(t, r.sample("letters.json"))), &topic))
		if *record == string(r) {
			recorded := redrive(t, r.program(t), storedTopic{Letters: topic.Letters[:1]})
			writeRecords(t, r.sample("history.jsonl"), recorded.dump(historyTopic))
		}
		rig := newRig(t)
		rig.createLetterTopic()
		rig.restoreHistory(r)
		run := func(program, command, filter string) set {
			return jsonFields(t, output(t, "", program, "dlq", command, "--bootstrap", rig.broker, "--topic", letterTopic, "--filter", filter, "-o", "json"))
		}

		rig.produceLetters(topic.Letters[:2])
		now := run(current(t), "redrive", "group=billing")
		rig.wantRecords(sourceTopic, "two")

		if r != lastRelease(t) {
			return
		}

		// The release must pass over a kind of entry that it may not know.
		run(current(t), "discard", "group=billing")

		rig.produceLetters(topic.Letters[2:])
		released := run(r.program(t), "redrive", "reason=client_reject")
		rig.wantRecords(sourceTopic, "two three")

		run(current(t), "redrive", "topic=orders")
		rig.wantRecords(sourceTopic, "two three")

		wantAll(t, "dlq redrive: field", released, now)
		wantAll(t, "dlq inspect: field", run(r.program(t), "inspect", "group=billing"), run(current(t), "inspect", "group=billing"))
	})
}

func (r *rig) restoreHistory(from release) {
	check(r.t, r.cluster.CreateTopic(historyTopic, 1, map[string]string{"cleanup.policy": "compact"}))
	r.produce(historyTopic, readRecords(r.t, from.sample("history.jsonl")))
}

// wantUnconfirmed runs a redrive that must skip the dead letters before a position that was made without the history.
func (r *rig) wantUnconfirmed(letters int, program string, args ...string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.ctx, program, args...)
	out, err := cmd.CombinedOutput()
	hasAdvice := strings.Contains(string(out), fmt.Sprintf(" %d skipped", letters)) && strings.Contains(string(out), "no_history")
	if cmd.ProcessState.ExitCode() != 1 || !hasAdvice {
		r.t.Fatalf("got %v, want exit code 1 for %d dead letters, and advice about no_history:\n%s", err, letters, out)
	}
}
