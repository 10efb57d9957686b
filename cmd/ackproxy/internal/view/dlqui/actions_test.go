package dlqui

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func unconfirmed(l *letter.Letter) {
	l.LimitUnknown = true
	l.DeliveryCount = 3
}

func TestActionCoversOnlyWhatTheUserSaw(t *testing.T) {
	r := newRig(t)
	seen := r.put(r.letters(0, 3)...).Seen
	r.put(r.letter(3))
	prepared := r.prepare(all(kindReplay, seen))
	r.put(r.letter(4))
	if prepared.Summary != `This will send 3 jobs to topic "orders", to run again.` || r.countRecords("orders") != 0 {
		t.Errorf("got %+v, want 3 jobs announced, and none sent", prepared)
	}

	get[action](r, "action/start", actionRequest{ID: prepared.ID})
	r.await(prepared.ID)
	if records := get[causesResult](r, "causes", struct{}{}).Records; records.Open != 2 || r.countRecords("orders") != 3 {
		t.Errorf("got %+v and %d copies, want 2 open as soon as the action is done, and 3 copies", records, r.countRecords("orders"))
	}
	r.wantRefusal("action/prepare", prepareRequest{Kind: kindReplay, Query: &query{}}, "Choose")
}

func TestClicksRepeatNothing(t *testing.T) {
	r := newRig(t, behindLoginProxy)
	seen := r.put(r.letters(0, 50)...).Seen
	users := []*rig{r, r.as("lead@example.com")}
	prepared := []*action{users[0].prepare(all(kindReplay, seen)), users[1].prepare(all(kindReplay, seen))}
	users[1].wantRefusal("action/start", actionRequest{ID: prepared[0].ID}, "Another user")

	var clicks sync.WaitGroup
	for i := range 6 {
		clicks.Go(func() { ask[action](users[i%2], "action/start", actionRequest{ID: prepared[i%2].ID}) })
	}
	clicks.Wait()

	replayed := r.await(prepared[0].ID).Count + r.await(prepared[1].ID).Count
	again := get[action](r, "action/start", actionRequest{ID: prepared[0].ID})
	if replayed != 50 || r.countRecords("orders") != 50 || again.Phase != phaseDone {
		t.Errorf("got %d replayed, %d copies and %+v; want 50", replayed, r.countRecords("orders"), again)
	}
}

func TestReplayOfSeveralTakesOnlyOpenLetters(t *testing.T) {
	r := newRig(t)
	lacking := r.letter(2, func(l *letter.Letter) { l.Strip("expired") })
	seen := r.put(r.letter(0), r.letter(1, unconfirmed), lacking).Seen
	ended := r.act(all(kindReplay, seen), "", 1)
	if len(ended.Skips) != 2 || !slices.Equal(ended.Skips[0].IDs, []string{"dlq.orders/0/2"}) ||
		!slices.Equal(ended.Skips[1].IDs, []string{"dlq.orders/0/1"}) ||
		!strings.Contains(ended.Skips[0].Text, "no copy") || !strings.Contains(ended.Skips[1].Text, "may already have finished") {
		t.Errorf("got %+v, want both other dead letters explained", ended.Skips)
	}

	if warnings := r.prepare(one(kindReplay, 1)).Warnings; len(warnings) != 1 || !strings.Contains(warnings[0], "second time") {
		t.Errorf("got %q, want a warning", warnings)
	}
	r.act(one(kindReplay, 1), "", 1)

	closed := r.prepare(one(kindReplay, 1))
	r.wantRefusal("action/start", actionRequest{ID: closed.ID}, "nothing to do")
}

func TestDiscardOfASearchNeedsANote(t *testing.T) {
	r := newRig(t)
	mail := r.letter(7, unconfirmed)
	mail.Topic = "dlq.mails"
	seen := r.put(r.letter(70), r.letter(8), mail).Seen
	request := prepareRequest{Kind: kindDiscard, Query: &query{Search: "order-7", Seen: &seen}}
	r.awaitSearch("order-7")

	prepared := r.prepare(request)
	r.wantRefusal("action/start", actionRequest{ID: prepared.ID, Note: " "}, "Write a note")
	r.wantRefusal("action/start", actionRequest{ID: prepared.ID, Note: "a\nb"}, "one line")
	r.act(request, "refunded", 2)
	if records := get[causesResult](r, "causes", struct{}{}).Records; records.Open != 1 || records.Discarded != 2 {
		t.Errorf("got %+v, want 1 open and 2 discarded", records)
	}
}

func TestStoppedReplayCanBeContinued(t *testing.T) {
	r := newRig(t, func(o *Options) {
		o.Replay.Rate = 20
		o.Replay.To = "retry"
	})
	const jobs = 2000 // more than a minute
	seen := r.put(r.letters(0, jobs)...).Seen
	id := r.prepare(all(kindReplay, seen)).ID
	get[action](r, "action/start", actionRequest{ID: id})
	testkit.Eventually(t, "each tab sees the progress", func() bool {
		return ask[causesResult](r, "causes", struct{}{}).Status.Actions[0].Progress.Done > 0
	})

	get[action](r, "action/stop", actionRequest{ID: id})
	stopped := r.await(id)
	if stopped.Phase != phaseStopped || stopped.Count != r.countRecords("retry") || stopped.Count == jobs || len(stopped.Details) == 0 {
		t.Errorf("got %+v with %d copies, want it stopped early, with that count", stopped, r.countRecords("retry"))
	}
	if rest := r.prepare(all(kindReplay, seen)); rest.Count != jobs-stopped.Count {
		t.Errorf("got %d jobs, want the other %d", rest.Count, jobs-stopped.Count)
	}
}

func TestReplaySaysWhichJobsHaveFailedAgain(t *testing.T) {
	r := newRig(t)
	ended := r.act(all(kindReplay, r.put(r.letters(0, 2)...).Seen), "", 2)
	if len(ended.Warnings) > 0 {
		t.Errorf("got %q, want no warning yet", ended.Warnings)
	}

	r.put(r.letter(5, func(l *letter.Letter) { l.Offset = 1 })) // the copy of order-1
	warnings := get[action](r, "action/show", actionRequest{ID: ended.ID}).Warnings
	closed := get[lettersResult](r, "letters", lettersRequest{State: "closed"}).Letters
	if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "1 job has failed again") || !closed[0].FailedAgain || closed[1].FailedAgain {
		t.Errorf("got %q and %+v, want only order-1 failed again", warnings, closed)
	}
}

func TestCancelledActionCannotStart(t *testing.T) {
	r := newRig(t)
	r.put(r.letter(0))
	id := r.prepare(one(kindReplay, 0)).ID
	get[action](r, "action/stop", actionRequest{ID: id})
	r.wantRefusal("action/start", actionRequest{ID: id}, "expired")
}

func TestEdit(t *testing.T) {
	r := newRig(t, allowingEdits)
	withValue := func(value string) func(*letter.Letter) {
		return func(l *letter.Letter) { l.Source.Value = []byte(value) }
	}
	r.put(r.letter(0, withValue(`{"ledger":9007199254740993,"zip":"0"}`)), r.letter(1, withValue(strings.Repeat("a", 300<<10))),
		r.letter(2, withValue("a\r\nb")))
	editOf := func(offset int, change func(string) string) prepareRequest {
		request := one(kindReplay, offset)
		request.Value = new(change(get[letterResult](r, "letter", letterRequest{ID: request.IDs[0]}).Value.Text))
		return request
	}
	withZip := func(zip string) prepareRequest { return editOf(0, strings.NewReplacer(`"0"`, zip).Replace) }

	r.wantRefusal("action/prepare", withZip(`"0"`), "not changed")
	r.wantRefusal("action/prepare", withZip(`"1`), "cannot be used")
	r.wantRefusal("action/prepare", editOf(1, strings.ToUpper), "too large")
	r.wantRefusal("action/prepare", editOf(2, strings.ToUpper), "line ends")

	late := r.prepare(withZip(`"20095"`))
	if edit := r.act(withZip(`"10115"`), "", 1).Edit; !strings.Contains(edit.After, "10115") || strings.Contains(edit.Before, "10115") {
		t.Errorf("got %+v, want the value before and after", edit)
	}
	get[action](r, "action/start", actionRequest{ID: late.ID})
	if ended := r.await(late.ID); ended.Count != 0 || !slices.Contains(ended.Warnings, "Your corrected value was not sent.") {
		t.Errorf("got %+v, want the later edit not sent", ended)
	}

	if corrected := get[letterResult](r, "letter", letterRequest{ID: "dlq.orders/0/0"}).Corrected; !strings.Contains(corrected.Text, "10115") {
		t.Errorf("got %+v, want the value that was sent", corrected)
	}

	r.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().AtStart()}})
	copies := r.client.PollFetches(t.Context()).Records()
	if want := `{"ledger":9007199254740993,"zip":"10115"}`; len(copies) != 1 || string(copies[0].Value) != want {
		t.Errorf("got %d copies, the first with %s; want one with %s", len(copies), copies[0].Value, want)
	}
}

func TestEditNeedsItsFlag(t *testing.T) {
	r := newRig(t)
	r.put(r.letter(0))
	request := one(kindReplay, 0)
	request.Value = new(`{"n":0,"zip":"1"}`)
	r.wantRefusal("action/prepare", request, "not switched on")
}

func TestOutageKeepsTheListAndOffersNoAction(t *testing.T) {
	r := newRig(t)
	r.put(r.letter(0))
	prepared := r.prepare(one(kindReplay, 0))
	restore := r.cutOff()
	currentStatus := func() *status { return ask[causesResult](r, "causes", struct{}{}).Status }
	testkit.Eventually(t, "the page says so", func() bool { return currentStatus().Problem != nil })

	if got := currentStatus(); got.CanAct || got.Problem.Since.Before(got.ReadAt) {
		t.Errorf("got %+v, want no action, and a time after the last read", got)
	}
	r.wantRefusal("action/prepare", one(kindReplay, 0), "Nothing can be")
	r.wantRefusal("action/start", actionRequest{ID: prepared.ID}, "Nothing can be")
	if total := get[lettersResult](r, "letters", lettersRequest{}).Total; total != 1 {
		t.Errorf("got %d dead letters, want the last list", total)
	}
	if search := get[lettersResult](r, "letters", lettersRequest{Search: "order-0"}).Search; search.Running == nil {
		t.Error("a search that cannot run claims to have found nothing")
	}

	restore()
	testkit.Eventually(t, "the page recovers", func() bool { return currentStatus().CanAct })
	r.act(one(kindReplay, 0), "", 1)
}
