package leases

import (
	"fmt"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

func TestAgeAcrossRenewals(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	c := s.Connection()
	m := c.Member([]byte("g"), []byte("m"))
	want := func(when string, age time.Duration) {
		t.Helper()
		if got := s.Ages(); len(got) != 1 || got[0].Group != "g" || got[0].TopicID != at.Topic || got[0].Oldest != age {
			t.Errorf("%s: %+v, want %v", when, got, age)
		}
	}

	m.Settle(accepts(*now, 0, 9))
	if got := s.Ages(); len(got) != 0 {
		t.Errorf("a claim without a delivery has an age: %+v", got)
	}
	m.Deliver(answer(*now, Delivery{Partition: at, Ranges: []Range{{First: 0, Last: 9, Count: 1}}}))
	for range 60 {
		*now = now.Add(20 * time.Second)
		renew := accepts(*now, 4, 4)
		renew.Decision.Partitions[0].Pieces[0].Forwarded = policy.Renew
		m.Settle(renew)
	}
	want("renewed", 20*time.Minute)
	*now = now.Add(time.Minute)
	want("expired", 0)
	c.End(policy.ConnectionClosed)
	if got := s.Ages(); len(got) != 0 {
		t.Errorf("after the end of the connection: %+v", got)
	}
}

func TestNoPrincipalHidesTheAgesOfAnother(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	delivery := Delivery{Partition: at, Ranges: []Range{{Count: 1}}}
	for i := range 100 {
		many := answer(*now, delivery)
		many.Client = &policy.Client{Conn: &policy.Conn{ID: "c-2"}, Principal: policy.Principal{Name: "User:bob"}}
		s.Connection().Member(fmt.Append(nil, "bob-", i), []byte("m")).Deliver(many)
	}
	*now = now.Add(time.Second)
	s.Connection().Member([]byte("alice"), []byte("m")).Deliver(answer(*now, delivery))
	if got := s.Ages(); got[0].Group != "alice" && got[1].Group != "alice" {
		t.Errorf("the first ages are %+v", got[:2])
	}
}
