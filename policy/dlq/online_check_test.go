package dlq

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.setTopicConfig("dlq.orders", "retention.ms", "2592000000")
	for name, configs := range map[string]map[string]*string{
		"dead.large":   {keyMaxMessage: new("2000000"), "retention.ms": new("-1")},
		"dead.compact": {"cleanup.policy": new("compact,delete")},
		"dead.short": {
			"retention.ms":    new("60000"),
			"retention.bytes": new("1000000"),
		},
	} {
		if _, err := r.admin().CreateTopic(t.Context(), 1, 1, configs, name); err != nil {
			t.Fatal(err)
		}
	}

	dead := map[string]any{"bootstrap": []string{"127.0.0.1:1"}}
	for name, c := range map[string]struct {
		further     map[string]any
		keys, notes string
	}{
		"good": {
			map[string]any{"topic": "dead.large", "allowed_prefix": "d", "source": r.address()},
			"",
			"",
		},
		"too small":       {map[string]any{"topic": "dlq.orders", "source": r.address()}, "", "topic"},
		"compacted":       {map[string]any{"topic": "dead.compact", "allowed_prefix": "d"}, "topic", ""},
		"short retention": {map[string]any{"topic": "dead.short", "allowed_prefix": "d"}, "", "topic topic"},
		"original time":   {map[string]any{"timestamp": "original"}, "", "topic"},
		"a template":      {map[string]any{"topic": "dlq.{topic}"}, "", ""},
		"not there yet":   {map[string]any{"topic": "dlq.{topic}.{group}"}, "", "topic"},
		"no topic":        {map[string]any{"topic": "dlq.missing"}, "topic", ""},
		"made if needed":  {map[string]any{"topic": "dlq.missing", "create": map[string]any{}}, "", "topic topic"},
		"nor a name":      {map[string]any{"topic": "dlq.{topic}.{group}", "create": map[string]any{}}, "", "topic topic"},
		"too few": {
			map[string]any{"topic": "dlq.missing", "create": map[string]any{"replication": 99}},
			"topic",
			"topic",
		},
		"too few for it": {
			map[string]any{"topic": "dlq.{topic}", "create": map[string]any{"replication": 99}},
			"topic",
			"",
		},
		"down": {
			map[string]any{"source": dead, "clusters": map[string]any{"east": dead}},
			"source clusters.east",
			"",
		},
		"rules": {
			map[string]any{"rules": []any{map[string]any{"match": map[string]any{"group": "a"}, "topic": "dlq.missing"},
				map[string]any{"match": map[string]any{"group": "b"}, "topic": "dlq.orders"},
				map[string]any{
					"match": map[string]any{"group": "c"},
					"topic": "dlq.c.{topic}",
				}}},
			"rules[0].topic",
			"rules[2].topic",
		},
	} {
		config := map[string]any{"cluster": r.address(), "create": false}
		maps.Copy(config, c.further)
		if wrong, notes := checked(t, config); keysOf(wrong) != c.keys || keysOf(notes) != c.notes {
			t.Errorf("%s: got errors %v and notes %v, want them for keys %q and %q",
				name, wrong, notes, c.keys, c.notes)
		}
	}
}

// Missing permissions are reported for topics that exist.
func TestCheckPermissions(t *testing.T) {
	t.Parallel()
	topic := func(name string, pattern kmsg.ACLResourcePatternType, op kmsg.ACLOperation) kfake.ACL {
		return kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: name, Pattern: pattern, Operation: op, Allow: true}
	}
	settings := kfake.ACL{
		Resource:  kmsg.ACLResourceTypeCluster,
		Name:      "kafka-cluster",
		Pattern:   kmsg.ACLResourcePatternTypeLiteral,
		Operation: kmsg.ACLOperationDescribeConfigs,
		Allow:     true,
	}

	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	r := newRig(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "root", "p"),
		kfake.SeedTopics(1, "dlq.a", "dlq.b", "x.a"),
		kfake.User("PLAIN", "writer", "p", topic("dlq.", prefixed, kmsg.ACLOperationWrite)),
		kfake.User("PLAIN", "maker", "p", topic("dlq.", prefixed, kmsg.ACLOperationWrite),
			topic("dlq.", prefixed, kmsg.ACLOperationCreate)),
		kfake.User("PLAIN", "half", "p", topic("dlq.", prefixed, kmsg.ACLOperationDescribe),
			topic("dlq.a", literal, kmsg.ACLOperationWrite),
			topic("dlq.a", literal, kmsg.ACLOperationRead), settings),
		kfake.User("PLAIN", "narrow", "p", topic("dlq.x.orders", literal, kmsg.ACLOperationWrite),
			topic("dlq.x.orders", literal, kmsg.ACLOperationCreate)),
		kfake.User("PLAIN", "blind", "p", settings),
		kfake.User("PLAIN", "looker", "p", topic("orders", literal, kmsg.ACLOperationDescribe)))

	r.read = []kgo.Opt{kgo.SASL(plain.Auth{User: "root", Pass: "p"}.AsMechanism())}
	for _, name := range []string{"dlq.a", "dlq.b", "dlq.orders"} {
		r.setTopicConfig(name, "retention.ms", "-1")
	}

	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("p"), 0o600); err != nil {
		t.Fatal(err)
	}

	as := func(user string) map[string]any {
		return map[string]any{
			"bootstrap": r.cluster.ListenAddrs(),
			"sasl":      map[string]any{"mechanism": "PLAIN", "username": user, "password_file": password},
		}
	}

	const noConfigs = "topic: dlq.a, dlq.b, dlq.orders: cleanup.policy and size not checked, because the settings cannot be read (allow DescribeConfigs)"
	for _, c := range []struct{ writer, source, wrong, notes string }{
		{"root", "root", "",
			"topic: dlq.orders: max.message.bytes=1048588 is too small for the largest records of orders with their headers (set it to 1114124)"},
		{"writer", "half", "", "source: there is no permission to read dlq.b, dlq.orders; " + noConfigs},
		{"half", "root", "topic: dlq.b, dlq.orders: there is no permission to write", noConfigs},
		{"blind", "blind", "cluster: " + kafkaclient.ExplainProduce(kerr.ClusterAuthorizationFailed).Error(),
			"source: read permission not checked, because there is no topic yet, or the user cannot see any; " +
				"topic: dlq.{topic}: write permission not checked, because no such topic exists yet, or the user cannot see it, " +
				"and ackproxy does not create it, because create is off"},
		{"writer", "looker", "source: the brokers' settings cannot be read: CLUSTER_AUTHORIZATION_FAILED; " +
			"the delivery limit is then unknown, and last delivery attempts get uncertain dead letters (allow DescribeConfigs on the cluster); " +
			"source: there is no permission to read any topic (allow READ on the topics of the share groups)",
			noConfigs},
	} {
		wrong, notes := checked(t, map[string]any{"cluster": as(c.writer), "source": as(c.source), "create": false})
		if text(wrong) != c.wrong || text(notes) != c.notes {
			t.Errorf("%s, %s: got errors %q and notes %q, want %q and %q",
				c.writer, c.source, text(wrong), text(notes), c.wrong, c.notes)
		}
	}

	const creationHint = " (create: false prevents that)"
	const willBeCreated = " will be created with its first dead letter" + creationHint
	const unseen = ": write permission not checked, because "
	for _, c := range []struct{ writer, topic, wrong, notes string }{
		{"maker", "dlq.missing", "", "topic: dlq.missing" + unseen + "the topic does not exist yet; " +
			"topic: dlq.missing" + willBeCreated},
		{"writer", "dlq.missing",
			"topic: dlq.missing: it could not be created: TOPIC_AUTHORIZATION_FAILED (allow CREATE on it)",
			"topic: dlq.missing" + unseen + "the topic does not exist yet"},
		{"maker", "dlq.x.{topic}", "",
			"topic: dlq.x.{topic}: each such topic" + willBeCreated + "; " +
				"topic: dlq.x.{topic}" + unseen + "no such topic exists yet, or the user cannot see it"},
		{"writer", "dlq.{topic}", "",
			"topic: dlq.{topic}: it could not be created: TOPIC_AUTHORIZATION_FAILED, tested with the topic dlq.ackproxy-validate; " +
				noConfigs},
	} {
		wrong, notes := checked(t, map[string]any{
			"cluster": as(c.writer),
			"topic":   c.topic,
			"create":  map[string]any{},
		})
		if text(wrong) != c.wrong || text(notes) != c.notes {
			t.Errorf("%s, %s: got errors %q and notes %q, want %q and %q",
				c.writer, c.topic, text(wrong), text(notes), c.wrong, c.notes)
		}
	}

	for writer, want := range map[string]string{
		"narrow": "",
		"writer": "topic: dlq.x.{topic}: the user sees no such topic, and may not create one for any source topic (allow Write and Create on these topics)",
	} {
		wrong, _ := checked(t, map[string]any{
			"cluster": as(writer),
			"source":  as("root"),
			"topic":   "dlq.x.{topic}",
			"create":  map[string]any{},
		})
		if text(wrong) != want {
			t.Errorf("%s, before the first DLQ topic exists: got the problems %q, want %q", writer, text(wrong), want)
		}
	}

	// By default, a user without Create has no problem, because somebody else may create the topics.
	for writer, want := range map[string]string{
		"maker":  creationHint + ": dlq.x.orders, dlq.x.x.a",
		"narrow": creationHint + ": dlq.x.orders;",
		"writer": "it could not be created: TOPIC_AUTHORIZATION_FAILED",
	} {
		wrong, notes := checked(t, map[string]any{"cluster": as(writer), "source": as("root"), "topic": "dlq.x.{topic}"})
		if len(wrong) > 0 || !strings.Contains(text(notes), want) {
			t.Errorf("%s, by default: got the problems %q and the notes %q, want only a note with %q",
				writer, text(wrong), text(notes), want)
		}
	}
}

// checked returns the sorted results of Check for a configuration.
func checked(t *testing.T, config map[string]any) (wrong, notes []*policy.ConfigError) {
	t.Helper()
	text, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}

	parsed, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	all, err := parsed.Check(ctx)
	for _, one := range all {
		notes = append(notes, one.(*policy.ConfigError))
	}

	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range joined.Unwrap() {
			wrong = append(wrong, one.(*policy.ConfigError))
		}
	}
	return wrong, notes
}

func keysOf(all []*policy.ConfigError) string {
	var keys []string
	for _, one := range all {
		keys = append(keys, one.Key)
	}
	return strings.Join(keys, " ")
}

func text(all []*policy.ConfigError) string {
	var texts []string
	for _, one := range all {
		texts = append(texts, one.Error())
	}
	return strings.Join(texts, "; ")
}
