package e2e

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
)

// attackLetters rejects records that the attacker may not read: as a member of Alice's group, under Alice's name, and
// in one of Bob's groups. Bob may read dlq.*, so a dead letter would show him the record.
func attackLetters(t *testing.T, r *attackRig) {
	c, hers := r.member(t, alice, r.group, r.topic)
	const held = 3
	first, err := c.Acquire(hers, r.id, held)
	if err != nil {
		t.Fatal(err)
	}
	everything := attack.Ack{Topic: r.id, Last: attackRecords - 1, Types: attack.Rejects}
	for who, user := range attackers {
		for _, m := range []attack.Member{*hers, {Group: r.group, ID: "BBBBBBBBBBBBBBBBBBBBBB"}, {Group: "bob-" + r.group, ID: "BBBBBBBBBBBBBBBBBBBBBB"}} {
			for _, epoch := range []int32{0, 1, hers.Epoch, -1} {
				m.Epoch = epoch
				for _, q := range []kmsg.Request{m.Acknowledge(everything), m.Fetch(0, everything), m.Fetch(5, everything)} {
					r.same(t, user, q)
				}
			}
		}
		if got := r.letters(t); len(got) > 0 {
			t.Fatalf("a client %s had %d records copied that it may not read", who, len(got))
		}
	}
	answer, err := c.Ask(hers.Acknowledge(attack.Ack{Topic: r.id, First: first, Last: first + held - 1, Types: attack.Rejects}))
	if err != nil || attack.Code(answer, r.id) != 0 {
		t.Errorf("the attackers have ended Alice's session: %v, %+v", err, answer)
	}
	var want []string
	for i := range held {
		want = append(want, letterID(r, first+int64(i)))
	}
	if got := r.awaitLetters(t, len(want)); !slices.Equal(got, want) {
		t.Errorf("letters %v, Alice rejected %v", got, want)
	}
}

// attackBeside has Bob reject Alice's records in the same request as a record of his own topic.
func attackBeside(t *testing.T, r *attackRig) {
	const topic, group = "bob-beside", "bob-beside"
	id, err := r.cluster.CreateTopic(t.Context(), topic, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.cluster.ShareGroup(t.Context(), group, nil); err != nil {
		t.Fatal(err)
	}
	if err := r.cluster.Produce(t.Context(), topic, 1, 2); err != nil {
		t.Fatal(err)
	}
	c, m := r.member(t, bob, group, topic)
	for i := range int64(2) {
		first, err := c.Acquire(m, id, 1)
		if err != nil {
			t.Fatal(err)
		}
		acks := []attack.Ack{{Topic: id, First: first, Last: first, Types: attack.Rejects}, {Topic: r.id, Last: attackRecords - 1, Types: attack.Rejects}}
		q := m.Acknowledge(acks...)
		if i == 1 {
			q = m.Fetch(0, acks...)
		}
		answer, err := c.Ask(q)
		if err != nil || attack.Code(answer, id) != 0 {
			t.Fatalf("Bob cannot reject his own record: %v, %+v", err, answer)
		}
		m.Epoch++
	}
	if got := r.letters(t); len(got) > 0 {
		t.Errorf("Bob had %d records copied that he may not read, beside one that he may", len(got))
	}
}

// attackFill rejects one record again and again in a way that the broker refuses.
func attackFill(t *testing.T, r *attackRig) {
	c, m := r.member(t, alice, r.group, r.topic)
	first, err := c.Acquire(m, r.id, 1)
	if err != nil {
		t.Fatal(err)
	}
	const times = 50
	wrong := *m
	wrong.Epoch += 100
	for range times {
		answer, err := c.Ask(wrong.Acknowledge(attack.Ack{Topic: r.id, First: first, Last: first, Types: attack.Rejects}))
		if err != nil || attack.Code(answer, r.id) == 0 {
			t.Fatalf("the broker takes a wrong epoch: %v, %+v", err, answer)
		}
	}
	if got := len(r.letters(t)); got > 1 {
		t.Errorf("one record that was delivered has %d letters after %d Rejects that the broker refused", got, times)
	}
}

// attackBreaker sends more Rejects in the name of Alice's group than its circuit breaker allows.
func attackBreaker(t *testing.T, r *attackRig) {
	for who, user := range attackers {
		m := attack.Member{Group: r.group, ID: "BBBBBBBBBBBBBBBBBBBBBB", Epoch: 1}
		r.same(t, user, m.Acknowledge(attack.Ack{Topic: r.id, Last: attackRecords - 1, Types: attack.Rejects}))
		before := len(r.letters(t))
		rejected := r.rejects(t, 2)
		if got := r.awaitLetters(t, before+len(rejected))[before:]; len(got) != len(rejected) {
			t.Errorf("a client %s has opened the breaker of Alice's group: of %d records that she rejected %d have letters", who, len(rejected), len(got))
		}
	}
}

// attackPieces has Alice's own application put a Reject after more ranges than policies look at. Either its dead letter
// is written, or the Reject has no effect.
func attackPieces(t *testing.T, r *attackRig) {
	for _, onFetch := range []bool{false, true} {
		c, m := r.member(t, alice, r.group, r.topic)
		first, err := c.Acquire(m, r.id, 1)
		if err != nil {
			t.Fatal(err)
		}
		acks := []attack.Ack{{Topic: r.id, First: first, Last: first, Types: attack.Rejects},
			{Topic: r.id, Partition: 1, Last: 140_000 - 1, Types: attack.Repeat(70_000, 1, 2)}} // this partition does not exist
		q := m.Acknowledge(acks...)
		if onFetch {
			q = m.Fetch(0, acks...)
		}
		before := len(r.letters(t))
		answer, err := c.Ask(q)
		applied := err == nil && attack.Code(answer, r.id) == 0
		if applied && !slices.Contains(r.awaitLetters(t, before+1), letterID(r, first)) {
			t.Errorf("on %s: a Reject beside junk was applied without its letter", kmsg.NameForKey(q.Key()))
		}
	}
}
