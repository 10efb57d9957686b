package dlq

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/policy"
)

// The readers of 0.7.0 and earlier releases take facts from these texts. Those of today do not.
func TestWordingOfReasons(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"on_failure": []string{"release", "withhold"}})
	r.keep(3)
	expect := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("the reason is %q, want %q", got, want)
		}
	}
	expect(r.decide(r.request(1, reject(0, 1))).Reason, "dead letters: 2 produced")
	expect(r.decide(r.request(5, release(2, 2))).Reason,
		"dead letters: 1 produced, 1 for a release at the delivery limit")
	expect(r.decide(r.request(0, reject(0, 0))).Edits[0].Reason,
		"released, not rejected: the proxy did not see this member receive them")

	inTransaction := r.request(1, reject(0, 0))
	inTransaction.Carrier = policy.TxnShareAcknowledge
	expect(r.decide(inTransaction).Reason, "in a transaction: not dead-lettered")

	r.down(kerr.TopicAuthorizationFailed)
	expect(r.decide(r.request(2, reject(0, 0))).Edits[0].Reason, "released, not rejected: TOPIC_AUTHORIZATION_FAILED")
	withheld := r.decide(r.request(5, reject(0, 0)))
	expect(withheld.Reason, "dead letters: 1 withheld (TOPIC_AUTHORIZATION_FAILED)")
	expect(withheld.Edits[0].Reason, "no dead letter: TOPIC_AUTHORIZATION_FAILED")
}
