package topics

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// This file checks the ACLs that retries need.

// The roles of "ackproxy acls".
const roleProxy, roleScheduler = "proxy", "scheduler"

var (
	reading = []kmsg.ACLOperation{kmsg.ACLOperationRead}
	writing = []kmsg.ACLOperation{kmsg.ACLOperationWrite}
	cutting = []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationDelete}
	sending = []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribeConfigs}

	operationNames = map[kmsg.ACLOperation]string{
		kmsg.ACLOperationRead:            "Read",
		kmsg.ACLOperationWrite:           "Write",
		kmsg.ACLOperationDelete:          "Delete",
		kmsg.ACLOperationDescribeConfigs: "DescribeConfigs",
	}
)

// topicNeed is what a role does with a topic.
type topicNeed struct {
	role, topic      string
	operations       []kmsg.ACLOperation
	creates          bool // the role creates the topic, if the settings allow it
	holdsDeadLetters bool
}

func aclHint(role string) string {
	return "ackproxy acls --role " + role + " prints the commands, with --retry"
}

func (c *retryChecker) checkTopicOnce(ctx context.Context, key string, need topicNeed) (isUsable bool) {
	id := need.role + " " + need.topic
	if _, isChecked := c.checked[id]; !isChecked {
		earlierErrs := len(c.errs)
		c.checkTopic(ctx, key, need)
		c.checked[id] = len(c.errs) == earlierErrs
	}
	return c.checked[id]
}

func (c *retryChecker) checkTopic(ctx context.Context, key string, need topicNeed) {
	// Brokers also report the permissions for an absent topic.
	topic, err := kafkaclient.Topic(ctx, c.client, need.topic)
	isAbsent := errors.Is(err, kerr.UnknownTopicOrPartition)
	isHidden := errors.Is(err, kerr.TopicAuthorizationFailed)
	if err != nil && !isAbsent && !isHidden {
		c.addError(key, need.topic+": "+notices.Cause(err), "")
		return
	}

	var missing []string
	for _, operation := range need.operations {
		if isHidden || !kafkaclient.Permits(topic, operation) {
			missing = append(missing, operationNames[operation])
		}
	}

	switch {
	case len(missing) > 0:
		c.addError(key, fmt.Sprintf("%s: the %s lacks %s", need.topic, need.role, english.JoinWithAnd(missing)),
			aclHint(need.role))
	case isAbsent && need.creates:
		c.checkCreation(ctx, key, need)
	case !isAbsent && need.holdsDeadLetters:
		c.checkTopicsForLossRisks(ctx, key, need.topic, need.topic)
	}
}

func (c *retryChecker) checkCreation(ctx context.Context, key string, need topicNeed) {
	if c.plan.Create == nil && need.topic != history.Topic {
		c.addError(key, need.topic+": there is no such topic", "create the topic, or remove the setting create")
		return
	}

	request := kmsg.NewPtrCreateTopicsRequest()
	request.ValidateOnly = true
	request.Topics = []kmsg.CreateTopicsRequestTopic{
		{Topic: need.topic, NumPartitions: 1, ReplicationFactor: kafkaclient.BrokersDefault},
	}

	ctx, cancel := failover.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	response, err := request.RequestWith(ctx, c.client)
	switch {
	case err != nil:
		c.addNote(key, need.topic+": not checked whether it can be created: "+notices.Cause(err))
	case len(response.Topics) == 1 && response.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code:
		c.addError(key, fmt.Sprintf("%s: there is no such topic, and the %s lacks Create", need.topic, need.role),
			aclHint(need.role))
	}
}

// checkSchedulerAccess checks the ACLs that the scheduler needs for all routes.
func (c *retryChecker) checkSchedulerAccess(ctx context.Context) {
	key := c.retry.Key
	c.checkTopicOnce(ctx, key, topicNeed{role: roleScheduler, topic: history.Topic, operations: sending, creates: true})

	require := func(permission string, isDenied bool, err error) {
		if err != nil {
			c.addError(key, "not checked whether the scheduler has "+permission+": "+notices.Cause(err), "")
		} else if isDenied {
			c.addError(key, "the scheduler lacks "+permission, aclHint(roleScheduler))
		}
	}

	name := c.retry.SchedulerGroup
	isDenied, err := c.deniesOnGroup(ctx, name, kmsg.ACLOperationRead)
	require("Read on the group "+name, isDenied, err)

	isDenied, err = c.deniesTransactions(ctx, name+".validate")
	require("Write on the transactional ids "+name+"*", isDenied, err)

	if c.retry.RetriesSource {
		isDenied, err = c.deniesOnGroup(ctx, "~ackproxy-unused", kmsg.ACLOperationDescribe) // only * matches that name
		require("Describe on all groups, without which to: source could repeat the work of a hidden group", isDenied, err)
	}
}

func (c *retryChecker) deniesOnGroup(ctx context.Context, group string, op kmsg.ACLOperation) (isDenied bool, err error) {
	options, err := c.retry.Cluster.Options()
	if err != nil {
		return false, err
	}

	// Later versions report permissions only for classic groups that exist.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.DescribeGroups.Int16(), 5)
	client, err := kgo.NewClient(append(slices.Clip(options), kgo.MaxVersions(versions))...)
	if err != nil {
		return false, err
	}
	defer client.Close()

	request := kmsg.DescribeGroupsRequest{Groups: []string{group}, IncludeAuthorizedOperations: true}
	response, err := request.RequestWith(ctx, client)
	if err == nil && len(response.Groups) == 1 {
		err = kerr.ErrorForCode(response.Groups[0].ErrorCode)
		operations := response.Groups[0].AuthorizedOperations
		isDenied = operations != math.MinInt32 && operations&(1<<op) == 0
	}
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		return true, nil
	}
	return isDenied, err
}

// deniesTransactions tries to end a transaction that does not exist, because no response lists the permissions for a
// transactional id. A broker checks the permission before it looks for the id.
func (c *retryChecker) deniesTransactions(ctx context.Context, unusedID string) (isDenied bool, err error) {
	request := kmsg.EndTxnRequest{TransactionalID: unusedID, ProducerID: -1, ProducerEpoch: -1}
	response, err := request.RequestWith(ctx, c.client)
	if errors.Is(err, kerr.TransactionalIDAuthorizationFailed) { // the coordinator is hidden too
		return true, nil
	}
	return err == nil && response.ErrorCode == kerr.TransactionalIDAuthorizationFailed.Code, err
}
