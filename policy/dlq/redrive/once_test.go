package redrive

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// foreign returns the dead letter of another tool for an offset of orders/0.
func foreign(offset int64, value string, headers ...kgo.RecordHeader) *kgo.Record {
	r := &kgo.Record{
		Topic: "dlq.orders",
		Headers: append(headers, kgo.RecordHeader{Key: "__dlq.errors.topic", Value: []byte("orders")},
			kgo.RecordHeader{Key: "__dlq.errors.partition", Value: []byte("0")}, kgo.RecordHeader{
				Key:   "__dlq.errors.offset",
				Value: strconv.AppendInt(nil, offset, 10),
			}),
	}

	if value != "" {
		r.Key, r.Value = []byte("k"), []byte(value)
	}
	return r
}

// returns runs a redrive, first dry, and checks how many records it returns.
func returns(t *testing.T, n int64, o Options, terms ...string) (r Result) {
	t.Helper()
	var err error
	if o.Filter, err = ParseFilter(terms); err != nil {
		t.Fatal(err)
	}
	if o.MaxHops = DefaultMaxHops; o.Topic == "" {
		o.Topic = "dlq.orders"
	}

	for _, o.DryRun = range []bool{true, false} {
		if r, err = Run(t.Context(), o); err != nil || r.Redriven != n || !r.Done {
			t.Fatalf("%+v, %v; want %d returned", r, err, n)
		}
	}
	return r
}

func values(records []*kgo.Record) string {
	var all []string
	for _, r := range records {
		all = append(all, string(r.Value))
	}
	return strings.Join(all, " ")
}

func TestFullestLetterOnce(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders", "dlq.other")
	elsewhere := dead(0, func(l *letter.Letter) { l.Group = "other" })
	elsewhere.Topic = "dlq.other"
	put(t, cl, foreign(0, ""), dead(0, func(l *letter.Letter) {
		l.Strip("gone")
	}), foreign(0, "0"), dead(0, nil), dead(0, nil), elsewhere)

	if r := returns(t, 1, Options{Client: opts}); r.Duplicates != 4 || r.Skipped.Letters() != 0 {
		t.Errorf("result: got %+v, want 4 duplicates and none skipped", r)
	}

	returns(t, 0, Options{Client: opts, Topic: "dlq.other"})
	put(t, cl, foreign(0, ""), foreign(0, "0"))
	if r := returns(t, 0, Options{Client: opts}); r.Duplicates != 2 {
		t.Errorf("result for later dead letters: got %+v, want 2 duplicates", r)
	}
	if back := all(t, opts, "orders"); len(back) != 1 || back[0].Headers[0].Key != "trace" {
		t.Errorf("replayed records: got %+v, want one with its trace header", back)
	}
}

func TestRecreatedTopicHasOtherRecords(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders")
	put(t, cl, dead(0, nil), foreign(3, "old"))
	returns(t, 2, Options{Client: opts})
	put(t, cl, dead(0, func(l *letter.Letter) { l.TopicID = codec.UUID{2} }))
	for i := range 40 {
		put(t, cl, foreign(3, strconv.Itoa(i%20)))
	}
	returns(t, 21, Options{Client: opts})
	returns(t, 0, Options{Client: opts}, "topic=*")
}

func TestHistorySpansFlags(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "retry", "dlq.orders")
	put(t, cl, dead(0, func(l *letter.Letter) {
		l.Source.Key = []byte(`["a"`)
	}), dead(1, nil), dead(2, func(l *letter.Letter) { l.Topic = "later" }))
	returns(t, 1, Options{Client: opts}, `key=["a"`)
	returns(t, 1, Options{Client: opts})

	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "later"); err != nil {
		t.Fatal(err)
	}

	returns(t, 1, Options{Client: opts}, "group=billing") // what was skipped
	returns(t, 3, Options{Client: opts, Afresh: "again"})
	returns(t, 1, Options{Client: opts, To: "retry"}, "offset=1", "state=replayed")
	put(t, cl, dead(5, nil))

	inspector, err := NewInspector(t.Context(), opts, func(text string) { t.Error(text) })
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, r := range all(t, opts, "dlq.orders") {
		l, _, _ := inspector.Inspect(r, Filter{}, time.Now())
		got = append(got, l.ReturnedTo)
	}

	if !slices.Equal(got, []string{"orders", "orders,retry", "later", ""}) {
		t.Errorf("replay targets: got %q, want orders; orders,retry; later; none", got)
	}
}

func TestConcurrentFilters(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders")
	var letters []*kgo.Record
	for i := range 3000 {
		letters = append(letters, dead(i, nil))
	}

	put(t, cl, letters...)
	var runs sync.WaitGroup
	for _, term := range []string{"topic=orders", "group=billing", "hops=1"} {
		runs.Go(func() {
			f, _ := ParseFilter([]string{term})
			if _, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", Filter: f}); err != nil {
				t.Error(err)
			}
		})
	}

	runs.Wait()
	once(t, all(t, opts, "orders"), len(letters))
}

// Spring and Connect copy the headers of a returned record to its next dead letter. Brokers do not.
func TestHopsOfOtherTools(t *testing.T) {
	t.Parallel()
	for _, copiesHeaders := range []bool{true, false} {
		opts, cl := brokers(t, "orders", "dlq.orders")
		put(t, cl, foreign(1000, "poison"))
		for range DefaultMaxHops {
			returns(t, 1, Options{Client: opts})
			back := all(t, opts, "orders")
			last := back[len(back)-1]
			if !copiesHeaders {
				last.Headers = nil
			}
			put(t, cl, foreign(last.Offset, "poison", last.Headers...))
		}

		if r := returns(t, 0, Options{Client: opts}); r.Skipped.Hops != 1 {
			t.Errorf("copies headers %v: got %+v, want 1 skipped for its hops", copiesHeaders, r)
		}
	}
}

// An Accept cancels the earlier dead letters of its own group only.
func TestAcceptedLater(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders", HistoryTopic)
	for _, offset := range []int64{0, 3, 6} {
		e := history.Entry{
			Kind:    history.Accepted,
			TopicID: codec.UUID{1}.String(),
			Offset:  offset,
			Group:   "billing",
			Value:   time.Now().Add(-time.Minute).UnixMilli(),
		}
		put(t, cl, dead(int(offset), nil), e.Record())
	}

	put(t, cl, dead(3, func(l *letter.Letter) { l.Group = "other" }), dead(6, func(l *letter.Letter) {
		l.Time = time.Now()
	}))

	r := returns(t, 2, Options{Client: opts})
	if got := values(all(t, opts, "orders")); got != "3 6" || r.Accepted != 1 {
		t.Errorf("got values %s and result %+v, want 3 6 and 1 accepted", got, r)
	}
}

func TestAcceptedLateIsReturnedAndCounted(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders", HistoryTopic)
	e := history.Entry{
		Kind:    history.AcceptedLate,
		TopicID: codec.UUID{1}.String(),
		Group:   "billing",
		Value:   time.Now().UnixMilli(),
	}

	put(t, cl, dead(0, nil), dead(3, nil), e.Record())
	inspector, err := NewInspector(t.Context(), opts, func(warning string) { t.Error(warning) })
	if err != nil {
		t.Fatal(err)
	}

	var sum Summary
	for _, rec := range all(t, opts, "dlq.orders") {
		l, is, _ := inspector.Inspect(rec, Filter{}, time.Now())
		sum.Add(l, is)
	}

	if rows := sum.Rows(); len(rows) != 1 || rows[0].AcceptedLate != 1 || rows[0].Accepted != 0 {
		t.Errorf("rows: got %+v, want one with 1 accepted late and 0 accepted", rows)
	}
	if r := returns(t, 2, Options{Client: opts, Include: []string{"accepted_late"}}); r.AcceptedLate != 1 || r.Accepted != 0 {
		t.Errorf("result: got %+v, want 1 accepted late and 0 accepted", r)
	}
}

func TestNewerFormats(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders")
	newer := dead(0, nil)
	newer.Headers = append(newer.Headers, kgo.RecordHeader{Key: letter.HeaderVersion, Value: []byte(strconv.Itoa(letter.Version + 1))})
	put(t, cl, newer)

	if r := returns(t, 0, Options{Client: opts}); r.Skipped.Newer != 1 {
		t.Errorf("newer dead letter: got %+v, want it skipped as newer", r)
	}

	put(t, cl, dead(1, nil), &kgo.Record{Topic: HistoryTopic, Key: []byte("v2 x"), Value: []byte("1")})
	if r, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders"}); !errors.Is(err,
		history.ErrNewerFormat) || r.Redriven != 0 {
		t.Errorf("newer history: got %+v, %v; want nothing replayed and the error for a newer format", r, err)
	}
}

// In another compacted topic, timestamps say what is newer, but returned records keep the order of their source.
func TestCompactedOtherTopic(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders")
	if _, err := kadm.NewClient(cl).
		CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, "table"); err != nil {
		t.Fatal(err)
	}

	then := time.Now().Add(-2 * time.Hour)
	of := func(n int, key string) *kgo.Record {
		return dead(n, func(l *letter.Letter) { l.Source.Key, l.Source.Timestamp = []byte(key), then.UnixMilli() })
	}
	put(t, cl, &kgo.Record{Topic: "table", Key: []byte("a"), Value: []byte("older"), Timestamp: then.Add(-time.Hour)},
		&kgo.Record{Topic: "table", Key: []byte("b"), Value: []byte("newer")}, of(9, "a"), of(3, "a"), of(0, "b"))
	returns(t, 1, Options{Client: opts, To: "table"})
	put(t, cl, of(6, "a"), of(12, "a"))
	returns(t, 1, Options{Client: opts, To: "table"})

	if got := values(all(t, opts, "table")); got != "older newer 9 12" {
		t.Errorf("values in the target: got %q, want older newer 9 12", got)
	}
	returns(t, 3, Options{Client: opts, To: "table", Overwrite: true})
}

// A newer value counts although another producer's open transaction hides it at first.
func TestCompactedBehindOpenTransaction(t *testing.T) {
	t.Parallel()
	cluster, opts, cl := broker(t, "orders", "dlq.orders")
	table, err := kadm.NewClient(cl).
		CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, "table")
	if err != nil {
		t.Fatal(err)
	}

	other, err := kgo.NewClient(append(opts, kgo.TransactionalID("other"))...)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	if err := other.BeginTransaction(); err != nil {
		t.Fatal(err)
	}

	put(t, other, &kgo.Record{Topic: "table", Key: []byte("unrelated")})
	put(t, cl, &kgo.Record{Topic: "table", Key: []byte("k"), Value: []byte("newer")}, dead(0, nil))
	var ending sync.WaitGroup
	defer ending.Wait()

	cluster.ControlKey(int16(kmsg.Fetch), func(q kmsg.Request) (kmsg.Response, error, bool) {
		if topics := q.(*kmsg.FetchRequest).Topics; len(topics) > 0 && topics[0].TopicID == table.ID {
			cluster.DropControl()
			ending.Go(func() { _ = other.EndTransaction(t.Context(), kgo.TryAbort) }) // the redrive fails if this does
		}
		return nil, nil, false
	})
	returns(t, 0, Options{Client: opts, To: "table"})
}

func TestAfreshWithOtherFilters(t *testing.T) {
	t.Parallel()
	opts, cl := brokers(t, "orders", "dlq.orders")
	put(t, cl, dead(0, nil), dead(1, nil), dead(2, nil))
	returns(t, 3, Options{Client: opts})
	again := Options{Client: opts, Afresh: "again"}
	returns(t, 0, again, "group=misspelled")
	returns(t, 1, again, "offset=1")
	returns(t, 2, again)

	groups, err := kadm.NewClient(cl).ListGroups(t.Context())
	if _, taken := groups["again"]; taken || err != nil {
		t.Errorf("want no group named again, so that applications can use the name; ListGroups error: %v", err)
	}
}
