package story

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// diary creates audit lines. Each method adds one, with its time in seconds.
type diary struct {
	lines []string
	seq   int
}

func at(second float64) string {
	return time.Date(2026, 1, 15, 9, 21, 0, 0, time.UTC).Add(time.Duration(second * float64(time.Second))).
		Format("2006-01-02T15:04:05.000000Z")
}

// add adds an event about a member of a group.
func (d *diary) add(typ string, second float64, member, group, rest string) *diary {
	d.seq++
	when := fmt.Sprintf(`{"event":%q}`, at(second))
	if typ == "share.ack" {
		when = fmt.Sprintf(`{"request":%q,"reply":%q,"took_ms":5}`, at(second), at(second+0.005))
	}
	d.lines = append(d.lines,
		fmt.Sprintf(`{"v":1,"type":%q,"stream":{"id":"s/1","seq":%d},"time":%s,"actor":{"claimed":{"client_id":%q},"member_id":"m-%s"},`+
			`"target":{"group":%q,"topic":"orders","topic_id":"EREREREREREREREREREREQ","partition":3},%s}`, typ, d.seq,
			when, member, member, group, rest))
	return d
}

func (d *diary) got(second float64, member string, count int) *diary {
	return d.add("share.acquire", second, member, "g",
		fmt.Sprintf(`"lease":{"ranges":[{"first":5,"last":9,"count":%d}],"lock_timeout_ms":30000}`, count))
}

func (d *diary) lapsed(second float64, member string, count int, reason string) *diary {
	return d.add("share.lease_lapsed", second, member, "g",
		fmt.Sprintf(`"lease":{"ranges":[{"first":5,"last":9,"count":%d,"lock_ms":30000}],"reason":%q}`, count, reason))
}

func (d *diary) archived(second float64, member string, count int, reason string) *diary {
	return d.add("share.presumed_archived", second, member, "g",
		fmt.Sprintf(`"lease":{"ranges":[{"first":5,"last":9,"count":%d}],"reason":%q,"assumed_limit":5}`,
			count, reason))
}

const (
	accepted = `{"state":"accepted"}`
	refused  = `{"state":"refused","error_code":121,"error_name":"INVALID_RECORD_STATE"}`
	// a broker may have applied the acknowledgement anyway
	moving   = `{"state":"refused","error_code":6,"error_name":"NOT_LEADER_OR_FOLLOWER"}`
	unknown  = `{"state":"unknown","reason":"reply_lost"}`
	withheld = `{"state":"not_sent"}`
)

func (d *diary) said(second float64, member, kind, verdict string) *diary {
	return d.ack(second, member, kind, verdict, `"same"`, "")
}

func (d *diary) ack(second float64, member, kind, verdict, forwarded, policy string) *diary {
	return d.add("share.ack", second, member, "g", fmt.Sprintf(
		`"ack":{"asked":[{"first":0,"last":6,"type":"accept"},{"first":7,"last":7,"type":%q}],"forwarded":%s,"records":8,"lock_timeout_ms":30000},"verdict":%s,"policy":[%s]`,
		kind, forwarded, verdict, policy))
}

// claimed adds a refused acknowledgement of records that the proxy did not see delivered.
func (d *diary) claimed(second float64, member string) *diary {
	return d.add("share.ack", second, member, "g",
		`"ack":{"asked":[{"first":0,"last":9,"type":"accept"}],"forwarded":"same"},"verdict":`+refused+
			`,"anomalies":["ack_not_held"]`)
}

func (d *diary) control(second float64, rest string) *diary {
	return d.add("audit.control", second, "", "", `"control":{`+rest+`}`)
}

func (d *diary) events(t *testing.T) (events []*Event) {
	t.Helper()
	for _, line := range d.lines {
		e, err := Parse([]byte(line))
		if err != nil {
			t.Fatalf("Parse failed with %v for %s", err, line)
		}
		events = append(events, e)
	}
	return events
}

// short returns a story in one line: the state, the deliveries with their results, and the gaps.
func short(s *Story) string {
	out := string(s.State) + ":"
	for _, d := range s.Deliveries {
		out += fmt.Sprintf(" %d to %s", d.Count, d.To.Client())
		for _, step := range d.Steps {
			out += " " + step.ClientAckType + step.Event.Lease.Reason
			if step.ForwardedAckType != step.ClientAckType {
				out += ">" + step.ForwardedAckType
			}
			if step.Late {
				out += " late"
			}
			if step.DeadLetter != nil {
				out += " letter"
			}
		}

		out += ","
	}

	out = strings.TrimSuffix(out, ",")
	for _, l := range s.Gaps {
		out += "; no " + l.What
	}
	return out
}

func TestTell(t *testing.T) {
	letter := func(reason string) string {
		return fmt.Sprintf(`{"name":"dlq","action":"pass","reason":"dead letters: %s"}`, reason)
	}
	for name, c := range map[string]struct {
		log  *diary
		want string
	}{
		"held":     {new(diary).got(1, "a", 1), "acquired: 1 to a"},
		"accepted": {new(diary).got(1, "a", 1).said(2, "a", "accept", accepted), "accepted: 1 to a accept"},
		"released, will be delivered again": {new(diary).got(1, "a", 1).said(2, "a", "release", accepted).
			got(3, "b", 2).
			said(4, "b", "accept", accepted),
			"accepted: 1 to a release, 2 to b accept"},
		"released": {new(diary).got(1, "a", 1).said(2, "a", "release", accepted),
			"released: 1 to a release"},
		"the consumer was killed": {new(diary).got(1, "a", 1).lapsed(2, "a", 1, "connection_closed"),
			"lapsed: 1 to a connection_closed"},
		"rejected": {new(diary).got(1, "a", 1).said(2, "a", "reject", accepted),
			"rejected: 1 to a reject"},
		"no such record, says it": {new(diary).got(1, "a", 1).said(2, "a", "gap", accepted), "no_record: 1 to a gap"},
		"a type that nobody knows": {new(diary).got(1, "a", 1).said(2, "a", "other(9)", accepted),
			"unknown: 1 to a other(9)"},
		"more time": {new(diary).got(1, "a", 1).said(25, "a", "renew", accepted).
			said(40, "a", "accept", accepted), "accepted: 1 to a renew accept"},
		"refused, and still held": {new(diary).got(1, "a", 1).said(2, "a", "accept", refused),
			"acquired: 1 to a accept"},
		"refused by half": {new(diary).got(1, "a", 1).said(2, "a", "accept", moving).
			lapsed(3, "a", 1, "connection_closed"), "unknown: 1 to a accept connection_closed"},
		"refused by half, and came again": {new(diary).got(1, "a", 1).said(2, "a", "accept", moving).got(3, "b", 1).
			lapsed(4, "b", 1, "session_closed"),
			"lapsed: 1 to a accept, 1 to b session_closed"},
		"an answer under way": {new(diary).got(2, "b", 2).said(3, "b", "accept", accepted).got(4, "a", 1).
			lapsed(9, "a", 1, "lock_timeout"),
			"accepted: 1 to a lock_timeout, 2 to b accept"},
		"the group begins anew": {new(diary).got(2, "b", 1).said(3, "b", "accept", accepted).
			got(60, "a", 1), "acquired: 1 to b accept, 1 to a"},
		"the broker ended at the last delivery": {new(diary).got(1, "a", 1).archived(2, "a", 1, "broker_closed"),
			"unknown: 1 to a broker_closed"},
		"the leader changed at the last delivery": {new(diary).got(1, "a", 5).lapsed(2, "a", 5, "leader_changed"),
			"unknown: 5 to a leader_changed; no deliveries 1 to 4"},
		"and the new leader has delivered it": {new(diary).got(1, "a", 5).lapsed(2, "a", 5, "leader_changed").
			got(2, "b", 5), "acquired: 5 to a leader_changed, 5 to b; no deliveries 1 to 4"},
		"the leader changed at an earlier delivery": {new(diary).got(1, "a", 4).lapsed(2, "a", 4, "leader_changed"),
			"lapsed: 4 to a leader_changed; no deliveries 1 to 3"},
		"settled, and accepted anew": {new(diary).got(1, "a", 1).said(2, "a", "reject", accepted).
			said(3, "a", "accept", accepted), "rejected: 1 to a reject accept late"},
		"given up": {new(diary).got(1, "a", 1).archived(2, "a", 1, "lock_timeout"),
			"archived: 1 to a lock_timeout"},
		"released once too often": {new(diary).got(1, "a", 1).said(2, "a", "release", accepted).
			archived(2, "a", 1, "released"), "archived: 1 to a release released"},
		"no answer": {new(diary).got(1, "a", 1).said(2, "a", "accept", unknown).
			lapsed(3, "a", 1, "connection_closed"), "unknown: 1 to a accept connection_closed"},
		"no answer, and it came again": {new(diary).got(1, "a", 1).said(2, "a", "accept", unknown).
			got(3, "b", 2), "acquired: 1 to a accept, 2 to b"},
		"late, after the next one got it": {new(diary).got(1, "a", 1).got(31.1, "b", 2).
			said(32, "a", "accept", refused).
			lapsed(33, "a", 1, "lock_timeout"),
			"acquired: 1 to a accept late lock_timeout, 2 to b"},
		"late, after the next one rejected it": {new(diary).got(1, "a", 1).got(31.1, "b", 2).
			said(31.2, "b", "reject", accepted).said(32, "a", "accept", accepted),
			"rejected: 1 to a accept late, 2 to b reject"},
		"late, after the log has said so": {new(diary).got(1, "a", 1).lapsed(2, "a", 1, "session_closed").
			said(3, "a", "accept", refused),
			"lapsed: 1 to a session_closed accept late"},
		"withheld by a policy": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", withheld, `[]`, `{"name":"dlq","action":"withhold"}`), "acquired: 1 to a reject>"},
		"changed by a policy": {new(diary).got(1, "a", 1).ack(2, "a", "reject", accepted,
			`[{"first":0,"last":6,"type":"accept"},{"first":7,"last":7,"type":"release"}]`, ""),
			"released: 1 to a reject>release"},
		"dead letter": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", accepted, `"same"`, letter("2 produced")), "dead_lettered: 1 to a reject letter"},
		"dead letter in a spool": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", accepted, `"same"`, letter("1 produced, 1 spooled (no answer in time)")),
			"dead_lettered: 1 to a reject letter"},
		"dead letter of another": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", accepted, `"same"`, letter("1 produced, 1 forwarded (no answer)")),
			"rejected: 1 to a reject"},
		"too many for dead letters": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", accepted, `"same"`,
				letter("1 produced, 1 partitions without dead letters (too many)")), "rejected: 1 to a reject"},
		"dead letter of an earlier attempt": {new(diary).got(1, "a", 1).
			ack(2, "a", "reject", moving, `"same"`, letter("1 produced")).said(3, "a", "reject", accepted),
			"dead_lettered: 1 to a reject letter reject"},
		"released at the limit, with a dead letter": {new(diary).got(1, "a", 5).
			ack(2, "a", "release", accepted, `"same"`, letter("2 produced, 1 for a release at the delivery limit")).
			archived(2, "a", 5, "released"),
			"dead_lettered: 5 to a release letter released; no deliveries 1 to 4"},
		"released at the limit, and another rejected": {new(diary).got(1, "a", 5).
			ack(2, "a", "release", accepted, `"same"`, letter("1 produced")).archived(2, "a", 5, "released"),
			"archived: 5 to a release released; no deliveries 1 to 4"},
		"dead letter, refused, and given up": {new(diary).got(1, "a", 5).
			ack(2, "a", "reject", refused, `"same"`, letter("1 produced")).archived(31, "a", 5, "lock_timeout"),
			"dead_lettered: 5 to a reject letter lock_timeout; no deliveries 1 to 4"},
		"deliveries of another proxy": {new(diary).got(1, "a", 4).said(2, "a", "accept", accepted),
			"accepted: 4 to a accept; no deliveries 1 to 3"},
		"an end that is missing": {new(diary).got(1, "a", 1).got(2, "b", 2),
			"acquired: 1 to a, 2 to b; no how delivery 1 ended"},
		"no deliveries in the log": {new(diary).said(2, "a", "accept", accepted), "accepted: 0 to a accept"},
		"claimed by who never had it": {new(diary).got(1, "a", 1).claimed(2, "b").said(3, "a", "accept", accepted).
			claimed(4, "a"), "accepted: 1 to a accept accept late"},
		"only a refusal": {new(diary).said(2, "a", "accept", refused), "unknown: 0 to a accept"},
		"the log ends long after the lock": {new(diary).got(1, "a", 1).control(90, `"kind":"stop"`),
			"unknown: 1 to a; no what happened when the lock expired"},
		"a gap meanwhile": {new(diary).got(1, "a", 1).control(2,
			`"kind":"gap","reason":"queue_full","lost":{"share.ack":7,"share.acquire":5},"from":"`+at(1.5)+
				`","to":"`+at(2)+`"`),
			"unknown: 1 to a; no 12 events, because the log could not keep up"},
		"a gap of others": {new(diary).got(1, "a", 1).
			control(2, `"kind":"gap","lost":{"share.ack":7},"groups":["h"],"from":"`+at(1.5)+`","to":"`+at(2)+`"`),
			"acquired: 1 to a"},
		"a gap before": {new(diary).control(0, `"kind":"gap","lost":{"share.ack":7},"from":"`+at(-2)+`","to":"`+at(-1)+
			`"`).got(1, "a", 1), "acquired: 1 to a"},
		"a gap when all was over": {new(diary).got(1, "a", 1).said(2, "a", "accept", accepted).
			control(5, `"kind":"gap","lost":{"share.ack":7},"from":"`+at(3)+`","to":"`+at(4)+`"`),
			"accepted: 1 to a accept"},
		"ackproxy was killed": {new(diary).got(1, "a", 1).
			control(5, `"kind":"start","previous":[{"sink":"file:a","ended":"cut_off"}]`),
			"unknown: 1 to a; no the last events before ackproxy was killed"},
		"killed when it was to come again": {new(diary).got(1, "a", 1).said(2, "a", "release", accepted).
			control(5, `"kind":"start","previous":[{"sink":"file:a","ended":"cut_off"}]`),
			"unknown: 1 to a release; no the last events before ackproxy was killed"},
		"killed, and it came again": {new(diary).got(1, "a", 1).
			control(5, `"kind":"start","previous":[{"sink":"file:a","ended":"cut_off"}]`).got(6, "b", 2).
			said(7, "b", "release", accepted),
			"released: 1 to a, 2 to b release; no how delivery 1 ended; no the last events before ackproxy was killed"},
		"a slow reader": {new(diary).control(0, `"kind":"skipped","lines":4`).got(1, "a", 1),
			"acquired: 1 to a; no events that came too fast to be read"},
	} {
		t.Run(name, func(t *testing.T) {
			events := c.log.events(t)
			// repeated events count once
			stories := Build(7, append(events, events...), Log{End: events[len(events)-1].At()})
			if len(stories) != 1 {
				t.Fatalf("got %d stories, want 1", len(stories))
			}
			if got := short(stories[0]); got != c.want {
				t.Errorf("story: got %s\nwant %s", got, c.want)
			}
		})
	}
}

// Groups are independent, and a re-created topic has different records.
func TestStoriesAreIndependent(t *testing.T) {
	d := new(diary).got(1, "a", 1).said(2, "a", "accept", accepted)
	d.add("share.acquire", 3, "b", "h", `"lease":{"ranges":[{"first":7,"last":7,"count":1}]}`)
	d.got(4, "a", 1)
	d.lines[3] = strings.Replace(d.lines[3], "ERERER", "IiIiIi", 1)
	d.add("share.acquire", 5, "b", "h", `"lease":{"ranges":[{"first":8,"last":9,"count":1}]}`) // about other records

	var got []string
	for _, s := range Build(7, d.events(t), Log{}) {
		got = append(got, s.Record.Group+" "+s.Record.TopicID[:6]+" "+short(s))
	}

	if want := "g ERERER accepted: 1 to a accept|h ERERER acquired: 1 to b|g IiIiIi acquired: 1 to a"; strings.Join(got,
		"|") != want {
		t.Errorf("stories: got %s\nwant %s", strings.Join(got, "|"), want)
	}
}

// Unproven claims create no story.
func TestUnprovenClaims(t *testing.T) {
	if s := Build(7, new(diary).claimed(1, "a").events(t), Log{}); len(s) > 0 {
		t.Errorf("story of an unconfirmed claim: got %s, want none", short(s[0]))
	}
}

// A lock ends when it expires, not when the proxy notices it.
func TestLockExpiryTime(t *testing.T) {
	s := Build(7, new(diary).got(1, "a", 1).lapsed(33, "a", 1, "lock_timeout").events(t), Log{})
	if step := s[0].Deliveries[0].Steps[0]; step.Held != 30*time.Second || step.At.Format("05") != "31" {
		t.Errorf("lapse step: got %+v, want a hold of 30 s that ends at second 31", step)
	}
}

func TestHiddenDeliveryIsNoGap(t *testing.T) {
	const hidden = `"kind":"hidden_delivery","hidden":{"group":%q,"topic_id":"EREREREREREREREREREREQ","partition":3,` +
		`"first":%d,"last":%[2]d,"delivery_count":1}`
	for _, c := range []struct {
		group         string
		offset, count int
		want          string
	}{
		{"g", 7, 2, "acquired: 2 to a"},
		{"g", 7, 3, "acquired: 3 to a; no delivery 2"},
		{"g", 6, 2, "acquired: 2 to a; no delivery 1"},
		{"other", 7, 2, "acquired: 2 to a; no delivery 1"},
	} {
		events := new(diary).control(1, fmt.Sprintf(hidden, c.group, c.offset)).got(2, "a", c.count).events(t)
		if got := short(Build(7, events, Log{})[0]); got != c.want {
			t.Errorf("%+v: got the story %q", c, got)
		}
	}
}
