package audit

import (
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
)

// document returns the page that describes the log.
func document(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/audit.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestDocumentedLine: the example on the page is a real line of the log, shortened.
func TestDocumentedLine(t *testing.T) {
	t.Parallel()
	blocks := regexp.MustCompile("(?s)```json\n(.*?)```").FindAllStringSubmatch(document(t), -1)
	if len(blocks) != 1 {
		t.Fatalf("%d examples, want 1", len(blocks))
	}

	var want, got map[string]any
	if err := json.Unmarshal([]byte(blocks[0][1]), &want); err != nil {
		t.Fatal(err)
	}

	// The policy dlq withholds a whole partition, with this code and such a reason.
	withheld := withheldPiece(23, 24, 3, 56, "dlq", "no dead letter: no answer in time")
	withheld.Cause = policy.CauseNoDeadLetter

	lines, _ := audit(t, decided(answered(share(t, orders(4, batch(23, 24, 3)))), withheld))
	if err := json.Unmarshal([]byte(lines[0]), &got); err != nil {
		t.Fatal(err)
	}

	for _, member := range []string{"type", "ack", "verdict", "policy"} {
		if want[member] == nil || !reflect.DeepEqual(got[member], want[member]) {
			t.Errorf("%s is %v, the page says %v", member, got[member], want[member])
		}
	}

	if len(want) != 4 {
		t.Errorf("the example has %d members, of which 4 are compared", len(want))
	}
}

// TestDocumentedLeases checks the examples for leases in the same way.
func TestDocumentedLeases(t *testing.T) {
	t.Parallel()
	d := delivery(acquired(1044, 1047, 1), acquired(1048, 1048, 5))
	lines, _ := logged(t, Config{}, func(a *Auditor) {
		a.Delivered(&d)
		a.Lapsed(&policy.Lapse{Delivery: d, Why: policy.ConnectionClosed})
	})

	text := document(t)
	for _, l := range lines {
		typ, lease, _ := strings.Cut(l, `,"id":`)
		want := strings.TrimPrefix(typ, `{"v":1,`) + lease[strings.Index(lease, `,"lease":`):]
		if !strings.Contains(text, "\n{"+want+"\n") {
			t.Errorf("the page lacks {%s", want)
		}
	}
}

// TestDocumentedWords: the page contains every word that can appear in a verdict or in an element of "policy".
func TestDocumentedWords(t *testing.T) {
	t.Parallel()
	text := document(t)
	words := append([]string{"accepted", "refused", "unknown", "not_sent"}, "answered_by", "pass", "answer", "delay",
		"close", "failed", "omitted", "closed_by_policy", "connection_ended",
		"released", "reply_lost", "reply_unreadable", "reply_not_seen", "proxy_killed", "queue_full", "journal_full",
		"journal_damaged",
		"sink_error", "ackproxy_policy_edits_total")

	words = append(append(append(words, policy.FailForward.String(), policy.FailRespond.String(),
		policy.FailClose.String()), join.EditNames[:]...), line.CloseNames[1:]...)
	words = append(append(words, wiring.LeaseReasons[:]...), join.AnomalyNames...)
	for _, w := range words {
		if !strings.Contains(text, "`"+w+"`") && !strings.Contains(text, "."+w+"`") {
			t.Errorf("the page does not name %q", w)
		}
	}
}
