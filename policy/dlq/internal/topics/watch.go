package topics

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

const (
	// settingsMaxAge is how often the settings of a topic are read, while dead letters go there.
	settingsMaxAge = time.Minute
	// deniedSettingsMaxAge is longer, because brokers log each denial.
	deniedSettingsMaxAge = 5 * time.Minute

	// idleSettingsMaxAge ends the problem of a repaired topic that gets no dead letters. A Kafka client refreshes its
	// metadata as often, so an idle proxy adds little to the load of a cluster that fails.
	idleSettingsMaxAge = 5 * time.Minute

	// repairPollInterval is how often a topic that is missing or compacted is looked at, while dead letters wait for it.
	// Their own retries back off too far to notice a repair soon.
	repairPollInterval = 2 * time.Second
	// maxRetryGap is the time after its latest dead letter at which nothing waits for a topic any more.
	maxRetryGap = 2 * backoff.Max
)

func (k *Keeper) startReadLocked(t *topic) {
	if !t.isReadInProgress {
		t.isReadInProgress = k.options.Tasks.Run(func() { k.readAndReport(t, func() {}) })
	}
}

// readAndReport reads the settings of a topic, and logs their risks. It calls onRead as soon as Admit knows the result.
func (k *Keeper) readAndReport(t *topic, onRead func()) {
	defer k.watch(t)
	o := &k.options
	client := o.Client()
	ctx, cancel := kafkaclient.WithAttemptTimeout(o.Tasks.Context(), client, requestTimeout)
	defer cancel()

	byTopic, err := readSettings(ctx, client, t.name)
	settings := byTopic[t.name]
	k.recordSettings(t, settings, err)
	onRead()

	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		o.Notices.Send(o.Log.Warn().Str("topic", t.name), day,
			"dead-letter topic "+t.name+": it is not known whether it keeps dead letters (allow DescribeConfigs on it)")
	}

	risks := o.findRisks(o.Bootstrap, t.name, settings)
	if o.Notices.Allow("replicas of "+o.Bootstrap+"@"+t.name, deniedSettingsMaxAge) {
		if problem, hint := kafkaclient.ReplicaRisk(ctx, client, t.name, settings.values); problem != "" {
			risks = append(risks, risk{problem: problem, hint: hint})
		}
	}

	for _, r := range risks {
		o.Notices.Send(o.Log.Warn().Str("topic", t.name), time.Hour,
			fmt.Sprintf("dead-letter topic %s: %s (%s)", t.name, r.problem, r.hint))
	}
}

// recordSettings stores the result of a read. An outage changes nothing that is known.
func (k *Keeper) recordSettings(t *topic, settings topicSettings, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	t.isReadInProgress = false
	t.settingsReadAt = k.options.Now()
	switch now := t.settingsReadAt; {
	case err == nil:
		t.settingsDueAt = now.Add(settingsMaxAge)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		t.settingsDueAt = now.Add(deniedSettingsMaxAge)
	case errors.Is(err, kerr.UnknownTopicOrPartition): // it is gone, or so new that this broker does not know it
		t.settingsDueAt = now.Add(repairPollInterval)
	default:
		t.settingsDueAt = now.Add(settingsMaxAge)
		return
	}

	wasCompacted := t.isCompacted()
	t.problem = k.options.findProblem(k.options.Bootstrap, t.name, settings)
	if wasCompacted && !t.isCompacted() {
		k.options.OnRepair()
	}
}

// watch follows a topic for as long as it needs a repair, unless another goroutine does.
func (k *Keeper) watch(t *topic) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t.isWatched || !k.needsRepairLocked(t) {
		return
	}

	t.isWatched = k.options.Tasks.Run(func() {
		for k.options.Tasks.Sleep(backoff.Jitter(repairPollInterval)) && k.poll(t) {
		}
	})
}

// poll starts the request that is due for a watched topic. It returns false when the topic needs no more watching.
func (k *Keeper) poll(t *topic) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	switch {
	case !k.needsRepairLocked(t):
		t.isWatched = false
	case k.isMissedLocked(t):
		k.startLookupLocked(t)
	case t.isCompacted() && k.isNeededLocked(t), k.options.Now().Sub(t.settingsReadAt) >= idleSettingsMaxAge:
		k.startReadLocked(t)
	}
	return t.isWatched
}

func (k *Keeper) needsRepairLocked(t *topic) bool {
	if tracked, _ := k.topics.Peek(t.name); tracked != t { // evicted
		return false
	}
	return t.problem != nil || k.isMissedLocked(t)
}

// isMissedLocked reports whether dead letters wait for a topic that does not exist.
func (k *Keeper) isMissedLocked(t *topic) bool {
	return t.lookup.hasFailed() && errors.Is(t.lookup.err, kerr.UnknownTopicOrPartition) && k.isNeededLocked(t)
}

func (k *Keeper) isNeededLocked(t *topic) bool { return k.options.Now().Sub(t.neededAt) < maxRetryGap }
