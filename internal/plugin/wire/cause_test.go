package wire

import (
	"testing"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func TestCauseOfANewerPluginCountsAsNone(t *testing.T) {
	if got, err := VerdictFromProto(&policyv1.Verdict{Cause: 200}); err != nil || got.Cause != policy.NoCause {
		t.Errorf("got the cause %d, %v, want none", got.Cause, err)
	}
}
