package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// Plan is what Check needs to know of a configuration.
type Plan struct {
	Config
	Source  *Cluster // nil: not configured
	Targets []Cluster

	OmitPayload       bool // dead letters are small, whatever the size of their records
	IsCreateDefault   bool // the user has not chosen Create, and may lack the permission
	IsDeadLetterTopic func(topic string) bool
	IsRetryTopic      func(topic string) bool
}

// Cluster is a cluster to check.
type Cluster struct {
	Key       string // in the configuration
	Bootstrap string // for the commands in hints
	Options   func() ([]kgo.Opt, error)
	Templates map[string]string // names and templates of its dead-letter topics, by their keys in the configuration
}

// Check checks a plan against the real clusters, and changes nothing there. Errors are joined in err. notes say what
// could not be checked, or deserves a look. All of them are *policy.ConfigError.
func Check(ctx context.Context, plan Plan) (notes []error, err error) {
	c := &checker{plan: plan}
	if plan.Source != nil {
		c.connectAndCheck(ctx, plan.Source, func() { c.checkSourceReadable(ctx) })
	}

	for _, target := range plan.Targets {
		c.connectAndCheck(ctx, &target, func() {
			before := len(c.errs)
			c.checkTargetTopics(ctx, target.Templates)
			if len(c.errs) == before { // otherwise a refusal may only follow from a missing Write
				c.checkProducerID(ctx, target.Key)
			}
			c.checkHistoryTopic(ctx, target.Key)
		})
	}

	return c.notes, errors.Join(c.errs...)
}

// checker collects the results for several clusters.
type checker struct {
	plan          Plan
	maxBatchBytes map[string]int64 // largest batch of each source topic
	sourceTopics  []string         // the topics that share groups may read
	client        *kgo.Client      // of the cluster that is being checked
	bootstrap     string           // of the cluster that is being checked
	errs, notes   []error
}

func (c *checker) addError(key, problem, hint string) {
	c.errs = append(c.errs, &policy.ConfigError{Key: key, Problem: problem, Hint: hint})
}

func (c *checker) addNote(key, text string) {
	c.notes = append(c.notes, &policy.ConfigError{Key: key, Problem: text})
}

// connectAndCheck connects to a cluster. If that succeeds, it calls runChecks.
func (c *checker) connectAndCheck(ctx context.Context, cluster *Cluster, runChecks func()) {
	c.bootstrap = cluster.Bootstrap
	opts, err := cluster.Options()
	if err == nil {
		c.client, err = kgo.NewClient(opts...)
	}
	if err != nil {
		c.errs = append(c.errs, settings.PrefixErrorKey(cluster.Key, err))
		return
	}
	defer c.client.Close()

	if err := c.client.Ping(ctx); err != nil {
		c.addError(cluster.Key, notices.DescribeConnectError(err), "")
		return
	}
	runChecks()
}

func (c *checker) checkProducerID(ctx context.Context, key string) {
	if err := kafkaclient.CheckProducerID(ctx, c.client); err != nil {
		c.addError(key, err.Error(), "")
	}
}

func (c *checker) checkTargetTopics(ctx context.Context, templatesByKey map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(templatesByKey)) {
		if topic := templatesByKey[key]; strings.Contains(topic, "{") {
			c.checkTemplateTopics(ctx, key, topic)
		} else {
			c.checkTopicWritable(ctx, key, topic)
		}
	}
}

// checkTopicWritable finds out whether dead letters can be written to a topic.
func (c *checker) checkTopicWritable(ctx context.Context, configKey, topic string) {
	got, err := kafkaclient.Topic(ctx, c.client, topic)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition) && c.plan.Create != nil:
		c.addNote(configKey, topic+": write permission not checked, because the topic does not exist yet")
		earlierErrs := len(c.errs)
		c.checkTopicCreatable(ctx, configKey, topic, topic)
		if len(c.errs) == earlierErrs {
			c.addNote(configKey, topic+" will be created with its first dead letter"+creationHint)
		}
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		c.addError(configKey, topic+": "+notices.Cause(err), "create the topic, or remove the setting create")
	case err != nil:
		c.addError(configKey, topic+": "+notices.Cause(err), "")
	case !kafkaclient.Permits(got, kmsg.ACLOperationWrite):
		c.addError(configKey, topic+": there is no permission to write", "")
	default:
		c.checkTopicsForLossRisks(ctx, configKey, topic, topic)
	}
}

// checkTemplateTopics checks write access to all existing topics that match a template.
func (c *checker) checkTemplateTopics(ctx context.Context, configKey, template string) {
	all, err := c.listTopics(ctx)
	if err != nil {
		c.addError(configKey, template+": "+notices.Cause(err), "")
		return
	}

	var found, refused []string
	for i := range all {
		if t := &all[i]; t.Topic != nil && matchesTemplate(template, *t.Topic) {
			found = append(found, *t.Topic)
			if !kafkaclient.Permits(t, kmsg.ACLOperationWrite) {
				refused = append(refused, *t.Topic)
			}
		}
	}

	if c.plan.Create != nil && !c.checkTemplateCreatable(ctx, configKey, template, found) {
		return
	}

	c.checkTopicsForLossRisks(ctx, configKey, template, found...)
	switch {
	case len(found) == 0:
		text := template + ": write permission not checked, because no such topic exists yet, or the user cannot see it"
		if c.plan.Create == nil {
			text += ", and ackproxy does not create it, because create is off"
		}
		c.addNote(configKey, text)
	case len(refused) > 0:
		c.addError(configKey, abbreviateNames(refused)+": there is no permission to write", "")
	}
}

// checkSourceReadable finds out whether settings and records can be read.
func (c *checker) checkSourceReadable(ctx context.Context) {
	if err := groups.CheckAccess(ctx, c.client); err != nil {
		c.addError("source", "the brokers' settings cannot be read: "+notices.Cause(err)+assumedLimitWarning,
			"allow DescribeConfigs on the cluster")
	}

	c.checkGroupConfigAccess(ctx)
	all, err := c.listTopics(ctx)
	if err != nil {
		c.addError("source", "topics: "+notices.Cause(err), "")
		return
	}

	c.checkSourceBatchSizes(ctx, all)
	var refused []string
	unreadable := 0
	for i := range all {
		if t := &all[i]; t.Topic != nil && !kafkaclient.Permits(t, kmsg.ACLOperationRead) {
			unreadable++
			// the audit topic is only written
			isSource := !t.IsInternal && !kafkaclient.Permits(t, kmsg.ACLOperationWrite)
			if isSource {
				refused = append(refused, *t.Topic)
			}
		}
	}

	slices.Sort(refused)
	switch {
	case len(all) == 0:
		c.addNote("source", "read permission not checked, because there is no topic yet, or the user cannot see any")
	case unreadable == len(all):
		c.addError("source", "there is no permission to read any topic", "allow READ on the topics of the share groups")
	case len(refused) > 0:
		c.addNote("source", "there is no permission to read "+abbreviateNames(refused))
	}
}

const assumedLimitWarning = "; the delivery limit is then unknown, and last delivery attempts get uncertain dead letters"

// checkGroupConfigAccess tries a made-up group, because only clients know the real names. Those may have ACLs of their
// own, so a refusal is a note.
func (c *checker) checkGroupConfigAccess(ctx context.Context) {
	_, err := kafkaclient.Configs(ctx, c.client, kmsg.ConfigResourceTypeGroupConfig, "ackproxy-validate")
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		c.addNote("source", "group settings not checked, because only consumers know their groups; "+
			"the proxy logs a warning if it cannot read a group's delivery limit")
	}
}

// listTopics returns all topics, with the permitted operations.
func (c *checker) listTopics(ctx context.Context) ([]kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, err
	}
	return resp.Topics, nil
}

// abbreviateNames lists the first names, and counts the others.
func abbreviateNames(names []string) string {
	const maxListed = 3
	slices.Sort(names)
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
}
