package withhold

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/ledger"
	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// auditID identifies a request in the audit.
type auditID struct {
	conn        string
	correlation int32
}

// entry is the result for one record in one audited request.
type entry struct {
	kind   string
	told   int16
	closes bool // the request closed the share session
}

// checker compares the audit log with the policy's decisions, the broker's answers and the clients' output.
type checker struct {
	*book
	byID    map[auditID]*decision
	entries map[ledger.Key][]entry
	seq     uint64
}

// check reads the audit log. Call it when everything else has stopped.
func (b *book) check(path string, clients []*client.Client) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := &checker{book: b, byID: make(map[auditID]*decision, len(b.decisions)), entries: map[ledger.Key][]entry{}}
	for _, d := range b.decisions {
		c.byID[auditID{d.conn, d.correlation}] = d
	}
	if len(c.byID) != len(b.decisions) {
		return errors.New("two requests of a connection have the same correlation id")
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for r := audit.NewReader(f); ; {
		e, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		c.line(e)
	}
	c.complete()
	for _, one := range clients {
		c.client(one)
	}
	return nil
}

func (c *checker) line(e *event.Event) {
	if c.seq != 0 && e.Stream.Seq != c.seq+1 {
		c.mismatch("audit line %d follows %d", e.Stream.Seq, c.seq)
	}
	c.seq = e.Stream.Seq
	switch {
	case e.Type == "share.ack":
		c.event(e)
	case e.Type != "share.session" && e.Lease.Connection == "" && (e.Control == nil || e.Control.Kind == "gap"):
		c.mismatch("audit line %d is a %s", e.Stream.Seq, e.Type)
	}
}

// event compares an event with its decision.
func (c *checker) event(e *event.Event) {
	d := c.byID[auditID{e.Request.Connection, e.Request.CorrelationID}]
	var target tap.Target
	raw, err := base64.RawURLEncoding.DecodeString(e.Target.TopicID)
	copy(target.Topic[:], raw)
	target.Partition = e.Target.Partition
	if d == nil || err != nil || d.parts[target] == nil || d.group != e.Target.Group || d.member != e.Actor.MemberID {
		c.mismatch("audit line %d is about no request that the policy saw", e.Stream.Seq)
		return
	}
	p := d.parts[target]
	held := !e.Ack.Forwarded.Same
	if problem := verdict(e, d, p, held); problem != "" {
		c.mismatch("audit line %d: %s: verdict %+v, policy %+v; the broker's codes are %d and %d, the client was told %d", e.Stream.Seq, problem, e.Verdict,
			e.Policy, d.top, p.code, d.told(p))
	}
	for _, r := range e.Ack.Asked {
		kind := slices.Index(kinds, r.Type)
		one := policy.Range{First: int64(r.First), Last: int64(r.Last), Type: int8(kind)}
		if held {
			p.auditedHeld = append(p.auditedHeld, one)
		} else {
			p.auditedForwarded = append(p.auditedForwarded, one)
		}
		for o := one.First; o <= one.Last; o++ {
			k := ledger.Key{Client: d.client, Partition: target.Partition, Offset: o}
			c.entries[k] = append(c.entries[k], entry{r.Type, d.told(p), d.closes})
		}
	}
}

var kinds = []string{"gap", "accept", "release", "reject", "renew"}

// verdict returns what is wrong with an event's verdict and policy fields; "": nothing.
func verdict(e *event.Event, d *decision, p *part, held bool) string {
	code := d.top
	if code == 0 {
		code = p.code
	}
	v, state, by := e.Verdict, "accepted", "broker"
	if code != 0 {
		state = "refused"
	}
	if held {
		if state = "not_sent"; code == 0 {
			code, by = d.told(p), "proxy"
		}
	}
	switch {
	case v.State != state || v.AnsweredBy != by || v.ErrorCode == nil || *v.ErrorCode != code:
		return fmt.Sprintf("want %s by %s, %d", state, by, code)
	case held && len(e.Ack.Forwarded.Ranges) > 0:
		return "nothing of it was forwarded"
	case held && (len(e.Policy) != 1 || e.Policy[0].Name != policyName || e.Policy[0].Action != "withhold"):
		return "withheld by " + policyName
	case held && records(e.Policy[0].Ranges) != int64(e.Ack.Records):
		return "the policy's ranges are others"
	case !held && len(e.Policy) > 0:
		return "no policy edited it"
	}
	return ""
}

func records(ranges []event.EditRange) (n int64) {
	for _, r := range ranges {
		n += int64(r.Last - r.First + 1)
	}
	return n
}

// complete checks that the log has all decisions.
func (c *checker) complete() {
	for _, d := range c.decisions {
		for t, p := range d.parts {
			if got, want := sorted(p.auditedForwarded), sorted(p.ranges(false)); !slices.Equal(got, want) {
				c.mismatch("request %d of %s, partition %d: the audit has %v forwarded, want %v", d.correlation, d.member, t.Partition, got, want)
			}
			if got, want := sorted(p.auditedHeld), sorted(p.ranges(true)); !slices.Equal(got, want) {
				c.mismatch("request %d of %s, partition %d: the audit has %v withheld, want %v", d.correlation, d.member, t.Partition, got, want)
			}
		}
	}
}

// client compares one client's output with the log. For kgo it only compares the requested acknowledgements: kgo does
// not report the offsets of a result, and it sends failed acknowledgements again together with later ones. When kgo
// leaves, it also releases records that it fetched but never gave to the application.
func (c *checker) client(one *client.Client) {
	claims := ledger.Claims(one.ID, one.Events())
	for k := range c.entries {
		if k.Client == one.ID && claims[k] == nil {
			claims[k] = nil
		}
	}
	for k, cs := range claims {
		entries := c.entries[k]
		if one.Kind == client.Kgo {
			for i := range cs {
				cs[i].Answered = false
			}
			if n := len(entries) - 1; n >= 0 && entries[n].closes && entries[n].kind == "release" && !agree(cs, entries) {
				entries = entries[:n]
			}
		}
		if !agree(cs, entries) {
			c.mismatch("%s, record %d/%d: the client says %+v, the audit %+v", k.Client, k.Partition, k.Offset, cs, entries)
		}
	}
}

// agree reports whether the audited entries of a record, in order, fit the acknowledgements that its client reports.
// Each acknowledgement was sent once, and again after each error 56. Its result is that of the last answer. If the
// library failed it by itself, it was never sent. If it has no result, only its type is known.
func agree(claims []ledger.Claim, entries []entry) bool {
	if len(claims) == 0 {
		return len(entries) == 0
	}
	claim := claims[0]
	if !claim.OK() && agree(claims[1:], entries) {
		return true
	}
	for n := 1; n <= len(entries) && entries[n-1].kind == claim.Type; n++ {
		told := entries[n-1].told
		if (!claim.Answered || claim.OK() == (told == 0)) && agree(claims[1:], entries[n:]) {
			return true
		}
		if told != 56 {
			break
		}
	}
	return false
}
