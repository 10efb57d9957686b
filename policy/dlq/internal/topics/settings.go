package topics

import (
	"cmp"
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicSettings has the settings of an existing topic. The zero value stands for settings that cannot be read.
type topicSettings struct {
	values              map[string]string
	hasDefaultRetention bool // retention.ms comes from the brokers, and not from the topic
}

func (s topicSettings) number(key string) (value int64, ok bool) {
	value, err := strconv.ParseInt(s.values[key], 10, 64)
	return value, err == nil
}

// readSettings returns the settings of the topics that can be read, and the first error of the others. kadm would stop
// at the first topic that is denied.
func readSettings(ctx context.Context, client kmsg.Requestor, topics ...string) (map[string]topicSettings, error) {
	if len(topics) == 0 {
		return nil, nil
	}

	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, topic := range topics {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	byTopic := map[string]topicSettings{}
	for _, resource := range resp.Resources {
		if resource.ErrorCode != 0 {
			err = cmp.Or(err, kerr.ErrorForCode(resource.ErrorCode))
			continue
		}

		settings := topicSettings{values: map[string]string{}}
		for _, config := range resource.Configs {
			if config.Value != nil {
				settings.values[config.Name] = *config.Value
			}
			if config.Name == keyRetention {
				settings.hasDefaultRetention = config.Source != kmsg.ConfigSourceDynamicTopicConfig
			}
		}
		byTopic[resource.ResourceName] = settings
	}
	return byTopic, err
}
