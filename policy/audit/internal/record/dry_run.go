package record

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// dryRuns appends a section that completes the decision before it. A record without dry runs keeps the form that earlier
// releases can read.
func (e *encoder) dryRuns(d *policy.Decision) {
	if d == nil || len(d.DryRuns) == 0 {
		return
	}
	e.byte(tagDryRuns)
	e.count(len(d.DryRuns))
	before := &policy.DryRun{}
	for i := range d.DryRuns {
		run := &d.DryRuns[i]
		e.repeated(string(run.TopicID[:]), string(before.TopicID[:]))
		e.int(int64(run.Partition))
		e.int(run.First)
		e.int(run.Last)
		e.byte(byte(run.From))
		e.byte(byte(run.To))
		e.int(int64(run.Delay))
		e.repeated(run.Would, before.Would)
		e.repeated(run.Reason, before.Reason)
		e.repeated(run.Policy, before.Policy)
		before = run
	}
}

func (d *Decoder) dryRuns() {
	var run policy.DryRun
	for range d.count() {
		copy(run.TopicID[:], d.nullable())
		run.Partition = int32(d.int())
		run.First = d.int()
		run.Last = d.int()
		run.From = int8(d.byte())
		run.To = int8(d.byte())
		run.Delay = time.Duration(d.int())
		run.Would = d.repeated(run.Would)
		run.Reason = d.repeated(run.Reason)
		run.Policy = d.repeated(run.Policy)
		d.decisionMemory.DryRuns = append(d.decisionMemory.DryRuns, run)
	}
}
