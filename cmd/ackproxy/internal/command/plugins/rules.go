package plugins

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
)

// runSamplesAgainstRules sends each sample once, since rules always decide alike.
func (t *trial) runSamplesAgainstRules(ctx context.Context, proxy *app.App) {
	r := t.report
	r.Path = "built-in rules"
	r.Decides = true

	for _, s := range samples {
		o, later, err := t.deliverAndAckSample(ctx, s)
		if err != nil {
			r.addProblem("%s: the check cannot continue, because of the embedded broker: %v", s.name, err)
			return
		}

		one := sampleResult{
			Request:      s.name,
			Carrier:      s.carrier.String(),
			Rounds:       1,
			Acknowledged: describeRequest(&o.Request, t.traffic.topic),
			Decided:      "forward",
			Answer:       describeBrokerResponse(o),
			Later:        later,
		}

		if o.Decision != nil {
			one.Decided = describeDecision(o.Decision)
		}
		r.Requests = append(r.Requests, one)
	}

	families, err := proxy.Metrics.Gather()
	if err != nil {
		r.addProblem("the matches cannot be counted: %v", err)
	}

	r.Matched = map[string]int{}
	for _, family := range families {
		for _, series := range family.Metric {
			forFetches := family.GetName() == "ackproxy_rule_fetches_total"
			for _, label := range series.Label {
				if label.GetName() != "rule" || (!forFetches && family.GetName() != "ackproxy_rule_records_total") {
					continue
				}
				matches := int(series.Counter.GetValue())
				r.Matched[label.GetValue()] += matches
				if forFetches && matches > 0 {
					r.LimitFetches = append(r.LimitFetches, label.GetValue())
				}
			}
		}
	}
}

// rulesSuccessSummary says what an ok stands for, and which rules the traffic has not reached.
func (r *trialReport) rulesSuccessSummary() string {
	idle := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Matched)), func(rule string) bool {
		return r.Matched[rule] > 0
	})
	text := fmt.Sprintf("the rules are valid, and %d of %d matched this traffic",
		len(r.Matched)-len(idle), len(r.Matched))
	if len(idle) > 0 {
		text += ". Not tried: " + strings.Join(idle, ", ") + " (-h shows how to change the traffic)"
	}
	return text
}
