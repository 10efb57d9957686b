package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// Before 0.17.0, a redrive could run without the history, and then only committed a position in a consumer group. Nothing
// says which of the dead letters before such an old position it has replayed, so they are unconfirmed.

// causeNoHistory in Options.Include replays the dead letters before an old position.
const causeNoHistory = "no_history"

// positionWithHistory begins the metadata of the offsets that runs with the history have committed.
const positionWithHistory = "ackproxy-redrive/v"

// oldPositions has the highest old positions, and the records before them. The zero value has none.
type oldPositions struct {
	offsets map[topicPartition]int64 // by topic id
	records map[uint64]bool          // by hashSourceRecord

	hasGrown bool // for a caller that has read dead letters before
}

// add reports whether the entry has raised a position.
func (p *oldPositions) add(entry *history.Entry) bool {
	at := topicPartition{topic: entry.TopicID, partition: entry.Partition}
	if entry.Value <= p.offsets[at] {
		return false
	}
	if p.offsets == nil {
		p.offsets = map[topicPartition]int64{}
		p.records = map[uint64]bool{}
	}
	p.offsets[at] = entry.Value
	p.hasGrown = true
	return true
}

// addLetter notes the record of a dead letter at an offset of a dead-letter topic, so that its later dead letters are
// unconfirmed too. Without the history, no run could replay a record that had no payload.
func (p *oldPositions) addLetter(dead *deadLetter, at topicPartition, offset int64) {
	position, hasPosition := p.offsets[at]
	if hasPayload := dead.source.Checksum != 0; hasPayload && hasPosition && offset < position {
		p.records[hashSourceRecord(dead)] = true
	}
}

func (p *oldPositions) covers(dead *deadLetter) bool {
	return len(p.records) > 0 && p.records[hashSourceRecord(dead)]
}

func hashSourceRecord(dead *deadLetter) uint64 {
	key := dead.acceptanceKey("", dead.source.Topic)
	key.group = ""
	return maphash.Comparable(idSeed, key)
}

// loadOldPositions reads the old positions that are only in their groups. It must precede the dead letters. A caller
// that has read the history saves the result there, because committed offsets expire. An empty topic stands for all.
func (c *catalog) loadOldPositions(
	ctx context.Context,
	client *kafkaread.Client,
	topic string,
) (unsaved []history.Entry, err error) {
	// A broker that is down hides its groups. The caller's next request tells the user more than this error would.
	groups, listErr := kadm.NewClient(client.Client).ListGroups(ctx)
	if ctx.Err() != nil {
		return nil, listErr
	}

	for group := range groups {
		if !strings.HasPrefix(group, transactionalIDPrefix+topic) {
			continue
		}
		committed, err := fetchCommittedOffsets(ctx, client, group)
		if err != nil {
			return nil, err
		}

		for _, o := range committed.Sorted() {
			entry := history.Entry{
				Kind:      history.Position,
				Topic:     o.Topic,
				TopicID:   c.topicIDs[o.Topic],
				Partition: o.Partition,
				Group:     group,
				Value:     o.At,
			}
			isOld := !strings.HasPrefix(o.Metadata, positionWithHistory)
			if isOld && entry.TopicID != "" && c.oldPositions.add(&entry) {
				unsaved = append(unsaved, entry)
			}
		}
	}
	return unsaved, nil
}

func fetchCommittedOffsets(
	ctx context.Context,
	client *kafkaread.Client,
	group string,
) (committed kadm.OffsetResponses, err error) {
	err = client.Retry(ctx, func() error {
		committed, err = kadm.NewClient(client.Client).FetchOffsets(ctx, group)
		return cmp.Or(err, committed.Error())
	})
	switch {
	case errors.Is(err, kerr.GroupIDNotFound), errors.Is(err, kerr.GroupAuthorizationFailed):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("fetch the offsets of group %s: %w", group, err)
	}
	return committed, nil
}

// applyOldPositions follows the history, which the counter reads after the dead letters.
func (f *topicFollower) applyOldPositions(ctx context.Context) error {
	if f.hasLetters && time.Since(f.oldPositionsAt) > accessCheckInterval {
		if _, err := f.catalog.loadOldPositions(ctx, f.client, ""); err != nil {
			return err
		}
		f.oldPositionsAt = time.Now()
	}

	positions := &f.catalog.oldPositions
	if !positions.hasGrown {
		return nil
	}
	positions.hasGrown = false
	f.keeper.forEachLetter(func(l *placedFailure) {
		place := f.places[l.place]
		at := topicPartition{topic: codec.UUID(place.topicID).String(), partition: place.partition}
		positions.addLetter(new(f.catalog.judge(l.failure)), at, l.placeOffset)
	})
	f.hasChanged = true
	return nil
}
