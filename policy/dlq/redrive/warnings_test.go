package redrive

import (
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRedriveWarnsIfGroupsMayBeHidden(t *testing.T) {
	t.Parallel()
	const describe = 1 << kmsg.ACLOperationDescribe
	type group = kmsg.DescribeGroupsResponseGroup
	for name, c := range map[string]struct {
		onCluster   int32
		unusedGroup group
		wantCause   string
	}{
		"Describe on the cluster":     {describe, group{AuthorizedOperations: math.MaxInt32}, ""},
		"Describe on all groups":      {0, group{AuthorizedOperations: describe}, ""},
		"Describe on some groups":     {0, group{ErrorCode: kerr.GroupAuthorizationFailed.Code}, "Describe on groups"},
		"groups without ACL are open": {0, group{AuthorizedOperations: math.MaxInt32}, "a group that has no ACL"},
		"a broker fails":              {0, group{ErrorCode: kerr.UnknownServerError.Code}, "UNKNOWN_SERVER_ERROR"},
	} {
		cluster, opts, client := broker(t, "orders", "dlq.orders")
		put(t, client, dead(0, nil))
		for _, resp := range []kmsg.Response{
			&kmsg.DescribeClusterResponse{ClusterAuthorizedOperations: c.onCluster},
			&kmsg.DescribeGroupsResponse{Groups: []group{c.unusedGroup}},
		} {
			cluster.ControlKey(resp.Key(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				cluster.KeepControl()
				resp.SetVersion(req.GetVersion())
				return resp, nil, true
			})
		}

		var warnings string
		warn := func(text string) { warnings += text }
		_, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", DryRun: true, Warn: warn})
		hasWarning := strings.Contains(warnings, "cannot be seen")
		if err != nil || hasWarning != (c.wantCause != "") || !strings.Contains(warnings, c.wantCause) {
			t.Errorf("%s: got %v and the warnings %q, want the cause %q", name, err, warnings, c.wantCause)
		}
	}
}
