package setup

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// unusedSuffix turns a prefix into a name that only the ACLs for the whole prefix match. No topic has a tilde.
const unusedSuffix = "~ackproxy-acls"

var errNoPermissions = errors.New("the brokers do not report permissions")

// resource is what an ACL applies to. A name that ends with * is a prefix. The cluster has no name.
type resource struct{ resourceType, name string }

// deniesAnything reports whether the brokers deny the client's user an operation on a resource. If so, the resource has
// an ACL already, or the cluster denies by default. Either way, a further ACL takes nobody's access away.
func deniesAnything(ctx context.Context, client *kgo.Client, r resource) (isDenied bool, err error) {
	name := r.name
	if prefix, ok := strings.CutSuffix(name, "*"); ok {
		name = prefix + unusedSuffix
	}

	switch r.resourceType {
	case "topic":
		return deniesOnTopic(ctx, client, name)
	case "group":
		return deniesOnGroup(ctx, client, name)
	case "cluster":
		return deniesOnCluster(ctx, client)
	default:
		return deniesTransactions(ctx, client, name)
	}
}

func deniesOnTopic(ctx context.Context, client *kgo.Client, name string) (isDenied bool, err error) {
	topic, err := kafkaclient.Topic(ctx, client, name)
	isAbsent := errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InvalidTopicException)
	if err != nil && !isAbsent { // brokers also report the permissions for an absent topic
		return isDenial(err, kerr.TopicAuthorizationFailed)
	}
	return omitsAny(topic.AuthorizedOperations, kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate,
		kmsg.ACLOperationDelete, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs)
}

func deniesOnGroup(ctx context.Context, client *kgo.Client, name string) (isDenied bool, err error) {
	// Older brokers never list DescribeConfigs among the permissions for a group, so only an attempt shows a denial.
	if _, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeGroupConfig, name); err != nil {
		return isDenial(err, kerr.GroupAuthorizationFailed)
	}

	req := kmsg.DescribeGroupsRequest{Groups: []string{name}, IncludeAuthorizedOperations: true}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return isDenial(err, kerr.GroupAuthorizationFailed)
	}
	if len(resp.Groups) != 1 {
		return false, errNoPermissions
	}
	if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err != nil {
		return isDenial(err, kerr.GroupAuthorizationFailed)
	}
	return omitsAny(resp.Groups[0].AuthorizedOperations, kmsg.ACLOperationRead, kmsg.ACLOperationDelete)
}

func deniesOnCluster(ctx context.Context, client *kgo.Client) (isDenied bool, err error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return false, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return isDenial(err, kerr.ClusterAuthorizationFailed)
	}
	return omitsAny(resp.ClusterAuthorizedOperations, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs)
}

// deniesTransactions tries to end a transaction that does not exist, because no response lists the permissions for a
// transactional id. Any broker checks the permission before it looks for the id.
func deniesTransactions(ctx context.Context, client *kgo.Client, unusedID string) (isDenied bool, err error) {
	req := kmsg.EndTxnRequest{TransactionalID: unusedID, ProducerID: -1, ProducerEpoch: -1}
	resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return false, err
	}

	switch err := kerr.ErrorForCode(resp.ErrorCode); err {
	case nil, kerr.InvalidProducerIDMapping, kerr.NotCoordinator, kerr.CoordinatorNotAvailable,
		kerr.CoordinatorLoadInProgress:
		return false, nil
	default:
		return isDenial(err, kerr.TransactionalIDAuthorizationFailed)
	}
}

// isDenial passes on every error but the denial, because a grant that follows a mere failure could close a resource.
func isDenial(err error, denial *kerr.Error) (isDenied bool, otherErr error) {
	if errors.Is(err, denial) {
		return true, nil
	}
	return false, err
}

// omitsAny reports whether the bit field of a response omits one of the operations.
func omitsAny(authorized int32, operations ...kmsg.ACLOperation) (isDenied bool, err error) {
	if authorized == math.MinInt32 {
		return false, errNoPermissions
	}
	return slices.ContainsFunc(operations, func(op kmsg.ACLOperation) bool { return authorized&(1<<op) == 0 }), nil
}
