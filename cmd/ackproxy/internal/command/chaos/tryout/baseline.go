package tryout

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Baselines keeps what runs without faults have shown, so that a consumer needs only one for all scenarios.
type Baselines map[chaos.Traffic]*baseline

// baseline is how the consumer behaves without faults. It is measured only if a verdict depends on it.
type baseline struct {
	problem   string // why the run says nothing; if it is empty, the other fields are set
	perRecord time.Duration
	mayLack   string   // why keys are missing or late even without faults, and the remedy; may be empty
	missing   []string // ids without evidence, if they are so few that no sampling logger explains them
	wording   wording
}

// baseline runs the consumer without faults, unless that was done before. It always uses the embedded broker, so that
// the user's topic stays as the scenario has left it.
func (t *trial) baseline(ctx context.Context) *baseline {
	traffic := t.Scenario.Traffic
	traffic.Poison = 0
	if known := t.Baselines[traffic]; known != nil {
		return known
	}
	o := t.Options
	o.Scenario = &chaos.Scenario{Traffic: traffic, Expect: t.Scenario.Expect}
	o.Records = slices.DeleteFunc(slices.Clone(o.Records), func(r Record) bool { return r.Poison })
	o.Upstream = nil
	if o.Output != nil {
		fmt.Fprintln(o.Output, "ackproxy: the consumer runs once more, without faults, for comparison")
	}
	plain, err := play(ctx, o)
	base := &baseline{}
	switch {
	case err != nil:
		base.problem = "a run without faults failed: " + err.Error()
	case plain.ended != "":
		base.problem = "in a run without faults, " + plain.ended
	case t.usesPrintedKeys() && t.work.remembered(plain.work):
		base.problem = "in a run without faults, the consumer skipped the records that it knew. Reset it with --setup-command"
	default:
		base = plain.summarize()
	}
	if t.Baselines != nil {
		t.Baselines[traffic] = base
	}
	return base
}

// remembered reports whether a later run has worked on none of the records that this evidence names.
func (w evidence) remembered(later evidence) bool {
	for id := range later.counts {
		if w.counts[id] > 0 {
			return false
		}
	}
	return len(w.counts) > 0
}

// summarize describes a finished run without faults.
func (t *trial) summarize() *baseline {
	lines, _ := t.printed.best()
	base := &baseline{perRecord: t.book.timePerRecord(t.clock.progress), wording: newWording(lines)}
	all := t.book.workable()
	missing := t.work.missing(all, true)
	base.mayLack = t.whyKeysLack(missing)
	if len(missing) > 0 && 10*len(missing) <= len(all) && t.skipsRecords(missing) {
		for _, e := range missing {
			base.missing = append(base.missing, e.ID)
		}
	}
	return base
}

// excuse says why keys can be missing from the evidence of a scenario although no record is lost, or returns "".
func (b *baseline) excuse(w evidence) string {
	named := func(id string) bool { return w.counts[id] > 0 }
	if len(b.missing) > 0 && !slices.ContainsFunc(b.missing, named) {
		return "" // the consumer drops the same records each time
	}
	return b.mayLack
}
