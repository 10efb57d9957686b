package redrive

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FindUnreadableTopics returns the topics that the user may not see or not read. Brokers log a refused fetch, but not a
// question about the permissions for a visible topic.
func FindUnreadableTopics(ctx context.Context, client *kgo.Client, names []string) (map[string]bool, error) {
	isUnreadable := map[string]bool{}
	if len(names) == 0 {
		return isUnreadable, nil
	}

	request := kmsg.NewPtrMetadataRequest()
	request.IncludeTopicAuthorizedOperations = true
	for _, name := range names {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	for _, topic := range response.Topics {
		allows := func(operation kmsg.ACLOperation) bool { return topic.AuthorizedOperations&(1<<operation) != 0 }
		isHidden := errors.Is(kerr.ErrorForCode(topic.ErrorCode), kerr.TopicAuthorizationFailed)
		if topic.Topic != nil {
			isUnreadable[*topic.Topic] = isHidden || (allows(kmsg.ACLOperationDescribe) && !allows(kmsg.ACLOperationRead))
		}
	}
	return isUnreadable, nil
}
