package dlqui

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func (r *rig) awaitSearch(text string) (result *lettersResult) {
	r.t.Helper()
	testkit.Eventually(r.t, "the search ends", func() bool {
		result = get[lettersResult](r, "letters", lettersRequest{Search: text})
		return result.Search.Running == nil
	})
	return result
}

func TestCausesAndPages(t *testing.T) {
	r := newRig(t)
	other := r.letter(100, unconfirmed, func(l *letter.Letter) { l.Message = "no such customer" })
	causes := r.put(append(r.letters(0, 30), other)...)
	if first := causes.Causes[0]; len(causes.Causes) != 2 || first.Template != "card declined for order <*>" || first.Records.Open != 30 ||
		causes.Causes[1].Records.Unconfirmed != 1 || time.Since(first.Oldest) < time.Hour {
		t.Fatalf("got %+v, want 30 open in one cause, and 1 unconfirmed in another", causes.Causes)
	}
	arrivals := 0
	for _, count := range causes.Causes[0].Arrivals {
		arrivals += count
	}
	if arrivals != 30 {
		t.Errorf("got %d arrivals in the chart, want 30", arrivals)
	}

	r.put(r.letter(30))
	page := get[lettersResult](r, "letters", lettersRequest{Cause: causes.Causes[0].ID, State: "open", Seen: &causes.Seen, Page: 99})
	want := preview{Key: "order-4", Value: `{"n":4,"zip":"0"}`, Message: "card declined for order 4"}
	if page.Page != 1 || page.Total != 30 || page.Newer != 1 || len(page.Letters) != 5 || *page.Letters[0].Preview != want {
		t.Errorf("got %+v, want the last 5 of 30, beginning with order-4, and 1 newer", page)
	}
	if total := get[lettersResult](r, "letters", lettersRequest{Cause: "unknown"}).Total; total != 0 {
		t.Errorf("got %d dead letters for an unknown cause, want none", total)
	}
}

func TestLettersOfOtherTools(t *testing.T) {
	r := newRig(t)
	withHeaders := func(pairs ...string) *kgo.Record {
		record := &kgo.Record{Topic: "dlq.mails", Value: []byte("job")}
		for i := 0; i < len(pairs); i += 2 {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: pairs[i], Value: []byte(pairs[i+1])})
		}
		return record
	}
	causes := r.put(
		withHeaders("__dlq.errors.topic", "orders", "__dlq.errors.partition", "0", "__dlq.errors.offset", "91", "__dlq.errors.group", "a"),
		withHeaders("kafka_dlt-original-topic", "orders", "kafka_dlt-exception-message", "Spring has failed"),
		withHeaders("__connect.errors.topic", "orders", "__connect.errors.partition", "0", "__connect.errors.offset", "93"),
		withHeaders("trace", "not a dead letter"))
	if found := r.awaitSearch("spring"); causes.Records.Open != 3 || found.Total != 1 {
		t.Errorf("got %d open and %d found, want 3 and 1", causes.Records.Open, found.Total)
	}
	r.act(all(kindReplay, causes.Seen), "", 3)
}

func TestSearchSaysWhatItCouldNotCheck(t *testing.T) {
	r := newRig(t)
	r.put(r.letter(0, func(l *letter.Letter) { l.Source.Value = []byte("\x00\x00\x00\x00\x07cus_1019") }))
	if unchecked := r.awaitSearch("cus_1019").Search.Unchecked; len(unchecked) != 1 || !strings.Contains(unchecked[0], "no schema registry") {
		t.Errorf("got %q, want the cause", unchecked)
	}
	value := get[letterResult](r, "letter", letterRequest{ID: "dlq.orders/0/0"}).Value
	if value.SchemaID != 7 || value.Error == "" || !strings.HasPrefix(value.Text, "0000000007") {
		t.Errorf("got %+v, want the schema id, the cause and the hex", value)
	}
}

func TestForgedLetterBreaksNoScreen(t *testing.T) {
	r := newRig(t)
	forged := r.letter(0, func(l *letter.Letter) {
		l.Group = strings.Repeat("\xff<b>", 10_000)
		l.Time = time.Time{}
		l.Source.Value = []byte(strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000))
	})
	farFuture := &kgo.Record{Topic: "dlq.orders", Timestamp: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC),
		Headers: []kgo.RecordHeader{{Key: "__connect.errors.topic", Value: []byte("../x y")}}}
	r.put(forged, farFuture)

	for _, row := range get[lettersResult](r, "letters", lettersRequest{}).Letters {
		_, body := r.send(http.MethodPost, "/api/letter", `{"id":"`+row.ID+`"}`, nil)
		if len(body) > 30_000 || !strings.Contains(body, "state_text") {
			t.Errorf("%s: got %d bytes: %.300s", row.ID, len(body), body)
		}
	}
	for _, id := range []string{"", "orders/0/0", "dlq.orders/0/7", "dlq.orders/x/0"} {
		r.wantRefusal("letter", letterRequest{ID: id}, "no dead letter at this address")
	}
	r.wantRefusal("letters", lettersRequest{Search: strings.Repeat("a", maxSearchBytes+1)}, "at most")
	r.wantRefusal("letters", lettersRequest{Search: strings.Repeat("a", maxRequestBytes)}, "too large")
}
