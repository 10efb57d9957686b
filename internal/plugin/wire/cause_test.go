package wire

import (
	"testing"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func TestCausesOfOlderPlugins(t *testing.T) {
	for reason, want := range map[string]policy.Cause{
		"dead letters: 1 closed (the brokers do not answer)": policy.CauseNoDeadLetter,
		"dead letters: 1 produced, 1 closed":                 policy.CauseNoDeadLetter,
		"dead letters: 2 produced":                           policy.NoCause,
		"the database is down":                               policy.NoCause,
	} {
		if got, err := VerdictFromProto(&policyv1.Verdict{Reason: reason}); err != nil || got.Cause != want {
			t.Errorf("%q has the cause %q, %v, want %q", reason, got.Cause, err, want)
		}
	}
}

func TestCauseOfANewerPluginCountsAsNone(t *testing.T) {
	if got, err := VerdictFromProto(&policyv1.Verdict{Cause: 200}); err != nil || got.Cause != policy.NoCause {
		t.Errorf("got the cause %d, %v, want none", got.Cause, err)
	}
}
