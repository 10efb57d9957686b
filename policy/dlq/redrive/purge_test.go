package redrive

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestPurgeDeletesOnlyClosedLetters(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	open := dead(9, nil)
	open.Timestamp = time.Now().Add(-72 * time.Hour)
	r.put(open, dead(0, nil), dead(3, nil), dead(6, nil), acceptNote(6, letter.AcceptedLater), dead(12, uncertainAt(2)),
		dead(1, nil))
	r.replay("offset=0")
	r.discard("offset=3")

	o := r.options()
	o.DryRun = true
	plan, err := Purge(t.Context(), o)
	if r.check(err); len(r.records()) != 7 || plan.Done {
		t.Fatalf("a dry run has left %d records and %+v, want all 7", len(r.records()), plan)
	}

	result := r.purge()
	plan.DryRun, plan.Done = false, true
	if !reflect.DeepEqual(result, plan) || result.Deleted != 3 || result.Replayed != 1 || result.Discarded != 1 ||
		result.Accepted != 1 || result.Kept != (PurgeKept{Open: 2, Unconfirmed: 1}) || result.Moved != 2 ||
		result.OldestMoved.UnixMilli() != open.Timestamp.UnixMilli() || !slices.Equal(result.CopiesIn, []string{"orders"}) {
		t.Errorf("got %+v after the plan %+v, want 3 deleted, 3 kept and 2 moved", result, plan)
	}
	r.wantStates("billing/12=unconfirmed", "billing/1=open", "billing/9=open")

	records := r.records()
	if moved := records[0]; len(records) != 3 || time.Since(moved.Timestamp) > time.Hour ||
		!bytes.Equal(moved.Value, open.Value) || !reflect.DeepEqual(moved.Headers, open.Headers) {
		t.Errorf("got %d records that begin with %+v, want 3, and %+v with a new timestamp", len(records), moved, open)
	}
	if untouched := records[2]; untouched.Partition != 1 || untouched.Offset != 0 {
		t.Errorf("got %+v, want no move in a partition that has nothing to delete", untouched)
	}

	if again := r.purge(); again.Partitions != 0 || r.records()[0].Offset != records[0].Offset {
		t.Errorf("a second purge: got %+v, want no change", again)
	}
	r.put(dead(0, nil)) // a late duplicate, as from a spool
	if replayed := r.replay().Redriven; replayed != 2 {
		t.Errorf("got %d replayed, want only the 2 open ones", replayed)
	}
}

func TestPurgeWithAFilter(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	ofAlice := func(l *letter.Letter) { l.Source.Key = []byte("alice") }
	r.put(dead(0, ofAlice), dead(3, ofAlice), dead(6, nil), dead(9, nil), acceptNote(9, letter.AcceptedLater),
		dead(12, func(l *letter.Letter) { l.Strip("not kept") }))
	r.discard("offset.in=0,6")

	result := r.purge("key=alice")
	if result.Deleted != 1 || result.Kept != (PurgeKept{Open: 2, Filtered: 2}) || result.MatchingNotClosed != 1 ||
		result.Unchecked != 1 || result.Arrived != 0 {
		t.Errorf("got %+v, want 1 deleted, 1 open match, and 1 that lacks its key", result)
	}
	r.wantStates("billing/12=open", "billing/3=open", "billing/6=discarded", "billing/9=accepted")

	r.purge("state=accepted")
	r.wantStates("billing/12=open", "billing/3=open", "billing/6=discarded")
}

func TestPurgeMovesTheNoteOfALateAccept(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), acceptNote(0, letter.AcceptedLate), dead(3, nil), acceptNote(3, letter.AcceptedLate))
	r.discard("offset=3")
	r.purge()

	if records := r.records(); len(records) != 2 || records[0].Value != nil {
		t.Errorf("got %d records, want the note and then its dead letter", len(records))
	}
	if result := r.replay(); result.Redriven != 0 || result.Skipped.Uncertain != 1 {
		t.Errorf("got %+v, want no replay of the finished job", result)
	}
}

func TestPurgeKeepsARecentNoteForALateDuplicate(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	duplicate := dead(0, nil)
	r.put(dead(0, nil))
	note := acceptNote(0, letter.AcceptedLater)
	note.Timestamp = time.Now().Add(-time.Minute)
	r.put(note)
	r.purge()

	if records := r.records(); len(records) != 1 || records[0].Timestamp.UnixMilli() != note.Timestamp.UnixMilli() {
		t.Errorf("got %+v, want the note with its timestamp", records)
	}
	r.put(duplicate)
	r.wantStates("billing/0=accepted")
}

func TestKillBetweenCutsReopensNoLetter(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(1, nil))
	r.put(inPartition(0, acceptNote(1, letter.AcceptedLater)))
	r.discard("offset=0")

	r.killPurgeBeforeCut(1)
	r.wantStates("billing/1=accepted")
	r.purge()
	r.wantStates()
}

func TestPurgeKeepsTheOnlyPayload(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	ofMail := func(l *letter.Letter) { l.Group = "mail" }
	r.put(dead(0, nil), dead(3, nil), dead(3, ofMail))
	r.discard("group=billing")

	o := r.options()
	o.Confirm = func(plan PurgeResult) error { // the dead letter that needs the payload arrives meanwhile
		if plan.Deleted != 2 {
			t.Errorf("got the plan %+v, want 2 deleted", plan)
		}
		r.put(dead(0, func(l *letter.Letter) { ofMail(l); l.Strip("not kept") }))
		return nil
	}
	result, err := Purge(t.Context(), o)
	if err != nil || result.Deleted != 1 || result.Kept.OnlyPayload != 1 || result.Arrived != 0 {
		t.Errorf("got %+v, %v; want 1 deleted, and 1 kept for its payload", result, err)
	}
	if again := r.purge(); again.Deleted != 0 || again.Kept.OnlyPayload != 1 {
		t.Errorf("a second purge: got %+v, want the payload kept", again)
	}
	r.wantStates("billing/0=discarded", "mail/0=open", "mail/3=open")

	r.replay("group=mail")
	if got := values(all(t, r.opts, "orders")); got != "0 3" {
		t.Errorf("got the copies %q, want 0 and 3", got)
	}
	r.purge()
	r.wantStates()
}

func TestPurgeKeepsTheCountThatMakesALetterUnconfirmed(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, uncertainAt(5)), dead(1, uncertainAt(6)), dead(4, uncertainAt(7)), dead(7, uncertainAt(7)),
		dead(10, func(l *letter.Letter) { l.DeliveryCount, l.Time = 9, l.Time.Add(-61*time.Minute) }),
		dead(13, func(l *letter.Letter) { l.DeliveryCount, l.Group = 9, "mail" }))
	r.discard("offset!=0")

	o := r.options()
	o.ConfiguredLimit = func(string) int { return 7 } // inspect does not know that
	result, err := Purge(t.Context(), o)
	if err != nil || result.Deleted != 4 || result.Kept != (PurgeKept{Unconfirmed: 1, HigherCount: 1}) || result.Arrived != 0 {
		t.Errorf("got %+v, %v; want 4 deleted, and 1 kept for its count", result, err)
	}
	r.wantStates("billing/0=unconfirmed", "billing/4=discarded")

	r.discard()
	r.purge()
	r.wantStates()
}

func TestMovedLetterKeepsItsTime(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	text := func(key, value string) kgo.RecordHeader { return kgo.RecordHeader{Key: key, Value: []byte(value)} }
	ofReplay := foreign(6, "6", text(letter.HeaderID, "billing/AAAAAAAAAAAAAAAAAAAAAA/0/1"), text(letter.HeaderHops, "1"))
	ofDeadLetter := foreign(9, "9", dead(1, nil).Headers...) // the time in these headers is not its own
	failedAt := time.Now().Add(-72 * time.Hour).Truncate(time.Millisecond)
	for _, record := range []*kgo.Record{foreign(3, "3"), ofReplay, ofDeadLetter} {
		record.Timestamp = failedAt
		r.put(record)
	}
	before := r.letters()

	for _, n := range []int{30, 33} { // the second move adds nothing
		r.put(dead(n, nil))
		r.discard("offset.in=30,33")
		r.purge()
	}
	after := r.letters()
	if len(after) != 3 || len(r.records()[0].Headers) != 4 {
		t.Fatalf("got %+v, want 3 dead letters with one more header", r.records())
	}
	for i, l := range after {
		if !l.Time.Equal(failedAt) || l.Hops != before[i].Hops || l.SourceOffset != before[i].SourceOffset {
			t.Errorf("got %+v, want the time %s and the rest of %+v", l, failedAt, before[i])
		}
	}

	r.replay()
	if headers := all(t, r.opts, "orders")[0].Headers; len(headers) != 2 {
		t.Errorf("a copy has the headers %v, want only the id and the hops", headers)
	}
}

func TestMovedLetterWithoutASourceKeepsItsIdentity(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	withoutSource := func(key string) *kgo.Record {
		return &kgo.Record{Topic: "dlq.orders", Key: []byte(key), Value: []byte("v"), Timestamp: time.UnixMilli(1e12),
			Headers: []kgo.RecordHeader{{Key: "kafka_dlt-exception-message", Value: []byte("broken")}}}
	}
	r.put(withoutSource("gone"), withoutSource("discarded"), withoutSource("open"), withoutSource("open"))
	r.discard("key.in=gone,discarded")

	r.killPurgeBeforeCut(0)
	r.put(withoutSource("discarded")) // closed, so that the next purge has something to keep
	r.discard("key=discarded")
	r.purge("key=gone")
	r.wantStates("/-1=discarded", "/-1=discarded", "/-1=open", "/-1=open")

	result, err := Run(t.Context(), Options{Client: r.opts, Topic: "dlq.orders", To: "retry"})
	if copies := all(t, r.opts, "retry"); err != nil || len(copies) != 2 || len(copies[0].Headers) != 2 {
		t.Errorf("got %+v, %v and the copies %+v; want the 2 open ones, without headers of the purge", result, err, copies)
	}
}

func TestKilledPurgesDoNotMultiplyLetters(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil), foreign(6, "6"))
	r.discard("offset=0")

	r.killPurgeBeforeCut(0)
	r.killPurgeBeforeCut(0)
	if letters := len(r.letters()); letters != 7 {
		t.Errorf("got %d dead letters, want 3, and 2 more for each kill", letters)
	}
	if result := r.purge(); result.Deleted != 1 || result.Duplicates != 4 || result.Kept.Open != 2 {
		t.Errorf("got %+v, want 1 deleted, 4 duplicates and 2 open", result)
	}
	r.wantStates("/6=open", "billing/3=open")
}

func TestPurgeCutsBeforeAnOpenTransaction(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil), dead(6, nil))
	r.discard("offset.in=0,6")

	writer, err := kgo.NewClient(append(r.opts, kgo.TransactionalID("spring"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	r.check(err)
	defer writer.Close()
	r.check(writer.BeginTransaction())
	put(t, writer, dead(9, nil), dead(6, func(l *letter.Letter) { l.Group = "mail"; l.Strip("not kept") }))
	r.put(dead(12, nil))

	if result := r.purge(); result.Deleted != 1 || result.BehindTransaction != 3 || result.Kept.OnlyPayload != 1 {
		t.Errorf("got %+v, want 1 deleted, and 3 records behind the transaction", result)
	}
	r.check(writer.EndTransaction(t.Context(), kgo.TryCommit))
	r.wantStates("billing/12=open", "billing/3=open", "billing/6=discarded", "billing/9=open", "mail/6=open")
}

func TestPurgeDeletesNothingThatTheUserWasNotShown(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil))
	r.discard("offset=0")

	declined := errors.New("declined")
	o := r.options()
	o.Confirm = func(PurgeResult) error { return declined }
	if result, err := Purge(t.Context(), o); err != declined || result.Done || len(r.records()) != 2 {
		t.Fatalf("got %+v, %v and %d records; want no change", result, err, len(r.records()))
	}

	o.Confirm = func(PurgeResult) error {
		r.put(dead(6, nil))
		r.discard()
		return nil
	}
	_, err := Purge(t.Context(), o)
	r.check(err)
	r.wantStates("billing/3=discarded", "billing/6=discarded")
}

func TestPurgeReportsWhatARivalHasMovedPastIt(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil), dead(6, nil))
	r.discard("offset.in=0,3")

	o := r.options("offset=0")
	o.Confirm = func(PurgeResult) error {
		r.purge("offset=3")
		return nil
	}
	if result, err := Purge(t.Context(), o); err != nil || result.Arrived != 1 {
		t.Errorf("got %+v, %v; want 1 dead letter reported as arrived", result, err)
	}
	r.wantStates("billing/0=discarded", "billing/6=open") // the rival's deletion is not undone
}

func TestPurgeSaysWhenToRewrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ages        [2]time.Duration // of an open dead letter, and of the discarded one behind it
		wantRewrite bool
	}{
		"old":                  {[2]time.Duration{9 * 24 * time.Hour, 8 * 24 * time.Hour}, false},
		"young":                {[2]time.Duration{9 * 24 * time.Hour, time.Hour}, true},
		"old, in a young file": {[2]time.Duration{time.Hour, 8 * 24 * time.Hour}, true},
	} {
		r := newPurgeRig(t)
		for i, age := range c.ages {
			record := dead(3*i, nil)
			record.Timestamp = time.Now().Add(-age)
			r.put(record)
		}
		r.discard("offset=3")

		at := r.purge().RewriteAfter
		if at.IsZero() == c.wantRewrite || (c.wantRewrite && time.Until(at).Round(time.Hour) != 167*time.Hour) {
			t.Errorf("%s: got the time %s, want one in 167 hours: %t", name, at, c.wantRewrite)
		}

		o := r.options()
		o.Rewrite = true
		if result, err := Purge(t.Context(), o); err != nil || result.Partitions != 1 || result.Moved != 1 {
			t.Errorf("%s: got %+v, %v; want only the purged partition rewritten", name, result, err)
		}
		r.wantStates("billing/0=open")
	}
}

func TestOpenCounterFollowsAPurge(t *testing.T) {
	r := newOpenRig(t)
	purge := &purgeRig{t: t, cluster: r.cluster, opts: r.opts, client: r.client}
	for offset := range 6 {
		purge.put(r.letter("billing", offset, letter.Full))
	}
	purge.discard("offset.in=0,1")

	wantOpen := func(when string) {
		if got := r.counted()["billing"]; got != 4 {
			t.Errorf("%s: got %d open, want 4", when, got)
		}
	}
	wantOpen("before")
	purge.killPurgeBeforeCut(0)
	wantOpen("after a kill")
	purge.purge()
	wantOpen("after the purge")
}

func TestFilterByAgeFindsMovedLettersBehindAYoungOne(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil))
	r.discard("offset=3")
	o := r.options()
	o.Confirm = func(PurgeResult) error {
		r.put(dead(6, func(l *letter.Letter) { l.Time = time.Now() }))
		return nil
	}
	_, err := Purge(t.Context(), o)
	r.check(err)

	r.replay("older=30m")
	r.wantStates("billing/0=replayed", "billing/6=open")
}

func TestPurgeKeepsTheLettersOfAnUnfinishedReplay(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 25, 3)
		r.discard("offset.in=60,63,66,69,72")
		r.killAfter(r.options(), 3)

		result, err := Purge(r.t.Context(), PurgeOptions{Client: r.options().Client, Topic: "dlq.orders"})
		if err != nil || result.Deleted != 5 || result.Moved != 20 {
			r.t.Fatalf("got %+v, %v; want 5 deleted and 20 moved", result, err)
		}
		r.replay(r.options(), 17)
		r.wantEachOnce("orders", 20)
	})
}

func TestRedriveThatAPurgeOvertakesMissesNothing(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	putLetters(t, r.client, 33)
	r.discard("offset.in=30,31,32")

	purge := sync.OnceFunc(func() { r.purge() })
	result, err := Run(t.Context(), Options{Client: r.opts, Topic: "dlq.orders", Scanning: func(int64, int64) { purge() }})
	if err != nil || result.Redriven != 30 {
		t.Errorf("got %+v, %v; want 30 replayed", result, err)
	}
	once(t, all(t, r.opts, "orders"), 30)
}
