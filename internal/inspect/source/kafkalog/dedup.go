package kafkalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/maphash"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

const (
	// dedupWindow is how many lines of each stream are compared with later ones. A proxy repeats at most 1 MiB.
	dedupWindow = 2048
	maxStreams  = 4096
)

// Skipped counts the records that a reader did not use.
type Skipped struct {
	Foreign       int64  // no audit events, or no index entries
	Newer         int64  // from a later release
	Conflicts     int64  // different from an earlier line with the same stream and number
	FirstConflict string // its stream, number and place
}

// Notes returns a sentence for each count that is not zero.
func (s Skipped) Notes() (notes []string) {
	if s.Foreign > 0 {
		notes = append(notes, fmt.Sprintf("skipped records that are not audit events: %d", s.Foreign))
	}
	if s.Newer > 0 {
		notes = append(notes,
			fmt.Sprintf("skipped records of a newer version: %d (read them with a newer ackproxy)", s.Newer))
	}

	if s.Conflicts > 0 {
		notes = append(notes,
			fmt.Sprintf("conflicts, where two different lines have the same stream and number: %d; the first is %s (the earlier line counts; audit verify, with the same --from and -c, lists them)",
				s.Conflicts, s.FirstConflict))
	}
	return notes
}

// deduplicator passes each audit event once. It does not go by the highest number of a stream: lines overtake each
// other between partitions, and one forged number would hide all later events.
type deduplicator struct {
	Skipped
	seed    maphash.Seed
	streams *simplelru.LRU[uint64, *[dedupWindow]seenEvent] // by the hash of the id
}

type seenEvent struct{ lap, hash uint32 }

func newDeduplicator() *deduplicator {
	streams, _ := simplelru.NewLRU[uint64, *[dedupWindow]seenEvent](maxStreams, nil) // the size is valid
	return &deduplicator{seed: maphash.MakeSeed(), streams: streams}
}

// eventIfNew returns the audit event of a record, or nil if it has none or repeats one.
func (d *deduplicator) eventIfNew(r *kgo.Record) []byte {
	line := bytes.TrimSpace(r.Value)
	h, kind := audittopic.ReadHeader(line)
	switch kind {
	case audittopic.Newer:
		d.Newer++
		return nil
	case audittopic.Foreign:
		d.Foreign++
		return nil
	}

	key := maphash.Bytes(d.seed, h.Stream)
	marks, ok := d.streams.Get(key)
	if !ok {
		marks = new([dedupWindow]seenEvent)
		d.streams.Add(key, marks)
	}

	old, now := &marks[h.Seq%dedupWindow], seenEvent{
		lap:  uint32(h.Seq/dedupWindow) + 1,
		hash: uint32(maphash.Bytes(d.seed, line)),
	}
	if old.lap != now.lap {
		*old = now
		return line
	}
	if old.hash != now.hash {
		d.recordConflict(h, r)
	}

	return nil
}

func (s *Skipped) recordConflict(h audittopic.Header, r *kgo.Record) {
	s.Conflicts++
	if s.Conflicts == 1 {
		s.FirstConflict = fmt.Sprintf("line %d of %.100q at %s/%d/%d", h.Seq, h.Stream, r.Topic, r.Partition, r.Offset)
	}
}

// decodeIndexEntry returns the index entry of a record. Its kind is empty if there is none.
func (s *Skipped) decodeIndexEntry(r *kgo.Record) (e audittopic.Entry) {
	err := json.Unmarshal(r.Value, &e)
	hasValidStream := e.Stream != "" && len(e.Stream) <= 1024
	isSpanMissing := e.Kind == audittopic.KindSpan && e.Span == nil
	switch {
	case e.V > audittopic.Version:
		s.Newer++
	case err != nil, e.V < 1, !hasValidStream, isSpanMissing:
		s.Foreign++
	default:
		return e
	}

	return audittopic.Entry{}
}
