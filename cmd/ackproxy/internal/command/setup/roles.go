package setup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/dlq"
)

const (
	roleProxy     = "proxy"
	roleReader    = "reader"
	roleOperator  = "operator"
	roleScheduler = "scheduler"

	historyTopic    = "ackproxy-redrive.history"
	redrivePrefix   = "ackproxy-redrive."
	schedulerPrefix = redrivePrefix + "scheduler."
)

var roles = []string{roleProxy, roleReader, roleOperator, roleScheduler}

// scope has the names that a principal works with. A name that ends with * is a prefix.
type scope struct {
	topics, groups, dlqTopics []string
	retryTargets              []string // values of the setting retry.to
	auditTopic                string
	writesHistory             bool
	readsDeadLetters          bool
	purges                    bool
}

// grant allows some operations on some resources of one type.
type grant struct {
	operations   string // with spaces between them
	resourceType string // as in the flags of kafka-acls.sh
	names        []string
	purpose      string
}

// grantsForRole is the one table of what each role needs.
func (s scope) grantsForRole(role string) []grant {
	audit := []string{s.auditTopic, s.auditTopic + ".index"}
	history := []string{historyTopic}
	redrives := []string{redrivePrefix + "*"}
	schedulers := []string{schedulerPrefix + "*"}
	consumed := s.consumedTopics()
	deadLetters := s.deadLetterTopics()

	var all []grant
	allow := func(operations, resourceType string, names []string, purpose string) {
		all = append(all, grant{operations: operations, resourceType: resourceType, names: names, purpose: purpose})
	}
	switch role {
	case roleProxy:
		allow("Create Write DescribeConfigs", "topic", audit, "write audit events")
		allow("Read DescribeConfigs", "topic", consumed, "read rejected records again")
		allow("Create Write Read DescribeConfigs", "topic", deadLetters, "write and view its own dead letters")
		if s.writesHistory {
			allow("Create Write", "topic", history, "with --write-history: record Accepts that follow a dead letter")
		}
	case roleReader:
		allow("Read", "topic", audit, "read audit events")
		allow("Describe DescribeConfigs", "topic", consumed, "see offsets and settings, but no records")
		allow("Read", "topic", history, "see which records were replayed")
		if s.readsDeadLetters {
			allow("Read", "topic", deadLetters, "with --read-dead-letters: count open dead letters, which have payloads")
		}
	case roleOperator:
		allow("Read", "topic", audit, "read audit events")
		allow("Read Write DescribeConfigs", "topic", consumed, "search and replay records")
		allow("Read DescribeConfigs", "topic", deadLetters, "view dead letters")
		if s.purges {
			allow("Write Delete", "topic", deadLetters, "with --purge: delete dead letters for good")
		}
		allow("Create Write Read DescribeConfigs", "topic", history, "record replays and discards")
		allow("Write", "transactional-id", redrives, "decide between concurrent redrives")
		allow("Describe", "group", []string{"*"}, "pace a replay, and keep it from repeating the work of other groups")
	case roleScheduler:
		allow("Read Delete", "topic", s.scheduledTopics(), "read the jobs that wait, and delete closed rounds")
		allow("Read", "topic", s.dlqTopics, "see which records still have a dead letter")
		allow("Describe", "topic", s.topics, "see the progress of the groups")
		if slices.Contains(s.retryTargets, dlq.RetryToSource) {
			allow("Read Write DescribeConfigs", "topic", s.topics, "with --retry source: send jobs again")
		}
		if retryTopics := s.retryTopics(); len(retryTopics) > 0 {
			allow("Create Read Write DescribeConfigs", "topic", retryTopics, "with a retry topic: send jobs again")
		}
		allow("Create Write Read DescribeConfigs", "topic", history, "record each round")
		allow("Write", "transactional-id", schedulers, "decide between concurrent schedulers and redrives")
		allow("Read", "group", schedulers, "elect one scheduler")
		allow("Describe", "group", []string{"*"}, "keep a round from repeating the work of other groups")
		allow("Describe", "cluster", nil, "list all groups")
	}

	if role == roleReader || role == roleOperator {
		allow("Describe DescribeConfigs", "topic", []string{"__share_group_state"},
			"check that the brokers can store acknowledgements")
	}

	allow("Describe DescribeConfigs", "group", s.groups, "read the lag and the delivery limit")
	allow("DescribeConfigs", "cluster", nil, "read the default delivery limit")
	return all
}

// RoleTables returns the ACLs of all roles in Markdown, for the manual.
func RoleTables() string {
	example := scope{
		topics:        []string{"TOPIC"},
		groups:        []string{"GROUP"},
		dlqTopics:     []string{"dlq.TOPIC"},
		auditTopic:    defaultAuditTopic,
		writesHistory: true,

		readsDeadLetters: true,
		purges:           true,
	}

	var page strings.Builder
	for _, role := range roles {
		if role == roleScheduler {
			example.retryTargets = []string{dlq.RetryToSource, "retry.{group}.{topic}"}
		}
		fmt.Fprintf(&page, "\n### The %s role\n\n| Resource | Operations | Purpose |\n|---|---|---|\n", role)
		for _, g := range example.grantsForRole(role) {
			resource := g.resourceType
			if g.names != nil {
				resource += " `" + strings.Join(g.names, "`, `") + "`"
			}
			fmt.Fprintf(&page, "| %s | %s | %s |\n", resource, strings.ReplaceAll(g.operations, " ", ", "), g.purpose)
		}
	}

	return page.String()
}

const kafkaUserHead = `apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata:
  name: ackproxy-%s
  labels: {strimzi.io/cluster: my-cluster}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls:
`

// KafkaUserExamples returns each role as a KafkaUser of Strimzi, in Markdown for the manual.
func KafkaUserExamples() string {
	example := scope{
		topics:     []string{"orders"},
		groups:     []string{"billing"},
		dlqTopics:  []string{"dlq.orders"},
		auditTopic: defaultAuditTopic,
	}

	var users []string
	for _, role := range roles {
		if role == roleScheduler {
			example.retryTargets = []string{dlq.RetryToSource}
		}

		var user strings.Builder
		fmt.Fprintf(&user, kafkaUserHead, role)
		for _, g := range example.grantsForRole(role) {
			operations := strings.ReplaceAll(g.operations, " ", ", ")
			for _, r := range g.resources() {
				fmt.Fprintf(&user, "      - {resource: {%s}, operations: [%s]}\n", r.strimziFields(), operations)
			}
		}
		users = append(users, user.String())
	}
	return "\n```yaml\n" + strings.Join(users, "---\n") + "```\n"
}

// strimziFields returns a resource as the fields of a KafkaUser's ACL, in YAML.
func (r resource) strimziFields() string {
	fields := "type: " + strings.Replace(r.resourceType, "transactional-id", "transactionalId", 1)
	prefix, isPrefix := strings.CutSuffix(r.name, "*")
	switch {
	case r.name == "":
		return fields
	case r.name == "*": // Kafka's wildcard is a literal name
		return fields + `, name: "*"`
	case isPrefix:
		return fields + ", name: " + prefix + ", patternType: prefix"
	}
	return fields + ", name: " + r.name
}
