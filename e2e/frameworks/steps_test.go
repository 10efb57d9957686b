//go:build frameworks

package frameworks

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	backlog = 150
	// window is how long a limit stays, unless the backlog is gone earlier.
	window = time.Minute
)

// step is something that an operator does. Its function returns the purchases that it is about.
type step struct {
	name string
	run  func(*rig) purchases
}

type purchases struct {
	ids []string
	// from when each group was free to work on them
	proxiedFrom, directFrom time.Time
}

var (
	noRule        = step{name: "No rule", run: (*rig).produceBacklog}
	resume        = step{name: "`pause`, `resume`", run: func(r *rig) purchases { return r.pauseAndResume() }}
	resumeAtOnce  = step{name: "`pause`, `resume --no-ease`", run: resumeWithoutSlowStart}
	rateLimit     = step{name: "`rate_per_member: 2`", run: (*rig).limitRate}
	batchLimit    = step{name: "`max_records: 5`", run: (*rig).limitBatches}
	fitLock       = step{name: "`fit_lock`", run: func(r *rig) purchases { return r.underLimit("fit_lock: true") }}
	removal       = step{name: "`pause --pod`", run: (*rig).removePod}
	proxyRestart  = step{name: "Restart of the sidecars", run: (*rig).restartSidecars}
	redriveFailed = step{name: "`dlq redrive`", run: (*rig).redrive}

	allSteps = []step{
		noRule, resume, resumeAtOnce, rateLimit, batchLimit, fitLock, removal, proxyRestart, redriveFailed,
	}
)

func (r *rig) produceBacklog() purchases {
	now := time.Now()
	return purchases{ids: r.produce(backlog), proxiedFrom: now, directFrom: now}
}

// awaitWindow waits until the proxied group has finished some purchases, or the window has passed.
func (r *rig) awaitWindow(p purchases) {
	r.await("the end of the window", func() bool {
		return time.Since(p.proxiedFrom) > window || len(r.workOf(r.proxied, p.ids).finishedAt) == len(p.ids)
	})
}

// endSlowStart keeps one step from slowing the next.
func (r *rig) endSlowStart() { r.editRules("resume", r.proxied.name, "--no-ease") }

func resumeWithoutSlowStart(r *rig) purchases { return r.pauseAndResume("--no-ease") }

func (r *rig) pauseAndResume(resumeFlags ...string) purchases {
	r.editRules("pause", r.proxied.name, "--wait")
	p := r.produceBacklog()
	r.await("the direct group", func() bool { return len(r.workOf(r.direct, p.ids).finishedAt) == backlog })
	if finished := len(r.workOf(r.proxied, p.ids).finishedAt); finished > 0 {
		r.Errorf("the paused group has finished %d records, want none", finished)
	}

	p.proxiedFrom = time.Now()
	r.editRules(append([]string{"resume", r.proxied.name}, resumeFlags...)...)
	r.awaitWindow(p)
	r.endSlowStart()
	return p
}

// underLimit produces a backlog under a rule, and waits for the end of the window. The rule stays until the step ends.
func (r *rig) underLimit(action string) purchases {
	r.editRules("rules", "add",
		fmt.Sprintf("{name: limit, match: {group: %s, type: fetch}, do: {%s, ease: false}}", r.proxied.name, action))
	r.awaitEarlierFetches()
	p := r.produceBacklog()
	r.awaitWindow(p)
	return p
}

// awaitEarlierFetches lets the fetches end that were at the broker before a rule began. A pause with --wait knows when.
func (r *rig) awaitEarlierFetches() {
	r.editRules("pause", r.proxied.name, "--wait", "--no-ease")
	r.editRules("resume", r.proxied.name)
}

func (r *rig) limitRate() purchases {
	// The burst is two seconds. A fetch that already waits at the broker has got its share before.
	const perSecond, burstSeconds = 2, 4
	p := r.underLimit(fmt.Sprint("rate_per_member: ", perSecond))

	members := float64(podsPerGroup * r.app.threads)
	for i, at := range r.workOf(r.proxied, p.ids).finishedAt {
		took := at.Sub(p.proxiedFrom)
		if allowed := members * perSecond * (took.Seconds() + burstSeconds); float64(i+1) > allowed {
			r.Fatalf("%d records were finished after %s, want at most %.0f", i+1, took, allowed)
		}
	}
	return p
}

func (r *rig) limitBatches() purchases {
	const maxRecords = 5
	p := r.underLimit(fmt.Sprint("max_records: ", maxRecords))

	for _, e := range r.auditEvents(event.TypeAcquire) {
		records := 0
		for _, acquired := range e.Lease.Ranges {
			records += int(acquired.Last-acquired.First) + 1
		}
		if e.At().After(p.proxiedFrom) && records > maxRecords {
			r.Errorf("a delivery has %d records, want at most %d", records, maxRecords)
		}
	}
	return p
}

func (r *rig) removePod() purchases {
	removed := r.proxied.pods[0]
	r.ackproxy("pause", r.proxied.name, "--pod", removed.name, "--wait", "--admin", removed.sidecar.Admin)
	r.awaitMembers(r.proxied, podsPerGroup-1)

	p := r.produceBacklog()
	r.awaitFinished(p.ids)
	if finished := len(r.ledger.workOn(p.ids, removed.invoiceTopic).finishedAt); finished > 0 {
		r.Errorf("the removed pod has finished %d records, want none", finished)
	}

	r.endSlowStart()
	r.awaitMembers(r.proxied, podsPerGroup)
	return p
}

func (r *rig) restartSidecars() purchases {
	p := r.produceBacklog()
	r.await("the first invoice", func() bool { return len(r.workOf(r.proxied, p.ids).finishedAt) > 0 })
	for _, pod := range r.proxied.pods {
		noError(r, pod.sidecar.Stop())
		noError(r, pod.sidecar.Restart(r.Context()))
	}
	return p
}

// redrive lets purchases fail, and replays their dead letters. The direct group has none, and gets the same replayed
// records.
func (r *rig) redrive() purchases {
	const failing = 20
	r.setMaxInvoiceAge("0") // the broker refuses an invoice that has lingered
	ids := r.produce(failing)
	r.await("the dead letters", func() bool { return len(r.ledger.entries(r.deadLetterTopic())) >= failing })
	r.awaitSettled()
	r.setMaxInvoiceAge("3600000")

	now := time.Now()
	r.ackproxy("dlq", "redrive", "--bootstrap-server", r.cluster.Bootstrap(), "--topic", r.deadLetterTopic(),
		"--ignore-groups")
	return purchases{ids: ids, proxiedFrom: now, directFrom: now}
}

func (r *rig) setMaxInvoiceAge(millis string) {
	const setting = "message.timestamp.before.max.ms"
	topics := append(r.proxied.invoiceTopics(), r.direct.invoiceTopics()...)
	_, err := r.cluster.Admin().AlterTopicConfigs(r.Context(), []kadm.AlterConfig{{Name: setting, Value: &millis}},
		topics...)
	noError(r, err)

	r.await("the broker to have "+setting, func() bool {
		described, err := r.cluster.Admin().DescribeTopicConfigs(r.Context(), topics...)
		updated := 0
		for _, topic := range described {
			for _, config := range topic.Configs {
				if config.Key == setting && config.MaybeValue() == millis {
					updated++
				}
			}
		}
		return err == nil && updated == len(topics)
	})
}
