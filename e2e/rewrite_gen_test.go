package e2e

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/policy"
)

// rewriteGen creates random requests about held records, and random verdicts about them.
type rewriteGen struct {
	*rand.Rand
	tally   *rewriteTally
	strange map[tap.Target]bool // the broker may refuse these
	kinds   int8                // number of acknowledgement types that the request may use
	tagged  bool
}

func (g *rewriteGen) one(n int) bool { return g.IntN(n) == 0 }

// rewriteEntry is one entry of a request.
type rewriteEntry struct {
	tap.Target
	batches []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
}

// tired is the delivery count from which on a record is always accepted: brokers deliver records one by one if many are
// near the limit.
const tired = 3

// entries acknowledges some of the held records. Tired records are only accepted, and all of them before the share
// session closes.
func (g *rewriteGen) entries(held map[tap.Target]map[int64]int16, closing bool) (all []rewriteEntry) {
	targets := slices.SortedFunc(maps.Keys(held), func(a, b tap.Target) int {
		return cmp.Or(slices.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
	})
	g.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	for _, t := range targets {
		if g.one(8) {
			all = append(all, rewriteEntry{Target: t})
		}
		if !closing && g.one(3) {
			continue
		}
		e := rewriteEntry{t, g.batches(held[t], closing)}
		if len(e.batches) == 0 {
			continue
		}
		if g.one(10) { // an earlier entry for the same partition, which brokers ignore
			all = append(all, rewriteEntry{t, g.batches(held[t], false)})
			g.tally.repeated++
		}
		switch g.IntN(40) {
		case 0:
			e.batches = append(e.batches, g.batch(e.batches[len(e.batches)-1].LastOffset+1_000_000, []int8{1}))
			g.strange[t] = true
			g.tally.strange++
		case 1:
			e.batches = g.malformed()
			g.tally.malformed++
		}
		all = append(all, e)
	}
	if g.one(4) {
		g.Shuffle(len(all), func(i, j int) {
			if all[i].Target != all[j].Target {
				all[i], all[j] = all[j], all[i]
			}
		})
	}
	return all
}

func (g *rewriteGen) batches(held map[int64]int16, closing bool) (all []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch) {
	var types []int8
	first, kind := int64(0), int8(1)
	end := func() {
		if len(types) > 0 {
			all = append(all, g.batch(first, types))
		}
		types = nil
	}
	for _, o := range slices.Sorted(maps.Keys(held)) {
		old := held[o] >= tired
		if g.one(4) && !(old && closing) {
			continue
		}
		if n := len(types); n > 0 && (o != first+int64(n) || g.one(6)) {
			end()
		}
		if kind = g.kind(kind); old {
			kind = policy.Accept
		}
		if len(types) == 0 {
			first = o
		}
		types = append(types, kind)
	}
	end()
	return all
}

// kind keeps the last type or draws a new one.
func (g *rewriteGen) kind(last int8) int8 {
	if g.one(3) {
		return int8(g.IntN(int(g.kinds)))
	}
	return last
}

// batch returns a batch with one type for all records if possible, otherwise with a type for each.
func (g *rewriteGen) batch(first int64, types []int8) kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch {
	b := kmsg.NewShareAcknowledgeRequestTopicPartitionAcknowledgementBatch()
	b.FirstOffset, b.LastOffset = first, first+int64(len(types))-1
	same := !slices.ContainsFunc(types, func(k int8) bool { return k != types[0] })
	if same && g.one(2) {
		types = types[:1]
	}
	b.AcknowledgeTypes = types
	if g.tagged && g.one(4) {
		b.UnknownTags.Set(uint32(7+g.IntN(5)), []byte("tag"))
	}
	return b
}

func (g *rewriteGen) malformed() []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch {
	b := g.batch(0, []int8{1, 2, 3})
	switch g.IntN(4) {
	case 0:
		b.LastOffset = 7
	case 1:
		b.FirstOffset, b.LastOffset = 5, 2
	case 2:
		b.AcknowledgeTypes = nil
	default:
		b.AcknowledgeTypes = []int8{9}
	}
	return []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{b}
}

// withheldCodes has the codes for withheld acknowledgements. 0 stands for 121.
var withheldCodes = []int16{0, 121, 121, 42, 56, 56, 124, 3}

// verdict returns a random verdict on a request. It does not touch partitions with tired records.
func (g *rewriteGen) verdict(x *tap.Exchange, held map[tap.Target]map[int64]int16) (v policy.Verdict) {
	code := withheldCodes[g.IntN(len(withheldCodes))]
	for _, t := range x.Asked {
		acks := x.Acks[t]
		if len(acks) == 0 && g.one(4) { // partitions without acknowledgements, or with ones that the broker will refuse
			v.Edits = append(v.Edits, g.edit(t, 0, 1<<40, code))
		}
		if len(acks) == 0 || g.one(3) || hasTired(acks, held[t]) {
			continue
		}
		offsets := slices.Sorted(maps.Keys(acks))
		first, last := offsets[0]-2, offsets[len(offsets)-1]+2
		if g.one(4) {
			v.Edits = append(v.Edits, g.edit(t, first, last, code))
			continue
		}
		for range 1 + g.IntN(4) {
			from := first + g.Int64N(last-first+1)
			if g.one(3) {
				code = withheldCodes[g.IntN(len(withheldCodes))]
			}
			v.Edits = append(v.Edits, g.edit(t, from, min(from+g.Int64N(12), last), code))
		}
	}
	for _, t := range x.Asked {
		if len(x.Acks[t]) > 0 && g.one(6) {
			v.Replies = append(v.Replies, policy.ReplyEdit{TopicID: t.Topic, Partition: t.Partition, ErrorCode: 124, Message: "no"})
			g.tally.replies++
		}
	}
	if g.one(30) && len(x.Acks) > 0 { // policies only decide on requests with acknowledgements
		v.Replies = append(v.Replies, policy.ReplyEdit{TopLevel: true, ErrorCode: 29})
		g.tally.top++
	}
	return v
}

func hasTired(acks map[int64]int8, held map[int64]int16) bool {
	for o := range acks {
		if held[o] >= tired {
			return true
		}
	}
	return false
}

func (g *rewriteGen) edit(t tap.Target, first, last int64, code int16) policy.Edit {
	e := policy.Edit{TopicID: t.Topic, Partition: t.Partition, First: first, Last: last}
	if g.one(3) {
		e.Action, e.Type = policy.Change, int8(g.IntN(int(g.kinds)))
		e.Reason = "at random"
	} else {
		e.Action, e.ErrorCode = policy.Withhold, code
	}
	return e
}
