package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Metadata asks for the brokers, and for the named topics with their permitted operations. It uses no cache.
func Metadata(ctx context.Context, r kmsg.Requestor, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all topics
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}

	resp, err := req.RequestWith(ctx, r)
	if IsLoginError(err) {
		err = WithoutDialPrefix(err)
	}
	return resp, err
}

// Topic returns the metadata of one topic, or its error.
func Topic(ctx context.Context, r kmsg.Requestor, name string) (*kmsg.MetadataResponseTopic, error) {
	resp, err := Metadata(ctx, r, name)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, errors.New("the broker does not say anything about it")
	}
	return &resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// Permits reports whether an operation on a topic is permitted. It returns true if the broker does not say.
func Permits(t *kmsg.MetadataResponseTopic, op kmsg.ACLOperation) bool {
	return t.AuthorizedOperations == math.MinInt32 || t.AuthorizedOperations&(1<<op) != 0
}

// Configs reads the named settings of one resource, or all of them.
func Configs(
	ctx context.Context,
	r kmsg.Requestor,
	kind kmsg.ConfigResourceType,
	name string,
	keys ...string,
) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}}
	resp, err := req.RequestWith(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("settings: %w", err)
	}
	if len(resp.Resources) != 1 {
		return nil, errors.New("settings: none in the answer")
	}
	if err := kerr.ErrorForCode(resp.Resources[0].ErrorCode); err != nil {
		return nil, fmt.Errorf("settings: %w", err)
	}

	values := make(map[string]string, len(resp.Resources[0].Configs))
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil {
			values[c.Name] = *c.Value
		}
	}
	return values, nil
}
