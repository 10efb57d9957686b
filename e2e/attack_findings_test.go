package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
)

// attackFindings claims, in Alice's name and in invented ones, everything that a finding is made of: Rejects without dead
// letters, Releases, Renews, late Accepts and the close of her session. Alice holds some records meanwhile, and then dies.
// The report must have that crash, and nothing else about her. Bob's refusals are a finding only for his own group, and
// invented names are only in notes.
func attackFindings(t *testing.T, r *attackRig) {
	const held = 10
	conn, hers := r.member(t, alice, r.group, r.topic)
	first, err := conn.Acquire(hers, r.id, held)
	noError(t, err)

	for _, user := range attackers {
		for i := range 12 {
			m := attack.Member{Group: r.group, ID: hers.ID, Epoch: []int32{hers.Epoch, -1, 0}[i%3]}
			switch i / 3 {
			case 1:
				m.ID = fmt.Sprintf("%021dA", i)
			case 2:
				m.Group = fmt.Sprint("invented-", i)
			case 3:
				m.Group = "bob-findings" // Bob may use this group, but not her topic
			}
			var claims []kmsg.Request
			for kind := range int8(5) {
				for _, last := range []int64{first + held - 1, math.MaxInt64 - 1} {
					ack := attack.Ack{Topic: r.id, First: first, Last: last, Types: []int8{kind}}
					claims = append(claims, m.Acknowledge(ack), m.Fetch(0, ack))
				}
			}
			c, err := attack.Dial(r.Bootstrap(), user)
			noError(t, err)
			if c.Send(claims[:len(claims)-1]...) == nil {
				_, _ = c.Ask(claims[len(claims)-1]) // the broker closes the connection of a stranger
			}
			c.Close()
		}
	}

	conn.Close()
	_, err = (deadletter.Consumer{Bootstrap: r.Bootstrap(), Group: r.group, Topic: r.topic, Opts: []kgo.Opt{as(alice)}, Carrier: deadletter.OnShareAcknowledge,
		Ack: func(*kgo.Record) kgo.AckStatus { return kgo.AckAccept }}).Settle(within(t, 2*time.Minute), attackRecords)
	noError(t, err)
	claimed := 0
	for _, e := range r.audited(t, r.group) {
		if e.Actor.Principal != "User:"+alice {
			claimed++
		}
	}
	if claimed < 100 {
		t.Fatalf("only %d claims have reached the log", claimed)
	}

	out, said, _ := fleetCommand(t, "report", "-o", "json", r.Audit)
	type finding struct {
		Kind, Group, Error string
		Causes             map[string]int
	}
	var report struct {
		Notes    json.RawMessage
		Findings []finding
		Members  []struct {
			Group, Principal                                 string
			Delivered, Accepted, Released, Rejected, Refused int
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	// On a very busy machine, her lock expires before she dies.
	f := slices.DeleteFunc(report.Findings, func(f finding) bool { return f.Group == "bob-findings" && f.Error != "" })
	if len(f) != 1 || f[0].Kind != "repeated" || f[0].Causes["connection_closed"]+f[0].Causes["lock_expired"] != held {
		t.Errorf("the findings are not just Alice's crash: %s", out)
	}
	delivered, accepted := 0, 0
	for _, m := range report.Members {
		delivered += m.Delivered
		accepted += m.Accepted
		if m.Group != r.group || m.Principal != "User:"+alice || m.Released+m.Rejected+m.Refused > 0 {
			t.Errorf("a claim counts: %+v", m)
		}
	}
	if delivered != attackRecords+held || accepted != attackRecords || strings.Contains(strings.Replace(out, string(report.Notes), "", 1), "invented-") {
		t.Errorf("%d records were delivered and %d accepted: %s", delivered, accepted, out)
	}
}
