package redrive

import (
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDiscardAfterAReplayWarns(t *testing.T) {
	t.Parallel()
	opts, client := brokers(t, "orders", "dlq.orders")
	put(t, client, dead(0, nil))
	if _, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders"}); err != nil {
		t.Fatal(err)
	}
	put(t, client, dead(1, nil))

	var warnings string
	warn := func(text string) { warnings += text }
	result, err := Discard(t.Context(), DiscardOptions{Client: opts, Topic: "dlq.orders", Warn: warn})
	if err != nil || result.Discarded != 2 || !strings.Contains(warnings, "already replayed: 1 ") {
		t.Errorf("got %+v, %v and the warnings %q, want 2 discards and a warning about 1", result, err, warnings)
	}
}

func TestRedriveWarnsIfGroupsMayBeHidden(t *testing.T) {
	t.Parallel()
	const describe = 1 << kmsg.ACLOperationDescribe
	type group = kmsg.DescribeGroupsResponseGroup
	for name, c := range map[string]struct {
		onCluster   int32
		unusedGroup group
		wantWarning bool
	}{
		"Describe on the cluster":     {describe, group{AuthorizedOperations: math.MaxInt32}, false},
		"Describe on all groups":      {0, group{AuthorizedOperations: describe}, false},
		"Describe on some groups":     {0, group{ErrorCode: kerr.GroupAuthorizationFailed.Code}, true},
		"groups without ACL are open": {0, group{AuthorizedOperations: math.MaxInt32}, true},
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
		if err != nil || strings.Contains(warnings, "cannot be seen") != c.wantWarning {
			t.Errorf("%s: got %v and the warnings %q, want a warning: %v", name, err, warnings, c.wantWarning)
		}
	}
}
