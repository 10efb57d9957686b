package consumertest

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
	problem           string // why the run says nothing; if it is empty, the other fields are set
	perRecord         time.Duration
	missingKeysReason string   // why keys are missing or late even without faults, and the remedy; may be empty
	missingIDs        []string // ids without evidence, if they are so few that no sampling logger explains them
	wording           wording
}

// measureBaselineOnce runs the consumer without faults, unless that was done before. It always uses the embedded
// broker, so that the user's topic stays as the scenario has left it.
func (t *trial) measureBaselineOnce(ctx context.Context) *baseline {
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

	plain, err := runTrial(ctx, o)
	base := &baseline{}
	switch {
	case err != nil:
		base.problem = "a run without faults failed: " + err.Error()
	case plain.earlyEndReason != "":
		base.problem = "in a run without faults, " + plain.earlyEndReason
	case t.usesPrintedKeys() && t.work.sharesNoRecordWith(plain.work):
		base.problem = "in a run without faults, the consumer skipped the records that it knew. Reset it with --setup-command"
	default:
		base = plain.toBaseline()
	}

	if t.Baselines != nil {
		t.Baselines[traffic] = base
	}
	return base
}

// sharesNoRecordWith reports whether a later run has worked on none of the records that this evidence names.
func (w evidence) sharesNoRecordWith(later evidence) bool {
	for id := range later.counts {
		if w.counts[id] > 0 {
			return false
		}
	}
	return len(w.counts) > 0
}

// toBaseline describes a finished run without faults.
func (t *trial) toBaseline() *baseline {
	lines, _ := t.printed.evidenceLines()
	base := &baseline{perRecord: t.tracker.timePerRecord(t.timings.lastProgressAt), wording: newWording(lines)}
	all := t.tracker.nonPoisonRecords()
	missing := t.work.lostRecords(all, true)
	base.missingKeysReason = t.explainBaselineMissingKeys(missing)
	if len(missing) > 0 && 10*len(missing) <= len(all) && t.mayConsumerHaveSkipped(missing) {
		for _, e := range missing {
			base.missingIDs = append(base.missingIDs, e.ID)
		}
	}
	return base
}

// explainMissingKeys says why keys can be missing from the evidence of a scenario although no record is lost, or
// returns "".
func (b *baseline) explainMissingKeys(w evidence) string {
	named := func(id string) bool { return w.counts[id] > 0 }
	if len(b.missingIDs) > 0 && !slices.ContainsFunc(b.missingIDs, named) {
		return "" // the consumer drops the same records each time
	}
	return b.missingKeysReason
}
