package dlq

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

// Check checks a configuration against the real clusters. It checks that the clusters can be reached, that the
// dead-letter topics exist and can be written to, and that the source allows everything that the policy reads. For
// templates of topic names, it checks the matching topics that exist. Errors are joined in err. notes say what could
// not be checked. All of them are *policy.ConfigError.
func (c *Config) Check(ctx context.Context) (notes []error, err error) {
	k := &onlineChecker{config: c}
	if c.Source != nil {
		k.connectAndCheck(ctx, "source", c.Source, func() { k.checkSourceReadable(ctx) })
	}

	clusters := c.targetClusters()
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		cluster := clusters[name]
		k.connectAndCheck(ctx, clusterConfigKey(name), &cluster, func() {
			before := len(k.errs)
			k.checkTargetTopics(ctx, c.topicTemplatesByKey(name))
			if len(k.errs) == before { // otherwise a refusal may only follow from a missing Write
				k.checkProducerID(ctx, clusterConfigKey(name))
			}
			k.checkHistoryTopic(ctx, clusterConfigKey(name))
		})
	}

	return k.notes, errors.Join(k.errs...)
}

// topicTemplatesByKey returns the names and templates of the dead-letter topics in a cluster, by their keys in the
// configuration.
func (c *Config) topicTemplatesByKey(cluster string) map[string]string {
	topics := make(map[string]string)
	if cluster == "" {
		topics["topic"] = c.Topic
	}

	for i, r := range c.Rules {
		switch key := fmt.Sprintf("rules[%d]", i); {
		case r.Cluster != cluster:
		case r.Target == "":
			topics[key] = c.Topic
		default:
			topics[key+".topic"] = r.Target
		}
	}
	return topics
}

// onlineChecker collects the results for several clusters.
type onlineChecker struct {
	config        *Config
	maxBatchBytes map[string]int64 // largest batch of each source topic
	sourceTopics  []string         // the topics that share groups may read
	client        *kgo.Client
	errs, notes   []error
}

func (o *onlineChecker) addError(key, problem, hint string) {
	o.errs = append(o.errs, &policy.ConfigError{Key: key, Problem: problem, Hint: hint})
}

func (o *onlineChecker) addNote(key, text string) {
	o.notes = append(o.notes, &policy.ConfigError{Key: key, Problem: text})
}

// connectAndCheck connects to a cluster. If that succeeds, it calls runChecks.
func (o *onlineChecker) connectAndCheck(ctx context.Context, key string, c *Cluster, runChecks func()) {
	opts, err := c.Options()
	if err == nil {
		o.client, err = kgo.NewClient(opts...)
	}
	if err != nil {
		o.errs = append(o.errs, settings.PrefixErrorKey(key, err))
		return
	}
	defer o.client.Close()

	if err := o.client.Ping(ctx); err != nil {
		o.addError(key, describeConnectError(err), "")
		return
	}
	runChecks()
}

func (o *onlineChecker) checkProducerID(ctx context.Context, key string) {
	if err := kafkaclient.CheckProducerID(ctx, o.client); err != nil {
		o.addError(key, err.Error(), "")
	}
}

func (o *onlineChecker) checkTargetTopics(ctx context.Context, templatesByKey map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(templatesByKey)) {
		if topic := templatesByKey[key]; strings.Contains(topic, "{") {
			o.checkTemplateTopics(ctx, key, topic)
		} else {
			o.checkTopicWritable(ctx, key, topic)
		}
	}
}

// checkTopicWritable finds out whether dead letters can be written to a topic.
func (o *onlineChecker) checkTopicWritable(ctx context.Context, configKey, topic string) {
	got, err := kafkaclient.Topic(ctx, o.client, topic)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition) && o.config.Create != nil:
		o.addNote(configKey, topic+": write permission not checked, because the topic does not exist yet")
		earlierErrs := len(o.errs)
		o.checkTopicCreatable(ctx, configKey, topic, topic)
		if len(o.errs) == earlierErrs {
			o.addNote(configKey, topic+" will be created with its first dead letter"+creationHint)
		}
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		o.addError(configKey, topic+": "+notices.Cause(err), "create the topic, or remove the setting create")
	case err != nil:
		o.addError(configKey, topic+": "+notices.Cause(err), "")
	case !kafkaclient.Permits(got, kmsg.ACLOperationWrite):
		o.addError(configKey, topic+": there is no permission to write", "")
	default:
		o.checkTopicsForLossRisks(ctx, configKey, topic, topic)
	}
}

// checkTemplateTopics checks write access to all existing topics that match a template.
func (o *onlineChecker) checkTemplateTopics(ctx context.Context, configKey, template string) {
	all, err := o.listTopics(ctx)
	if err != nil {
		o.addError(configKey, template+": "+notices.Cause(err), "")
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

	if o.config.Create != nil && !o.checkTemplateCreatable(ctx, configKey, template, found) {
		return
	}

	o.checkTopicsForLossRisks(ctx, configKey, template, found...)
	switch {
	case len(found) == 0:
		text := template + ": write permission not checked, because no such topic exists yet, or the user cannot see it"
		if o.config.Create == nil {
			text += ", and ackproxy does not create it, because create is off"
		}
		o.addNote(configKey, text)
	case len(refused) > 0:
		o.addError(configKey, abbreviateNames(refused)+": there is no permission to write", "")
	}
}

// checkSourceReadable finds out whether settings and records can be read.
func (o *onlineChecker) checkSourceReadable(ctx context.Context) {
	if err := groups.CheckAccess(ctx, o.client); err != nil {
		o.addError("source", "the brokers' settings cannot be read: "+notices.Cause(err)+assumedLimitWarning,
			"allow DescribeConfigs on the cluster")
	}

	o.checkGroupConfigAccess(ctx)
	all, err := o.listTopics(ctx)
	if err != nil {
		o.addError("source", "topics: "+notices.Cause(err), "")
		return
	}

	o.checkSourceBatchSizes(ctx, all)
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
		o.addNote("source", "read permission not checked, because there is no topic yet, or the user cannot see any")
	case unreadable == len(all):
		o.addError("source", "there is no permission to read any topic", "allow READ on the topics of the share groups")
	case len(refused) > 0:
		o.addNote("source", "there is no permission to read "+abbreviateNames(refused))
	}
}

const assumedLimitWarning = "; the delivery limit is then unknown, and last delivery attempts get uncertain dead letters"

// checkGroupConfigAccess tries a made-up group, because only clients know the real names. Those may have ACLs of their
// own, so a refusal is a note.
func (o *onlineChecker) checkGroupConfigAccess(ctx context.Context) {
	_, err := kafkaclient.Configs(ctx, o.client, kmsg.ConfigResourceTypeGroupConfig, "ackproxy-validate")
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		o.addNote("source", "group settings not checked, because only consumers know their groups; "+
			"the proxy logs a warning if it cannot read a group's delivery limit")
	}
}

// listTopics returns all topics, with the permitted operations.
func (o *onlineChecker) listTopics(ctx context.Context) ([]kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, o.client)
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
