package dlq

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/topics"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const keyMaxMessage = "max.message.bytes"

// maxTopicsInStatus leaves room for the rest of a status event. The log names all topics.
const maxTopicsInStatus = 3

func (c *Config) topicsConfig() topics.Config {
	config := topics.Config{MaxRecord: c.MaxRecord, OriginalTimestamp: c.OriginalTimestamp}
	if c.Create != nil {
		config.Create = &topics.Creation{
			Partitions: int32(c.Create.Partitions),
			Replicas:   int16(c.Create.Replication),
			Retention:  c.Create.Retention,
		}
	}
	return config
}

// firstBootstrap returns the address for commands that an operator is told to run.
func (c *Cluster) firstBootstrap() string {
	if len(c.Bootstrap) == 0 {
		return ""
	}
	return c.Bootstrap[0]
}

// newTopicKeepers returns a Keeper for each cluster, by its name.
func (p *Policy) newTopicKeepers() map[string]*topics.Keeper {
	keepers := map[string]*topics.Keeper{}
	for name, cluster := range p.config.targetClusters() {
		keepers[name] = topics.NewKeeper(topics.KeeperOptions{
			Config:       p.config.topicsConfig(),
			Bootstrap:    cluster.firstBootstrap(),
			Client:       func() *kgo.Client { return p.senders[name].Client() },
			IsLastChance: p.isLastChanceToWrite,
			OnRepair:     p.urgency.RetryNow,
			Tasks:        p.tasks,
			Log:          p.log,
			Notices:      p.notices,
			Now:          p.deps.Now,
		})
	}
	return keepers
}

// isLastChanceToWrite reports whether a dead letter is lost unless its topic takes it now.
func (p *Policy) isLastChanceToWrite() bool {
	isStopping := p.urgency.SkipsBackoff()
	if slices.Contains(p.config.OnFailure, Spool) {
		return isStopping && p.deps.Ephemeral
	}
	return isStopping || slices.Contains(p.config.OnFailure, Forward)
}

// inspectTopicFor compares create.retention with the topic that the dead letters of a delivery would go to. Old dead
// letters outlast a new limit even if no further one comes.
func (p *Policy) inspectTopicFor(d *policy.Delivery) {
	if p.config.Create == nil || p.config.Create.Retention == 0 || d.Topic == "" {
		return
	}

	deadLetter := letter.Letter{Group: d.Group, Topic: d.Topic}
	if d.Client != nil {
		deadLetter.Principal = d.Client.Principal.Name
	}
	if to, err := p.config.resolveDestination(&deadLetter); err == nil {
		p.topics[to.cluster].Inspect(to.topic)
	}
}

// listTopicProblems returns the first topics that need a change, and the number of the others.
func (p *Policy) listTopicProblems() (listed []proxystatus.TopicProblem, omitted int) {
	var all []proxystatus.TopicProblem
	for _, keeper := range p.topics {
		all = append(all, keeper.Problems()...)
	}

	rank := func(problem proxystatus.TopicProblem) int {
		if problem.Kind == proxystatus.TopicCompacted { // its dead letters wait
			return 0
		}
		return 1
	}
	slices.SortFunc(all, func(a, b proxystatus.TopicProblem) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Bootstrap, b.Bootstrap))
	})

	listed = all[:min(len(all), maxTopicsInStatus)]
	return listed, len(all) - len(listed)
}
