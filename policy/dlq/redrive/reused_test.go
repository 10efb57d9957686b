package redrive

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func (r *sourceRig) topicID() codec.UUID { return r.cluster.TopicInfo("orders").TopicID }

// letterAtOffsetZero returns a complete dead letter of orders/0/0.
func (r *sourceRig) letterAtOffsetZero(key, value string) *kgo.Record {
	return dead(0, func(l *letter.Letter) {
		l.TopicID = r.topicID()
		l.Source.Key = []byte(key)
		l.Source.Value = []byte(value)
	})
}

func TestRecordsAtOneOffsetAreNoDuplicates(t *testing.T) {
	r := newSourceRig(t, 0)
	for i := range 60 {
		put(t, r.client, r.letterAtOffsetZero("a", strconv.Itoa(i%30)))
	}
	put(t, r.client, r.letterAtOffsetZero("b", "0"))

	returns(t, 1, Options{Client: r.opts}, "key=b")
	returns(t, 30, Options{Client: r.opts})
	returns(t, 0, Options{Client: r.opts}, "topic=*")
}

func TestDiscardSparesAnotherRecordAtItsOffset(t *testing.T) {
	r := newSourceRig(t, 0)
	for _, key := range []string{"a", "b", "c", "a"} {
		put(t, r.client, r.letterAtOffsetZero(key, key))
	}

	o := DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.fromDLQ("key!=b").Filter}
	if result, err := Discard(t.Context(), o); err != nil || result.Discarded != 2 || result.Duplicates != 1 {
		t.Errorf("got %+v, %v; want 2 discarded and 1 duplicate", result, err)
	}
	returns(t, 1, Options{Client: r.opts})
	r.wantCopies("b")
}

func TestEarlierReleaseHasDiscardedTheWholeOffset(t *testing.T) {
	r := newSourceRig(t, 0)
	r.check(r.cluster.CreateTopic(HistoryTopic, 1, nil))
	checksum := checksumKeyAndValue([]byte("a"), []byte("a"))
	key := fmt.Appendf(nil, "v1 discarded orders %s 0 0 %x  billing", r.topicID(), checksum)
	put(t, r.client, r.letterAtOffsetZero("a", "a"), r.letterAtOffsetZero("b", "b"),
		&kgo.Record{Topic: HistoryTopic, Key: key, Value: []byte("1")})

	returns(t, 0, Options{Client: r.opts})
	returns(t, 2, Options{Client: r.opts, Include: []string{IncludeDiscarded}})
}

func TestRereadOfAReusedOffsetHappensOnce(t *testing.T) {
	r := newSourceRig(t, 1)
	put(t, r.client, r.letterAtOffsetZero("a", "truncated"), brokerLetter("mail", 0))
	r.replay(r.fromDLQ("group=mail", "key=k0"), 1, Skipped{})
	r.replay(r.fromDLQ("group=mail", "key=k0"), 0, Skipped{})
	r.replay(r.fromDLQ(), 1, Skipped{})
	r.wantCopies("0 truncated")
}

func TestIncludeAccepted(t *testing.T) {
	r := newSourceRig(t, 2)
	r.check(r.cluster.CreateTopic(HistoryTopic, 1, nil))
	put(t, r.client, r.letterAtOffsetZero("a", "truncated"))
	for offset := range int64(2) {
		accept := history.Entry{
			Kind:    history.Accepted,
			TopicID: r.topicID().String(),
			Offset:  offset,
			Group:   "billing",
			Value:   time.Now().UnixMilli(),
		}
		put(t, r.client, accept.Record())
	}

	list := listOf(1, 1)
	list.Records[0].TopicID = r.topicID().String()
	list.Records[0].Group = "billing"
	for _, o := range []Options{{Topic: "dlq.orders"}, list} {
		r.replay(o, 0, Skipped{})
		o.Include = []string{"accepted"}
		r.replay(o, 1, Skipped{})
		r.replay(o, 0, Skipped{})
	}
}

func TestListWarnsOfRecordsNewerThanTheirFailure(t *testing.T) {
	r := newSourceRig(t, 14)
	id := r.topicID().String()
	var warnings strings.Builder
	r.replay(Options{
		Reread: "orders",
		Records: []Range{
			{Topic: "orders", TopicID: id, First: 0, Last: 0, Time: time.Now()},
			{Topic: "orders", TopicID: id, First: 1, Last: 1},
			{Topic: "orders", TopicID: id, First: 2, Last: 13, Time: time.Now().Add(-time.Hour)},
		},
		Warn: func(text string) { fmt.Fprintln(&warnings, text) },
	}, 14, Skipped{})

	for text, want := range map[string]int{"orders/0/2 is newer": 2, " is newer": 20, "\n2 more records": 2} {
		if got := strings.Count(warnings.String(), text); got != want {
			t.Errorf("got %q %d times in the dry run and the replay, want %d:\n%s", text, got, want, &warnings)
		}
	}
}
