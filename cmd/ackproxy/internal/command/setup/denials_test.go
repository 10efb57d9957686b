package setup

import (
	"math"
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
