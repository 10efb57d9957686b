//go:build rules

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestRulesSlowStartOfFailingBacklog resumes groups whose whole backlog is rejected after retries. Slow start must not
// hold them at one record per fetch. The number of responses stands for the time, which depends on the machine's load.
func TestRulesSlowStartOfFailingBacklog(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	t.Run("released-once", func(t *testing.T) {
		rejectBacklog(t, c, "rules: []", 20_000, func(spec *client.Spec) { spec.Rejects = 100 })
	})
	t.Run("retry-rule", func(t *testing.T) {
		const rules = `rules: [{name: retry, match: {type: reject, delivery_count: 1..3}, do: {change: release, delay: 1s}}]`
		outage := filepath.Join(dir(t), "outage")
		noError(t, os.WriteFile(outage, nil, 0o600))
		rejectBacklog(t, c, rules, 300, func(spec *client.Spec) { spec.Outage = outage })
	})
}

// rejectBacklog gives each library a group behind the proxy, and a direct group. They take turns.
func rejectBacklog(t *testing.T, c *kafka.Cluster, rules string, records int, fail func(*client.Spec)) {
	r := newWideRulesRig(t, c, rules, false, 1)
	r.produceTo(records, 0)
	for _, kind := range []client.Kind{client.Python, client.Java} {
		for _, way := range []string{"direct", afterPause} {
			spec := r.worker(kind, group(t, c, string(kind)+"-"+way, kafkaDefaults), 0)
			spec.Work = 0
			fail(&spec)
			if way == afterPause {
				r.edit("pause", spec.Group, "--force")
			}
			member := start(t, spec)
			if way == afterPause {
				r.awaitLimit(event.KindLimited, event.ReasonRule, spec.Group)
				r.edit("resume", spec.Group)
			}

			testkit.Within(t, time.Minute, "the first acknowledgement", func() bool { return len(acks(time.Time{}, member)) > 0 })
			r.awaitSettled(spec.Group)
			all := acks(time.Time{}, member)
			responses := len(r.deliveries(spec.Group))
			t.Logf("%s: %d acknowledgements of %d records take %v, with %d responses through the proxy", spec.Group,
				len(all), records, all[len(all)-1].At.Sub(all[0].At).Round(100*time.Millisecond), responses)
			if responses > len(all)/4 {
				t.Errorf("%s: want at least four records in the average response", spec.Group)
			}
			noError(t, member.Stop())
		}
	}
}
