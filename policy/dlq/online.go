package dlq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// controllerTimeout leaves time for the other checks. Brokers wait 30 s for a controller that has died silently.
const controllerTimeout = 10 * time.Second

// Check checks a configuration against the real clusters. It checks that the clusters can be reached, that the dead-letter topics exist and can be written to, and that the source allows everything that the policy reads. For templates of topic names, it checks the matching topics that exist. Errors are joined in err. notes say what could not be checked. All of them are *policy.ConfigError.
func (c *Config) Check(ctx context.Context) (notes []error, wrong error) {
	k := &checker{config: c}
	if c.Source != nil {
		k.cluster(ctx, "source", c.Source, func() { k.source(ctx) })
	}
	all := c.all()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		cluster := all[name]
		k.cluster(ctx, clusterKey(name), &cluster, func() {
			before := len(k.wrong)
			k.targets(ctx, c.targets(name))
			if len(k.wrong) == before { // otherwise a refusal may only follow from a missing Write
				k.producerID(ctx, clusterKey(name))
			}
			k.history(ctx, clusterKey(name))
		})
	}
	return k.notes, errors.Join(k.wrong...)
}

// targets returns the names and templates of the dead-letter topics in a cluster, by their keys in the configuration.
func (c *Config) targets(cluster string) map[string]string {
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

// checker collects the results for several clusters.
type checker struct {
	config       *Config
	sizes        map[string]int64 // largest batch of each source topic
	sources      []string         // the topics that share groups may read
	client       *kgo.Client
	wrong, notes []error
}

func (k *checker) add(key, problem, hint string) {
	k.wrong = append(k.wrong, &policy.ConfigError{Key: key, Problem: problem, Hint: hint})
}

func (k *checker) note(key, text string) {
	k.notes = append(k.notes, &policy.ConfigError{Key: key, Problem: text})
}

// cluster connects to a cluster. If that succeeds, it calls runChecks.
func (k *checker) cluster(ctx context.Context, key string, c *Cluster, further func()) {
	opts, err := c.Options()
	if err == nil {
		k.client, err = kgo.NewClient(opts...)
	}
	if err != nil {
		k.wrong = append(k.wrong, settings.Below(key, err))
		return
	}
	defer k.client.Close()
	if err := k.client.Ping(ctx); err != nil {
		k.add(key, unreached(err), "")
		return
	}
	further()
}

func (k *checker) producerID(ctx context.Context, key string) {
	if err := kafkaclient.CheckProducerID(ctx, k.client); err != nil {
		k.add(key, err.Error(), "")
	}
}

func (k *checker) targets(ctx context.Context, all map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if topic := all[key]; strings.Contains(topic, "{") {
			k.template(ctx, key, topic)
		} else {
			k.topic(ctx, key, topic)
		}
	}
}

// topic finds out whether dead letters can be written to a topic.
func (k *checker) topic(ctx context.Context, key, topic string) {
	got, err := kafkaclient.Topic(ctx, k.client, topic)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition) && k.config.Create != nil:
		k.note(key, topic+": write permission not checked, because the topic does not exist yet")
		k.creatable(ctx, key, topic, topic)
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		k.add(key, topic+": "+notices.Cause(err), "create the topic, or add the setting create")
	case err != nil:
		k.add(key, topic+": "+notices.Cause(err), "")
	case !kafkaclient.Permits(got, kmsg.ACLOperationWrite):
		k.add(key, topic+": there is no permission to write", "")
	default:
		k.keeps(ctx, key, topic, topic)
	}
}

// template checks write access to all existing topics that match a template.
func (k *checker) template(ctx context.Context, key, template string) {
	all, err := k.topics(ctx)
	if err != nil {
		k.add(key, template+": "+notices.Cause(err), "")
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
	if k.config.Create != nil {
		example := strings.NewReplacer(topicPlace, "ackproxy-validate", groupPlace, "ackproxy-validate").Replace(template)
		if !k.checkCreateForTemplate(ctx, key, template, example) && len(found) == 0 {
			k.add(key, template+": the user sees no such topic, and may not create one for any source topic", "allow Write and Create on these topics")
			return
		}
	}
	k.keeps(ctx, key, template, found...)
	switch {
	case len(found) == 0:
		text := template + ": write permission not checked, because no such topic exists yet, or the user cannot see it"
		if k.config.Create == nil {
			text += ", and ackproxy does not create it without the setting create"
		}
		k.note(key, text)
	case len(refused) > 0:
		k.add(key, few(refused)+": there is no permission to write", "")
	}
}

// checkCreateForTemplate returns false if the user may create neither the example nor a topic for any source.
func (k *checker) checkCreateForTemplate(ctx context.Context, key, template, example string) bool {
	earlierNotes := len(k.notes)
	if denied := k.creatable(ctx, key, template, example); !denied {
		return true
	}

	permitted, deniesAll := k.findCreatableTopic(ctx, template)
	if permitted != "" { // least privilege: the refusal of a made-up name says nothing
		k.notes = k.notes[:earlierNotes]
		k.creatable(ctx, key, template, permitted)
	}
	return !deniesAll
}

// findCreatableTopic tries the real names of a template, because each topic may have its own ACL. It returns a name
// that the user may create. deniesAll is false if the names are unknown.
func (k *checker) findCreatableTopic(ctx context.Context, template string) (name string, deniesAll bool) {
	if len(k.sources) == 0 || strings.Contains(template, groupPlace) {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.ValidateOnly = true
	for _, source := range k.sources {
		topic := strings.ReplaceAll(template, topicPlace, source)
		request.Topics = append(request.Topics, kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 1, ReplicationFactor: -1})
	}
	response, err := request.RequestWith(ctx, k.client)
	if err != nil || len(response.Topics) == 0 {
		return "", false
	}
	deniesAll = true
	for _, topic := range response.Topics {
		if topic.ErrorCode == 0 {
			return topic.Topic, false
		}
		if topic.ErrorCode == kerr.TopicAlreadyExists.Code {
			name = topic.Topic
		}
		deniesAll = deniesAll && topic.ErrorCode == kerr.TopicAuthorizationFailed.Code
	}
	return name, deniesAll
}

// creatable asks the broker whether a topic could be created. For a template, topic is an example. The broker reports
// missing permissions and unsuitable settings. Nothing is created.
func (k *checker) creatable(ctx context.Context, key, name, topic string) (denied bool) {
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	made, err := k.config.newTopic(topic).Create(ctx, k.client, true)
	if made.Fallback != "" {
		k.note(key, strings.Replace(made.Fallback, topic, name, 1))
	}
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		return false
	}
	text := name + ": it could not be created: " + notices.Cause(err)
	switch {
	case ctx.Err() != nil:
		k.add(key, name+": the controller has not confirmed whether it could be created", "if a broker has just failed, try again in a minute")
	case !errors.Is(err, kerr.TopicAuthorizationFailed):
		k.add(key, text, "")
	case name == topic:
		k.add(key, text, "allow CREATE on it")
	default: // each topic may have its own permissions
		k.note(key, text+", tested with the topic "+topic)
	}
	return errors.Is(err, kerr.TopicAuthorizationFailed)
}

// source finds out whether settings and records can be read.
func (k *checker) source(ctx context.Context) {
	if err := groups.CheckAccess(ctx, k.client); err != nil {
		k.add("source", "the brokers' settings cannot be read: "+notices.Cause(err)+assumedLimit, "allow DescribeConfigs on the cluster")
	}
	k.groupSettings(ctx)
	all, err := k.topics(ctx)
	if err != nil {
		k.add("source", "topics: "+notices.Cause(err), "")
		return
	}
	k.sourceSizes(ctx, all)
	var refused []string
	unreadable := 0
	for i := range all {
		if t := &all[i]; t.Topic != nil && !kafkaclient.Permits(t, kmsg.ACLOperationRead) {
			unreadable++
			isSource := !t.IsInternal && !kafkaclient.Permits(t, kmsg.ACLOperationWrite) // the audit topic is only written
			if isSource {
				refused = append(refused, *t.Topic)
			}
		}
	}
	slices.Sort(refused)
	switch {
	case len(all) == 0:
		k.note("source", "read permission not checked, because there is no topic yet, or the user cannot see any")
	case unreadable == len(all):
		k.add("source", "there is no permission to read any topic", "allow READ on the topics of the share groups")
	case len(refused) > 0:
		k.note("source", "there is no permission to read "+few(refused))
	}
}

const assumedLimit = "; the delivery limit is then assumed, and with a lower one, released records get no dead letter"

// groupSettings tries a made-up group, because only clients know the real names. Those may have ACLs of their own, so a refusal is a note.
func (k *checker) groupSettings(ctx context.Context) {
	_, err := kafkaclient.Configs(ctx, k.client, kmsg.ConfigResourceTypeGroupConfig, "ackproxy-validate")
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		k.note("source", "group settings not checked, because only consumers know their groups; "+
			"the proxy logs a warning if it cannot read a group's delivery limit")
	}
}

// topics returns all topics, with the permitted operations.
func (k *checker) topics(ctx context.Context) ([]kmsg.MetadataResponseTopic, error) {
	q := kmsg.NewPtrMetadataRequest()
	q.IncludeTopicAuthorizedOperations = true
	answer, err := q.RequestWith(ctx, k.client)
	if err != nil {
		return nil, err
	}
	return answer.Topics, nil
}

// few lists the first names, and counts the others.
func few(names []string) string {
	const most = 3
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
