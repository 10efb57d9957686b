package compat

import (
	"encoding/json"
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
		check(t, rig.cluster.CreateTopic(historyTopic, 1, map[string]string{"cleanup.policy": "compact"}))
		rig.produce(historyTopic, readRecords(t, r.sample("history.jsonl")))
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
