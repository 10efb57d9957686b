package setup

import (
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func propertiesFor(t *testing.T, cluster *kfake.Cluster) string {
	path := t.TempDir() + "/client.properties"
	writeFile(t, path, "bootstrap.servers="+cluster.ListenAddrs()[0])
	return path
}

func operatorACLs(flags ...string) []string {
	return append(strings.Fields("acls --role=operator --principal=shop --topic=orders --group=billing"), flags...)
}

func TestOnlyADenialGetsAGrant(t *testing.T) {
	failure := kerr.UnknownServerError.Code
	for name, tc := range map[string]struct {
		response     kmsg.Response
		wantStatus   int
		wantText     string
		wantCommands int
	}{
		"open":                {&kmsg.EndTxnResponse{}, 0, "stay open to everyone", 0},
		"another user":        {&kmsg.EndTxnResponse{}, 0, `the user "ANONYMOUS", but --principal is "User:shop"`, 0},
		"cluster denied":      {&kmsg.DescribeClusterResponse{}, 0, "--cluster", 1},
		"cluster fails":       {&kmsg.DescribeClusterResponse{ErrorCode: failure}, 1, "UNKNOWN_SERVER_ERROR", 0},
		"nothing reported":    {&kmsg.DescribeClusterResponse{ClusterAuthorizedOperations: math.MinInt32}, 1, "do not report", 0},
		"transactions denied": {&kmsg.EndTxnResponse{ErrorCode: kerr.TransactionalIDAuthorizationFailed.Code}, 0, "--transactional-id", 1},
		"transactions fail":   {&kmsg.EndTxnResponse{ErrorCode: failure}, 1, "UNKNOWN_SERVER_ERROR", 0},
		"group fails": {
			&kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{{ErrorCode: failure}}},
			1, "UNKNOWN_SERVER_ERROR", 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			flags := operatorACLs("--user-config", propertiesFor(t, openBroker(t, tc.response)))
			script := wantResult(t, tc.wantStatus, tc.wantText, flags...)
			if got := strings.Count(script, "kafka-acls.sh"); got != tc.wantCommands {
				t.Errorf("got %d commands, want %d:\n%s", got, tc.wantCommands, script)
			}
		})
	}
}

// openBroker allows everything, except in one response. Like Kafka, it also reports permissions for absent names.
func openBroker(t *testing.T, exception kmsg.Response) *kfake.Cluster {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders", defaultAuditTopic,
		defaultAuditTopic+".index", historyTopic, "__share_group_state"))
	responses := map[int16]kmsg.Response{}
	for _, resp := range []kmsg.Response{
		&kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{{AuthorizedOperations: math.MaxInt32}}},
		&kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{}}},
		&kmsg.EndTxnResponse{ErrorCode: kerr.InvalidProducerIDMapping.Code},
		exception,
	} {
		responses[resp.Key()] = resp
	}
	for key, resp := range responses {
		cluster.ControlKey(key, func(req kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			resp.SetVersion(req.GetVersion())
			return resp, nil, true
		})
	}
	return cluster
}

// protectTopics makes an open broker deny the topics that begin with "pay". Only some topics exist.
func protectTopics(cluster *kfake.Cluster, existing ...string) {
	host, port, _ := net.SplitHostPort(cluster.ListenAddrs()[0])
	portNumber, _ := strconv.Atoi(port)
	cluster.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		req := request.(*kmsg.MetadataRequest)
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: host, Port: int32(portNumber)}}

		var names []string
		for _, topic := range req.Topics {
			names = append(names, *topic.Topic)
		}
		if req.Topics == nil {
			names = existing
		}

		for _, name := range names {
			topic := kmsg.MetadataResponseTopic{Topic: &name, AuthorizedOperations: math.MaxInt32}
			if strings.HasPrefix(name, "pay") {
				topic.ErrorCode = kerr.TopicAuthorizationFailed.Code
			} else if !slices.Contains(existing, name) {
				topic.ErrorCode = kerr.UnknownTopicOrPartition.Code
			}
			resp.Topics = append(resp.Topics, topic)
		}
		return resp, nil, true
	})
}

func TestDLQOfAProtectedTopic(t *testing.T) {
	cluster := openBroker(t, &kmsg.EndTxnResponse{})
	protectTopics(cluster, "dlq.payroll", "dlq.pay.old.eu")
	properties := propertiesFor(t, cluster)

	const protects, staysOpen = "so the script protects it", "its dead letters in the topic "
	for flags, c := range map[string]struct{ wantGrant, wantText string }{
		"--topic=pay":                      {"--topic dlq.pay", protects},
		"--topic=pay,news":                 {"--topic dlq.pay", protects},
		"--topic=pay.new.*":                {"--topic dlq.pay.new. --resource-pattern-type prefixed", protects},
		"--topic=pay --dlq-topic=dlq.shop": {"--topic dlq.shop", protects},
		"--topic=news":                     {"", `topic "dlq.news"`},
		"--topic=payroll":                  {"", staysOpen + `"dlq.payroll"`},
		"--topic=pay.old.*":                {"", staysOpen + `"dlq.pay.old.*"`},
		"--topic=pay --dlq-topic=dlq.x*":   {"", staysOpen + `"dlq.x*"`},
	} {
		for _, role := range []string{roleProxy, roleOperator} {
			args := strings.Fields("acls --principal=shop --group=g --role=" + role + " " + flags)
			script := wantResult(t, 0, c.wantText, append(args, "--user-config", properties)...)
			if got := regexp.MustCompile(`--topic dlq.*`).FindString(script); got != c.wantGrant {
				t.Errorf("%s, %s: got the grant %q, want %q", role, flags, got, c.wantGrant)
			}
		}
	}
}

func TestDenialsOfAnotherClusterProveNothing(t *testing.T) {
	user := propertiesFor(t, testkit.Broker(t, kfake.ClusterID("staging")))
	admin := propertiesFor(t, testkit.Broker(t, kfake.ClusterID("production")))
	wantResult(t, 2, "two files of one cluster", operatorACLs("--user-config", user, "--command-config", admin)...)
}

func TestUnusableUserConfigPrintsNoScript(t *testing.T) {
	for path, want := range map[string]string{"": "is empty", "missing": "cannot be read"} {
		if script := wantResult(t, 2, want, operatorACLs("--user-config="+path)...); script != "" {
			t.Errorf("--user-config=%s: got %q, want no script", path, script)
		}
	}
}
