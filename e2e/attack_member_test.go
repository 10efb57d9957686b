package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// attackMemberID uses the id of Alice's member on other connections. Only her own login finds the records that she holds.
func attackMemberID(t *testing.T, r *attackRig) {
	const held = 5
	hersToo := kadm.NewACLs().Allow("User:" + bob).AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll).Topics(r.topic).Groups(r.group)
	noError(t, r.cluster.Allow(t.Context(), hersToo))
	fetching, m := r.member(t, alice, r.group, r.topic)
	first, err := fetching.Acquire(m, r.id, held)
	noError(t, err)

	one := func(n int64, kind int8) kmsg.Request {
		return m.Acknowledge(attack.Ack{Topic: r.id, First: first + n, Last: first + n, Types: []int8{kind}})
	}
	endOfSession := attack.Member{Group: m.Group, ID: m.ID, Epoch: -1}.Acknowledge()
	// send uses a new connection for each request.
	send := func(user string, q kmsg.Request, want int16) {
		t.Helper()
		c, err := attack.Dial(r.Bootstrap(), user)
		noError(t, err)
		defer c.Close()
		answer, err := c.Ask(q)
		noError(t, err)
		if code := attack.Code(answer, r.id); code != want {
			t.Fatalf("%s gets the code %d, want %d", user, code, want)
		}
		if want == 0 {
			m.Epoch++
		}
	}
	expect := func(after string, records float64, letters ...string) {
		t.Helper()
		if got := r.awaitLetters(t, len(letters)); !slices.Equal(got, letters) {
			t.Errorf("after %s: the letters %v, want %v", after, got, letters)
		}
		testkit.Eventually(t, fmt.Sprintf("%v held records after %s", records, after), func() bool {
			sums, err := gateway.Sums(t.Context(), r.Admin)
			noError(t, err)
			return sums["ackproxy_records_held"] == records
		})
	}
	expect("the delivery", held)

	if told := r.same(t, stranger, one(0, policy.Reject)); told != "closed" {
		t.Errorf("a client without a login is told %s, want its connection closed", told)
	}
	expect("a Reject without a login", held)

	for _, q := range []kmsg.Request{one(0, policy.Reject), one(0, policy.Accept), endOfSession} {
		send(nobody, q, kerr.GroupAuthorizationFailed.Code)
	}
	expect("the requests of a user without rights", held)

	// The broker binds a member to no principal, so it takes these.
	send(bob, one(3, policy.Reject), 0)
	send(bob, one(4, policy.Accept), 0)
	expect("the requests of another user with all rights", held)

	send(alice, one(0, policy.Reject), 0)
	send(alice, one(1, policy.Accept), 0)
	expect("Alice's requests on other connections", held-2, letterID(r, first))

	send(alice, endOfSession, 0)
	expect("Alice has ended her session on another connection", 0, letterID(r, first))

	// Bob's Reject has no letter, so it must not have settled the record.
	m.Epoch = 0
	var again []int64
	for len(again) == 0 || again[len(again)-1] < first+held {
		offset, err := fetching.Acquire(m, r.id, 1)
		noError(t, err)
		again = append(again, offset)
	}
	if !slices.Contains(again, first+3) {
		t.Errorf("the offsets %v came afterwards, want %d among them, which Bob has rejected", again, first+3)
	}
}
