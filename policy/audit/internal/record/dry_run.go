package record

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// writeDryRuns appends a section that completes the decision before it. A record without dry runs keeps the form that
// earlier releases can read.
func (e *encoder) writeDryRuns(d *policy.Decision) {
	if d == nil || len(d.DryRuns) == 0 {
		return
	}

	e.writeByte(tagDryRuns)
	e.writeLength(len(d.DryRuns))
	prev := &policy.DryRun{}
	for i := range d.DryRuns {
		run := &d.DryRuns[i]
		e.writeStringUnlessRepeated(string(run.TopicID[:]), string(prev.TopicID[:]))
		e.writeVarint(int64(run.Partition))
		e.writeVarint(run.First)
		e.writeVarint(run.Last)
		e.writeByte(byte(run.From))
		e.writeByte(byte(run.To))
		e.writeVarint(int64(run.Delay))
		e.writeStringUnlessRepeated(run.Would, prev.Would)
		e.writeStringUnlessRepeated(run.Reason, prev.Reason)
		e.writeStringUnlessRepeated(run.Policy, prev.Policy)
		prev = run
	}
}

func (d *Decoder) readDryRuns() {
	var run policy.DryRun
	for range d.readLength() {
		copy(run.TopicID[:], d.readNullableBytes())
		run.Partition = int32(d.readVarint())
		run.First = d.readVarint()
		run.Last = d.readVarint()
		run.From = int8(d.readByte())
		run.To = int8(d.readByte())
		run.Delay = time.Duration(d.readVarint())
		run.Would = d.readStringOrRepeat(run.Would)
		run.Reason = d.readStringOrRepeat(run.Reason)
		run.Policy = d.readStringOrRepeat(run.Policy)
		d.decisionMemory.DryRuns = append(d.decisionMemory.DryRuns, run)
	}
}
