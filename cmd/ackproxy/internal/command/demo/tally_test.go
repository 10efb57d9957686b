package demo

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// auditLine returns an audit line for one range, with the fields that the comparison needs.
func auditLine(member, topic string, partition int, first, last int64, kind, carrier, verdict string) string {
	said, did := "NONE", ""
	if verdict == "refused" {
		said = "INVALID_RECORD_STATE"
	}
	if kind == "reject" {
		did = `,"policy":[{"name":"dlq","action":"pass","reason":"dead letters: 1 produced"}]`
	}
	return fmt.Sprintf(`{"v":1,"type":"share.ack","time":{"request":"2026-01-15T09:21:07.114392Z","took_ms":6.6},"actor":{"member_id":%q},`+
		`"target":{"group":"demo","topic":%q,"partition":%d},"request":{"carrier":%q},`+
		`"ack":{"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":"same","records":%d},"verdict":{"state":%q,"error_name":%q}%s}`+"\n",
		member, topic, partition, carrier, first, last, kind, last-first+1, verdict, said, did)
}

// played returns a tally with the acknowledgements of two members, and the audit lines for them: 4 accepts, a release
// and a reject.
func played() (*tally, []string) {
	t := newTally()
	t.setMemberNames(map[string]string{"id1": "member-1", "id2": "member-2"})
	for offset := range int64(4) {
		t.addMemberAck(ack{"demo", "orders", 0, offset, "accept", "member-1"})
	}

	t.addMemberAck(ack{"demo", "orders", 0, 4, "release", "member-1"})
	t.addMemberAck(ack{"demo", "orders", 0, 4, "reject", "member-2"})
	t.countDeliveries(6)
	return t, []string{
		auditLine("id1", "orders", 0, 0, 3, "accept", "share_fetch", "accepted"),
		auditLine("id1", "orders", 0, 4, 4, "release", "share_fetch", "accepted"),
		auditLine("id2", "orders", 0, 4, 4, "reject", "share_acknowledge", "refused"),
	}
}

func outcome(t *tally, lines []string) Result {
	t.Write([]byte(strings.Join(lines, "")))
	r := t.buildResult()
	r.setWhetherAuditLogMatches()
	return r
}

// A redrive leaves transaction markers, which the client library acknowledges as gaps.
func TestGapsAreNoInventedAcknowledgements(t *testing.T) {
	t.Parallel()
	for kind, wantMatch := range map[string]bool{"gap": true, "accept": false} {
		tally, lines := played()
		lines = append(lines, auditLine("id1", "orders", 0, 5, 5, kind, "share_fetch", "accepted"))
		if got := outcome(tally, lines); got.Match != wantMatch {
			t.Errorf("%s that no member has sent: got %+v, want a match: %v", kind, got, wantMatch)
		}
	}
}

func TestTallyMatches(t *testing.T) {
	t.Parallel()
	got := outcome(played())
	want := Result{
		Deliveries: 6,
		Acks:       Types{4, 1, 1},
		Carriers:   Carriers{5, 1},
		Verdicts:   Verdicts{5, 1, 0},
		Client:     Types{4, 1, 1},
		Match:      true,
	}

	if got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// deadLetter returns the dead letter for a record of orders/0.
func deadLetter(offset int64) *kgo.Record {
	l := letter.Letter{Group: group, Topic: "orders", Offset: offset}
	r := &kgo.Record{}
	for _, h := range l.Headers(letter.KIP1191) {
		r.Headers = append(r.Headers, kgo.RecordHeader(h))
	}
	return r
}

// Each rejected record needs its own dead letter.
func TestUnlettered(t *testing.T) {
	t.Parallel()
	tl := newTally()
	tl.setMemberNames(map[string]string{"id1": "member-1"})
	tl.addMemberAck(ack{group, "orders", 0, 7, "reject", "member-1"})

	lines := []string{auditLine("id1", "orders", 0, 7, 7, "reject", "share_fetch", "accepted")}
	if r := outcome(tl, lines); r.Unlettered != 1 || r.Match {
		t.Errorf("without a dead letter: got %+v, want 1 missing and a mismatch", r)
	}

	tl.addDeadLetter(deadLetter(6))
	if r := outcome(tl, nil); r.Unlettered != 1 || r.Match {
		t.Errorf("with another record's dead letter: got %+v, want 1 missing and a mismatch", r)
	}

	tl.addDeadLetter(deadLetter(7))
	if r := outcome(tl, nil); r.Unlettered != 0 || !r.Match {
		t.Errorf("with its dead letter: got %+v, want a match", r)
	}
}

// The broker must refuse the latecomer always, and others never.
func TestUnexpectedVerdicts(t *testing.T) {
	t.Parallel()
	for who, verdict := range map[string]string{"member-1": "refused", lateName: "accepted"} {
		tl := newTally()
		tl.Write([]byte(auditLine(who, "orders", 0, 1, 1, "accept", "share_fetch", verdict)))
		if len(tl.problems) != 1 {
			t.Errorf("%s, %s: got problems %q, want 1", who, verdict, tl.problems)
		}
	}
}

// The audit log may be ahead of the members.
func TestTallyAuditFirst(t *testing.T) {
	t.Parallel()
	_, lines := played()
	late := newTally()
	late.setMemberNames(map[string]string{"id1": "member-1", "id2": "member-2"})
	late.Write([]byte(strings.Join(lines, "")))

	if r := late.buildResult(); r.Invented != 6 || r.Unaudited != 0 {
		t.Errorf("before the members have reported: got %+v, want 6 invented and 0 unaudited", r)
	}

	for offset := range int64(4) {
		late.addMemberAck(ack{"demo", "orders", 0, offset, "accept", "member-1"})
	}

	late.addMemberAck(ack{"demo", "orders", 0, 4, "release", "member-1"})
	late.addMemberAck(ack{"demo", "orders", 0, 4, "reject", "member-2"})
	if r := outcome(late, nil); !r.Match || len(late.diff) != 0 {
		t.Errorf("got %+v and differences %v, want a match without any", r, late.diff)
	}
}

func TestTallyFaults(t *testing.T) {
	t.Parallel()
	line := auditLine
	for _, c := range []struct {
		name                         string
		change                       func(lines []string) []string
		unaudited, invented, unknown int64
	}{
		{"a line is missing", func(l []string) []string { return l[:2] }, 1, 0, 0},
		{"a line of four records is missing", func(l []string) []string { return l[1:] }, 4, 0, 0},
		{"a line is made up", func(l []string) []string {
			return append(l, line("id1", "orders", 0, 9, 9, "accept", "share_fetch", "accepted"))
		}, 0, 1, 0},
		{"a line is there twice", func(l []string) []string { return append(l, l[1]) }, 0, 1, 0},
		{"another type", func(l []string) []string {
			l[1] = strings.Replace(l[1], `"release"`, `"accept"`, 1)
			return l
		}, 1, 1, 0},
		{"another member", func(l []string) []string {
			l[2] = strings.Replace(l[2], "id2", "id1", 1)
			return l
		}, 1, 1, 0},
		{"a member that nobody knows", func(l []string) []string {
			l[2] = strings.Replace(l[2], "id2", "id3", 1)
			return l
		}, 1, 1, 0},
		{"another topic", func(l []string) []string {
			l[2] = strings.Replace(l[2], "orders", "order", 1)
			return l
		}, 1, 1, 0},
		{"another group", func(l []string) []string {
			l[2] = strings.Replace(l[2], "demo", "other", 1)
			return l
		}, 1, 1, 0},
		{"another partition", func(l []string) []string {
			l[2] = strings.Replace(l[2], `"partition":0`, `"partition":1`, 1)
			return l
		}, 1, 1, 0},
		{"a range too long", func(l []string) []string {
			l[0] = strings.Replace(l[0], `"last":3`, `"last":4`, 1)
			return l
		}, 0, 1, 0},
		{"a range without end", func(l []string) []string {
			return append(l, line("id1", "orders", 0, 9, 1<<62, "accept", "share_fetch", "accepted"))
		}, 0, 1, 0},
		{"no JSON", func(l []string) []string { return append(l, "half a line\n") }, 0, 1, 0},
		{"no verdict", func(l []string) []string {
			l[0] = strings.Replace(l[0], `"accepted"`, `"unknown"`, 1)
			return l
		}, 0, 0, 4},
		{"a verdict that is none", func(l []string) []string {
			l[0] = strings.Replace(l[0], `"accepted"`, `""`, 1)
			return l
		}, 0, 0, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			tl, lines := played()
			r := outcome(tl, c.change(lines))
			if r.Match || r.Unaudited != c.unaudited || r.Invented != c.invented || r.Verdicts.Unknown != c.unknown {
				t.Errorf("got %+v, want a mismatch with %d unaudited, %d invented and %d unknown",
					r, c.unaudited, c.invented, c.unknown)
			}
		})
	}
}

func TestEscapeDoesNotMatch(t *testing.T) {
	t.Parallel()
	r := outcome(played())
	r.Escapes = 1
	if r.setWhetherAuditLogMatches(); r.Match {
		t.Error("got a match despite a leaked address")
	}
}

// Equal sums do not hide different records.
func TestTallyNotOfSums(t *testing.T) {
	t.Parallel()
	tl := newTally()
	tl.setMemberNames(map[string]string{"id1": "member-1"})
	tl.addMemberAck(ack{"demo", "orders", 0, 1, "accept", "member-1"})
	r := outcome(tl, []string{auditLine("id1", "orders", 0, 2, 2, "accept", "share_fetch", "accepted")})
	if r.Acks != r.Client || r.Unaudited != 1 || r.Invented != 1 || r.Match {
		t.Errorf("got %+v, want equal sums, but 1 unaudited and 1 invented", r)
	}
}

func TestTallyIsBounded(t *testing.T) {
	t.Parallel()
	tl := newTally()
	for i := range int64(maxDifferences + 5) {
		tl.addMemberAck(ack{"demo", "orders", 0, i, "accept", "member-1"})
	}
	if r := tl.buildResult(); len(tl.diff) != maxDifferences || r.Unaudited != maxDifferences+5 {
		t.Errorf("got %d differences and %d unaudited, want maxDifferences and 5 more", len(tl.diff), r.Unaudited)
	}
}
