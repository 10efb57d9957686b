package compat

import (
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestCompressedBacklogRollback goes to the last release and back with a compressed backlog. No line may be lost.
func TestCompressedBacklogRollback(t *testing.T) {
	t.Parallel()
	older, newer := lastRelease(t).program(t), current(t)
	rig := newAuditRig(t)
	rig.policies = "[]"
	rig.journalBytes = "1MiB"
	g := rig.startWith(newer, rig.unreachableSink())
	member, _ := rig.receive(g, "billing")
	producer := rig.connect(rig.broker, kgo.DefaultProduceTopic(sourceTopic), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for len(rig.compressedSegments()) < 2 {
		check(t, producer.ProduceSync(rig.ctx, &kgo.Record{}).FirstErr())
		check(t, member.PollFetches(rig.ctx).Err())
	}
	member.Close()
	check(t, g.Stop())
	output(t, "", newer, append([]string{"report"}, rig.compressedSegments()...)...)

	for _, program := range []string{older, newer} {
		check(t, rig.startWith(program, rig.topicSink()).Stop())
	}
	if inTopic, inFile := len(rig.topicLines()), len(lines(read(t, g.Audit))); inTopic != inFile {
		t.Errorf("the topic has %d of %d lines", inTopic, inFile)
	}
	rig.verify(newer, "--from", rig.topicURL())
}

func (r *auditRig) compressedSegments() []string {
	segments, err := filepath.Glob(filepath.Join(r.state(), "audit/audit/compressed-v1/kafka-*/*.jsonl.zst"))
	check(r.t, err)
	return segments
}
