package audit

import (
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Every letter is named, however many there are, and no other record seems to have one.
func TestDeadLettersByOffset(t *testing.T) {
	t.Parallel()
	for _, last := range []int64{1, 2000} {
		o := decided(answered(share(t, orders(4, batch(0, last, 3)), orders(5, batch(0, 0, 3))), row(ordersID, 4, 0),
			row(ordersID, 5, 0)), piece(0, last, 3))
		o.Decision.Partitions = append(o.Decision.Partitions, policy.Decided{
			TopicID: ordersID,
			Index:   5,
			Pieces:  []policy.Piece{piece(0, 0, 3)},
		})

		o.Decision.Trail = []policy.Step{{Policy: "dlq", Reason: "dead letters: 1 produced"}}
		for offset := int64(0); offset <= last; offset += 2 {
			o.Decision.DeadLetters = append(o.Decision.DeadLetters, policy.DeadLetter{
				TopicID:   ordersID,
				Partition: 4,
				First:     offset,
				Last:      offset,
				Topic:     strings.Repeat("t", 249),
				Payload:   "full",
				Spooled:   offset%100 == 0,
				Policy:    "dlq",
			})
		}

		lines, events := logged(t, Config{}, func(a *Auditor) { a.Observe(o) })
		for i, e := range events {
			if len(lines[i]) >= maxLine || e.Target.Partition == 5 && e.DeadLetter(0) != nil {
				t.Errorf("the line is too long, or names a dead letter of another partition: %s", lines[i])
			}
		}

		for offset := range last + 1 {
			i := slices.IndexFunc(events, func(e *event.Event) bool { return e.DeadLetter(offset) != nil })
			if (i >= 0) != (offset%2 == 0) ||
				i >= 0 && (events[i].DeadLetter(offset).State == "spooled") != (offset%100 == 0) {
				t.Fatalf("offset %d of %d: got its dead letter in event %d, want one only for even offsets, spooled for each 100th",
					offset, last, i)
			}
		}
	}
}

func TestDeadLetterReport(t *testing.T) {
	t.Parallel()
	lines, _ := logged(t, Config{}, func(a *Auditor) {
		a.DeadLettered(policy.DeadLetterReport{Group: "g", Member: "m", SourceTopic: "refunds", DeliveryCount: 5,
			DeadLetter: policy.DeadLetter{
				First:         7,
				Last:          7,
				Topic:         "dlq.refunds",
				Payload:       "unavailable",
				PayloadReason: "too large",
				Policy:        "dlq",
			}})
	})

	for _, want := range []string{`"type":"share.dead_letter"`, `"group":"g","topic":"refunds"`,
		`"dead_letters":[{"policy":"dlq","topic":"dlq.refunds","state":"produced","payload":"unavailable","payload_reason":"too large","delivery_count":5,"ranges":[{"first":7,"last":7}]}]`} {
		if len(lines) != 1 || !strings.Contains(lines[0], want) {
			t.Errorf("want one event with %s, got %q", want, lines)
		}
	}
}

func TestPrincipalClaim(t *testing.T) {
	t.Parallel()
	o := four(t, 0)
	o.Request.Principal.Claim = "preferred_username"
	if _, events := logged(t, Config{}, func(a *Auditor) {
		a.Observe(o)
	}); events[0].Actor.PrincipalClaim != "preferred_username" {
		t.Errorf("actor: got %+v, want the claim preferred_username", events[0].Actor)
	}
}
