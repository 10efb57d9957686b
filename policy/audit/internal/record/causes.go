package record

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// writeCausesAndRules appends a section with the causes and rules of the decision before it. A record without any keeps
// the form that earlier releases can read.
func (e *encoder) writeCausesAndRules(d *policy.Decision) {
	if d == nil || !hasCausesOrRules(d) {
		return
	}

	e.writeByte(tagCausesAndRules)
	rule := ""
	for i := range d.Partitions {
		if p := &d.Partitions[i]; wasTouchedByPolicy(p) {
			for j := range p.Pieces {
				piece := &p.Pieces[j]
				e.writeByte(byte(piece.Cause))
				e.writeStringUnlessRepeated(piece.Rule, rule)
				rule = piece.Rule
			}
		}
	}

	for i := range d.DryRuns {
		e.writeStringUnlessRepeated(d.DryRuns[i].Rule, rule)
		rule = d.DryRuns[i].Rule
	}

	for i := range d.Trail {
		step := &d.Trail[i]
		e.writeByte(byte(step.Cause))
		e.writeLength(len(d.Rules[step.Policy]))
		for _, name := range d.Rules[step.Policy] {
			e.writeString(name)
		}
	}
}

func hasCausesOrRules(d *policy.Decision) bool {
	for i := range d.Partitions {
		for j := range d.Partitions[i].Pieces {
			if piece := &d.Partitions[i].Pieces[j]; piece.Cause != policy.NoCause || piece.Rule != "" {
				return true
			}
		}
	}
	return len(d.Rules) > 0 ||
		slices.ContainsFunc(d.Trail, func(s policy.Step) bool { return s.Cause != policy.NoCause }) ||
		slices.ContainsFunc(d.DryRuns, func(r policy.DryRun) bool { return r.Rule != "" })
}

func (d *Decoder) readCausesAndRules() {
	out := &d.decisionMemory
	rule := ""
	for i := range out.Partitions {
		for j := range out.Partitions[i].Pieces {
			piece := &out.Partitions[i].Pieces[j]
			piece.Cause = policy.Cause(d.readByte())
			rule = d.readStringOrRepeat(rule)
			piece.Rule = rule
		}
	}

	for i := range out.DryRuns {
		rule = d.readStringOrRepeat(rule)
		out.DryRuns[i].Rule = rule
	}

	for i := range out.Trail {
		step := &out.Trail[i]
		step.Cause = policy.Cause(d.readByte())
		for range d.readLength() {
			if out.Rules == nil {
				out.Rules = map[string][]string{}
			}
			out.Rules[step.Policy] = append(out.Rules[step.Policy], d.readInternedString())
		}
	}
}
