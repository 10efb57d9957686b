package redrive

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestDiscardSparesTheRecordOfALaterTopic(t *testing.T) {
	r := newSourceRig(t, 2)
	ofOldTopic := brokerLetter("billing", 0)
	ofOldTopic.Timestamp = time.Now().Add(-time.Hour)
	put(t, r.client, ofOldTopic, brokerLetter("billing", 1))
	_, err := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders"})
	r.check(err)

	lateDuplicate := brokerLetter("billing", 1)
	lateDuplicate.Timestamp = time.Now().Add(time.Minute)
	put(t, r.client, brokerLetter("billing", 0), lateDuplicate)
	r.replay(r.fromDLQ(), 1, Skipped{})
	r.wantCopies("0")
}

func TestDiscardCoversOnlyItsTopicID(t *testing.T) {
	r := newSourceRig(t, 0)
	put(t, r.client, dead(0, nil))
	_, err := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders"})
	r.check(err)

	put(t, r.client, dead(0, func(l *letter.Letter) { l.TopicID = r.topicID() }))
	r.replay(Options{Topic: "dlq.orders"}, 1, Skipped{})
}

func TestReplayWithoutTopicIDHidesOnlyItsOwnRecord(t *testing.T) {
	r := newSourceRig(t, 2)
	for offset, value := range []string{"0", "earlier"} {
		copied := brokerLetter("billing", offset)
		copied.Key = sourceRecordAt(offset).Key
		copied.Value = []byte(value)
		put(t, r.client, copied)
	}
	r.replay(Options{Topic: "dlq.orders"}, 2, Skipped{})

	r.replay(listOf(0, 1), 1, Skipped{})
	r.replay(listOf(0, 1), 0, Skipped{})
	r.wantCopies("0 earlier 1")
}

func TestReplayedReferenceStaysDoneInARecreatedTopic(t *testing.T) {
	r := newSourceRig(t, 2)
	r.replay(listOf(1, 1), 1, Skipped{}) // creates the history
	r.putBrokerLetters(0)
	entry := history.Entry{
		Kind: history.Replayed, Topic: "orders", TopicID: codec.UUID{9}.String(), Checksum: 7, Target: "orders",
		Value: time.Now().UnixMilli(),
	}
	put(t, r.client, entry.Record())

	r.replay(r.fromDLQ(), 0, Skipped{})
	r.wantCopies("1")
}
