package kafkaclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// BrokersDefault leaves the number of replicas to default.replication.factor, which is 1 unless somebody has set
	// it.
	BrokersDefault = -1
	// SafeReplicas lets a topic with min.insync.replicas=2 work while one broker is down.
	SafeReplicas = 3
)

// NewTopic describes a topic to create.
type NewTopic struct {
	Name       string
	Partitions int32
	// Replicas is what the user has set. 0 means at least three, or one on each broker of a smaller cluster.
	Replicas int16
	// Settings has the most important first. Older brokers and hosted clusters refuse some.
	Settings []Setting
}

// Created is the result of Create.
type Created struct {
	ID [16]byte
	// Fallback is a sentence about the choices that the cluster has refused or has too few brokers for, or is empty.
	Fallback string
}

// CreateError is the broker's reason for not creating a topic. Only its message says, for example, that the name
// collides with one that has a dot in place of an underscore.
type CreateError struct {
	Code    *kerr.Error
	Message string
}

// Error gives the code and the message.
func (e *CreateError) Error() string {
	if e.Message == "" || e.Code == kerr.TopicAuthorizationFailed {
		return e.Code.Message
	}
	return e.Code.Message + ", " + e.Message
}

// Summary keeps the message in texts that otherwise have only the code of an error.
func (e *CreateError) Summary() string { return e.Error() }

// Unwrap returns the code.
func (e *CreateError) Unwrap() error { return e.Code }

// Create creates the topic, or only asks whether that would work. It gives up any of its own choices that the cluster
// refuses.
func (t NewTopic) Create(ctx context.Context, client *kgo.Client, validateOnly bool) (Created, error) {
	plan, err := t.planReplicas(ctx, client)
	if err != nil {
		return Created{}, err
	}

	var refusal, reason error // the latest; and the latest that is not about the size of the cluster
	for _, replicas := range plan.choices {
		result, err := t.negotiateSettings(ctx, client, replicas, validateOnly)
		if err == nil {
			// A user without DescribeConfigs is not told the default.
			got := max(replicas, result.response.ReplicationFactor, 1)
			notes := []string{
				t.describeFallback(got < plan.expected, plan.expected, cmp.Or(reason, refusal), result),
				plan.requirement.warningIfUnmet(t.Name, got),
			}
			notes = slices.DeleteFunc(notes, func(note string) bool { return note == "" })
			return Created{ID: result.response.ID, Fallback: strings.Join(notes, "; ")}, nil
		}

		refusal = err
		if mayBeDueToSettings(err) {
			reason = err
		} else if !errors.Is(err, kerr.InvalidReplicationFactor) {
			return Created{}, err
		}
	}

	return Created{}, cmp.Or(reason, refusal)
}

// replicaPlan has the numbers of replicas for a new topic.
type replicaPlan struct {
	choices     []int16 // to try, the best first
	expected    int16   // the user has to be told if the cluster refuses so many
	requirement replicaRequirement
}

func (t NewTopic) planReplicas(ctx context.Context, client *kgo.Client) (replicaPlan, error) {
	if t.Replicas != 0 {
		return replicaPlan{choices: []int16{t.Replicas}}, nil
	}

	cluster, err := Metadata(ctx, client)
	if err != nil {
		return replicaPlan{}, err
	}

	// Metadata leaves out brokers that are down, but the controller gives them replicas. So only trying tells.
	plan := replicaPlan{
		choices:  []int16{SafeReplicas, 2, BrokersDefault, 1},
		expected: int16(min(len(cluster.Brokers), SafeReplicas)),
	}

	switch {
	case len(cluster.Brokers) > SafeReplicas:
		usual, _ := t.sendCreateRequest(ctx, client, BrokersDefault, nil, true) // without a response, three are enough
		if usual.ReplicationFactor > SafeReplicas {
			plan.choices = slices.Insert(plan.choices, 0, usual.ReplicationFactor)
		}
	case len(cluster.Brokers) < SafeReplicas && len(cluster.Brokers) > 0:
		plan.requirement = t.readReplicaRequirement(ctx, client, cluster.Brokers[0].NodeID)
	}
	return plan, nil
}

// replicaRequirement is how many replicas a setting of the brokers asks for, up to SafeReplicas. It tells a cluster
// whose other brokers have not registered yet from one that is small on purpose.
type replicaRequirement struct {
	setting  string
	replicas int16
}

func (t NewTopic) readReplicaRequirement(
	ctx context.Context,
	client *kgo.Client,
	broker int32,
) (highest replicaRequirement) {
	// This needs no further permission, unlike the brokers' settings.
	if _, err := t.sendCreateRequest(ctx, client, BrokersDefault, nil, true); errors.Is(err,
		kerr.InvalidReplicationFactor) {
		return replicaRequirement{setting: "default.replication.factor", replicas: SafeReplicas}
	}

	keys := []string{"min.insync.replicas", "offsets.topic.replication.factor",
		"share.coordinator.state.topic.replication.factor"}
	configs, _ := Configs(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker), keys...) // optional
	for _, key := range keys {
		replicas, _ := strconv.Atoi(configs[key]) // 0 if it is not known
		if replicas > int(highest.replicas) {
			highest = replicaRequirement{setting: key, replicas: int16(min(replicas, SafeReplicas))}
		}
	}
	return highest
}

// warningIfUnmet returns a warning if a topic has got fewer replicas, and otherwise "".
func (r replicaRequirement) warningIfUnmet(topic string, got int16) string {
	if got >= r.replicas {
		return ""
	}
	replicas := "1 replica"
	if got > 1 {
		replicas = fmt.Sprint(got, " replicas")
	}
	return fmt.Sprintf("the topic %s is created with only %s, although the brokers' %s asks for more "+
		"(if further brokers are still starting, add replicas afterwards with kafka-reassign-partitions.sh)", topic,
		replicas, r.setting)
}

func (t NewTopic) sendCreateRequest(
	ctx context.Context,
	client *kgo.Client,
	replicas int16,
	configs map[string]*string,
	validateOnly bool,
) (kadm.CreateTopicResponse, error) {
	create := kadm.NewClient(client).CreateTopics
	if validateOnly {
		create = kadm.NewClient(client).ValidateCreateTopics
	}
	responses, err := create(ctx, t.Partitions, replicas, configs, t.Name)
	resp := responses[t.Name]
	if code, refused := errors.AsType[*kerr.Error](resp.Err); refused {
		err = &CreateError{Code: code, Message: resp.ErrMessage}
	}
	return resp, err
}

// describeFallback names the choices that the topic has not got, or returns "". replicasRefusal may be nil.
func (t NewTopic) describeFallback(
	tooFewReplicas bool,
	wantedReplicas int16,
	replicasRefusal error,
	result negotiation,
) string {
	var missing, reasons []string
	add := func(choice string, reason error) {
		missing = append(missing, choice)
		if text := fmt.Sprint(reason); !slices.Contains(reasons, text) {
			reasons = append(reasons, text)
		}
	}

	if tooFewReplicas {
		add(fmt.Sprint(wantedReplicas, " replicas"), cmp.Or(replicasRefusal, result.refusal))
	}

	for _, setting := range t.Settings {
		got := result.configs[setting.Key]
		isBest := got != nil && *got == setting.Values[0]
		isNeedless := setting.IsForRecentBrokers && errors.Is(result.refusalByKey[setting.Key], kerr.InvalidConfig)
		if !isBest && !isNeedless {
			add(setting.Key+"="+setting.Values[0], cmp.Or(result.refusalByKey[setting.Key], result.refusal))
		}
	}

	if missing == nil {
		return ""
	}

	return fmt.Sprintf("the topic %s is created without %s, because the cluster responded with %s",
		t.Name, strings.Join(missing, ", "), strings.Join(reasons, ", and with "))
}

// ReplicaRisk says how the death of one broker would take a topic, or returns "". configs has the topic's settings, and
// may be nil. A cluster of one broker has no choice, and gets no warning.
func ReplicaRisk(
	ctx context.Context,
	client kmsg.Requestor,
	topic string,
	configs map[string]string,
) (problem, hint string) {
	cluster, err := Metadata(ctx, client, topic)
	hasPartitions := err == nil && len(cluster.Topics) == 1 && len(cluster.Topics[0].Partitions) > 0
	if !hasPartitions || len(cluster.Brokers) < 2 {
		return "", ""
	}

	partitions := cluster.Topics[0].Partitions
	fewest := len(partitions[0].Replicas)
	for _, p := range partitions {
		fewest = min(fewest, len(p.Replicas))
	}

	const add = "add replicas with kafka-reassign-partitions.sh"
	needed, _ := strconv.Atoi(configs["min.insync.replicas"]) // 0 if it is not known
	switch {
	case fewest == 1:
		return "with only one replica, it fails when one broker does, and loses records with that broker's disk", add
	case fewest <= needed:
		return fmt.Sprintf("with %d replicas and min.insync.replicas=%d, it cannot be written while one broker is down",
			fewest, needed), add + ", or lower that setting"
	}
	return "", ""
}

// ErrUnavailable is in the error for a topic that lacks a leader or in-sync replicas.
var ErrUnavailable = errors.New("it cannot be written now")

// CheckAvailable returns ErrUnavailable if the brokers say that a partition of a topic takes no records now.
func CheckAvailable(ctx context.Context, client *kgo.Client, topic string) error {
	partitions, minInSync, err := describeReplicas(ctx, client, topic)
	if err != nil {
		return err
	}
	return checkPartitionsWritable(partitions, minInSync)
}

// CheckAnyAvailable returns ErrUnavailable if the brokers say that none of some partitions takes records, and otherwise
// nil. The indexes count modulo the number of partitions.
func CheckAnyAvailable(ctx context.Context, client *kgo.Client, topic string, indexes []int32) error {
	partitions, minInSync, _ := describeReplicas(ctx, client, topic) // without a response there is no evidence
	count := int32(len(partitions))
	partitions = slices.DeleteFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return !slices.ContainsFunc(indexes, func(index int32) bool { return index%count == p.Partition })
	})
	for one := range slices.Chunk(partitions, 1) {
		if checkPartitionsWritable(one, minInSync) == nil {
			return nil
		}
	}
	return checkPartitionsWritable(partitions, minInSync)
}

func describeReplicas(
	ctx context.Context,
	client *kgo.Client,
	topic string,
) (partitions []kmsg.MetadataResponseTopicPartition, minInSync int, err error) {
	found, err := Topic(ctx, client, topic)
	if err != nil {
		return nil, 0, err
	}
	configs, _ := Configs(ctx, client, kmsg.ConfigResourceTypeTopic, topic, "min.insync.replicas") // optional
	minInSync, _ = strconv.Atoi(configs["min.insync.replicas"])
	return found.Partitions, minInSync, nil
}

func checkPartitionsWritable(partitions []kmsg.MetadataResponseTopicPartition, minInSync int) error {
	for _, p := range partitions {
		if p.Leader < 0 {
			return fmt.Errorf("%w: partition %d has no leader", ErrUnavailable, p.Partition)
		}
		if len(p.ISR) < min(minInSync, len(p.Replicas)) {
			return fmt.Errorf("%w: min.insync.replicas is %d, and partition %d has %d in sync",
				ErrUnavailable, minInSync, p.Partition, len(p.ISR))
		}
	}
	return nil
}
