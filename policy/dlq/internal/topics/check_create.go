package topics

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// controllerTimeout leaves time for the other checks. Brokers wait 30 s for a controller that has died silently.
const controllerTimeout = 10 * time.Second

const creationHint = " (create: false prevents that)"

// checkTemplateCreatable names the topics of a template that will be created. existing has those that the user sees. It
// returns false after an error that makes further checks of the template useless.
func (c *checker) checkTemplateCreatable(ctx context.Context, configKey, template string, existing []string) bool {
	earlierErrs := len(c.errs)
	earlierNotes := len(c.notes)
	example := strings.NewReplacer(topicPlaceholder, "ackproxy-validate", groupPlaceholder, "ackproxy-validate").
		Replace(template)
	deniesExample := c.checkTopicCreatable(ctx, configKey, template, example)

	names := c.probeTemplateNames(ctx, template)
	if permitted := slices.Concat(names.creatable, names.existing); deniesExample && len(permitted) > 0 {
		c.notes = c.notes[:earlierNotes] // least privilege: the refusal of a made-up name says nothing
		c.checkTopicCreatable(ctx, configKey, template, permitted[0])
	}

	switch {
	case len(c.errs) > earlierErrs:
	case len(names.creatable) > 0:
		c.addNote(configKey, "each of these topics will be created with its first dead letter"+creationHint+": "+
			strings.Join(names.creatable, ", "))
	case !deniesExample && len(names.existing) == 0:
		c.addNote(configKey, template+": each such topic will be created with its first dead letter"+creationHint)
	}

	if c.plan.IsCreateDefault { // somebody else may create the topics
		c.notes = append(c.notes, c.errs[earlierErrs:]...)
		c.errs = c.errs[:earlierErrs]
	} else if deniesExample && names.deniesAll && len(existing) == 0 {
		c.addError(configKey, template+": the user sees no such topic, and may not create one for any source topic",
			"allow Write and Create on these topics")
		return false
	}
	return true
}

// templateNames is what the controller says about creating the dead-letter topic of each source topic.
type templateNames struct {
	creatable, existing []string // sorted; the user has the permission for both
	deniesAll           bool     // false if the names are unknown
}

// probeTemplateNames tries the real names of a template, because each topic may have its own ACL.
func (c *checker) probeTemplateNames(ctx context.Context, template string) (names templateNames) {
	if len(c.sourceTopics) == 0 || strings.Contains(template, groupPlaceholder) {
		return names
	}

	ctx, cancel := failover.WithTimeout(ctx, controllerTimeout)
	defer cancel()

	request := kmsg.NewPtrCreateTopicsRequest()
	request.ValidateOnly = true
	for _, source := range c.sourceTopics {
		request.Topics = append(request.Topics, kmsg.CreateTopicsRequestTopic{
			Topic:             strings.ReplaceAll(template, topicPlaceholder, source),
			NumPartitions:     1,
			ReplicationFactor: cmp.Or(c.plan.Create.Replicas, kafkaclient.BrokersDefault),
		})
	}

	response, err := request.RequestWith(ctx, c.client)
	if err != nil || len(response.Topics) == 0 {
		return names
	}

	names.deniesAll = true
	for _, topic := range response.Topics {
		switch topic.ErrorCode {
		case 0:
			names.creatable = append(names.creatable, topic.Topic)
		case kerr.TopicAlreadyExists.Code:
			names.existing = append(names.existing, topic.Topic)
		}
		names.deniesAll = names.deniesAll && topic.ErrorCode == kerr.TopicAuthorizationFailed.Code
	}

	slices.Sort(names.creatable)
	slices.Sort(names.existing)
	return names
}

// checkTopicCreatable asks the broker whether a topic could be created. For a template, topic is an example. The broker
// reports missing permissions and unsuitable settings. Nothing is created.
func (c *checker) checkTopicCreatable(ctx context.Context, configKey, name, topic string) (denied bool) {
	ctx, cancel := failover.WithTimeout(ctx, controllerTimeout)
	defer cancel()

	made, err := c.plan.newTopic(topic).Create(ctx, c.client, true)
	if made.Fallback != "" {
		c.addNote(configKey, strings.Replace(made.Fallback, topic, name, 1))
	}
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		return false
	}

	text := name + ": it could not be created: " + notices.Cause(err)
	switch {
	case ctx.Err() != nil:
		c.addError(configKey, name+": the controller has not confirmed whether it could be created",
			"if a broker has just failed, try again in a minute")
	case !errors.Is(err, kerr.TopicAuthorizationFailed):
		c.addError(configKey, text, "")
	case name == topic:
		c.addError(configKey, text, "allow CREATE on it")
	default: // each topic may have its own permissions
		c.addNote(configKey, text+", tested with the topic "+topic)
	}

	return errors.Is(err, kerr.TopicAuthorizationFailed)
}
