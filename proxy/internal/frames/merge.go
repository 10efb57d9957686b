package frames

import (
	"fmt"
	"math"
	"slices"
	"unsafe"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Merge is what a decision changes in the broker's response. It is created when the request passes, and belongs to the
// request's exchange.
//
// An error from the broker always stays, for the whole response and for each partition. Otherwise, a partition whose
// acknowledgements were withheld gets the error code for that. A partition whose reply a policy has edited gets the
// policy's error. Brokers send no result for a partition if none of its acknowledgements were forwarded, so Merge adds
// it. The order of partitions does not matter (KIP-932).
type Merge struct {
	carrier       policy.Carrier
	topLevelError *policy.ReplyEdit // nil: the top-level error stays as it is
	// first the partitions that the request acknowledges, in its order; then others that a policy has named
	rows  []partitionResultOverride
	index map[policy.PartitionID]int // positions in rows

	fetchErrors *Merge // its rows are errors of the fetch itself; may be nil
}

// partitionResultOverride is the result that the proxy sets for one partition.
type partitionResultOverride struct {
	policy.PartitionID
	code         int16  // 0: the proxy changes nothing
	message      []byte // nil: null
	withheld     bool   // the code says that acknowledgements were withheld
	addIfMissing bool   // the partition needs a result, even if the broker's response has none
	settled      bool   // all of its records were settled before, so it succeeds without the broker
}

// NewMerge returns nil if the response passes unchanged. It keeps no reference to d.
func NewMerge(d *policy.Decision, carrier policy.Carrier) *Merge {
	if !d.Answers() {
		return nil
	}

	m := &Merge{carrier: carrier, index: make(map[policy.PartitionID]int, len(d.Partitions))}
	for i := range d.Partitions {
		p := &d.Partitions[i]
		code := p.Code()
		settled := len(p.Pieces) > 0 && !slices.ContainsFunc(p.Pieces, func(piece policy.Piece) bool {
			return !piece.AlreadySettled()
		})
		m.addResultOverride(partitionResultOverride{
			PartitionID:  policy.PartitionID{Topic: p.TopicID, Index: p.Index},
			code:         code,
			withheld:     code != 0,
			addIfMissing: true,
			settled:      settled,
		})
	}

	for _, e := range d.Replies {
		if e.TopLevel {
			m.topLevelError = &e
			continue
		}

		id := policy.PartitionID{Topic: e.TopicID, Index: e.Partition}
		if _, ok := m.index[id]; !ok {
			m.addResultOverride(partitionResultOverride{PartitionID: id})
		}

		// the code for withheld acknowledgements comes first: it tells the client what the broker really knows
		if override := &m.rows[m.index[id]]; !override.withheld {
			override.code, override.message = e.ErrorCode, errorMessageBytes(&e)
		}
	}

	return m
}

func (m *Merge) addResultOverride(override partitionResultOverride) {
	m.index[override.PartitionID] = len(m.rows)
	m.rows = append(m.rows, override)
}

func errorMessageBytes(e *policy.ReplyEdit) []byte {
	if e.Message == "" {
		return nil
	}
	return []byte(truncateToKafkaString(e.Message))
}

// truncateToKafkaString shortens the message of a policy to what a string of Kafka can have.
func truncateToKafkaString(s string) string { return s[:min(len(s), math.MaxInt16)] }

// Size returns roughly how many bytes m occupies.
func (m *Merge) Size() int {
	if m == nil {
		return 0
	}
	// 64 for the entry in index
	return len(m.rows)*(int(unsafe.Sizeof(partitionResultOverride{}))+64) + m.fetchErrors.Size()
}

// Apply returns the response to send instead of frame, or nil to send the original. Apply does not change frame. A
// response that cannot be read is an error. If a response is Tolerated and something changes, only the parts that were
// read are sent.
func (m *Merge) Apply(frame []byte, bodyOffset int, version int16) ([]byte, error) {
	if m.carrier == policy.NoCarrier {
		return m.injectHeartbeatError(frame, bodyOffset, version)
	}

	var err error
	var write func(dst []byte, version int16) []byte // nil: nothing changes
	if m.carrier == policy.ShareFetch {
		var resp codec.ShareFetchResponse
		err = requireReadable(resp.Decode(frame[bodyOffset:], bodyOffset, version))
		if err == nil && m.applyToShareFetch(&resp) {
			write = resp.Append
		}
	} else {
		resp := ackResponsePool.Get().(*codec.ShareAcknowledgeResponse)
		defer ackResponsePool.Put(resp)
		wire := asWireMessage(resp, m.carrier == policy.TxnShareAcknowledge)
		err = requireReadable(wire.Decode(frame[bodyOffset:], bodyOffset, version))
		if err == nil && m.applyToShareAcknowledge(resp) {
			write = wire.Append
		}
	}

	if err != nil {
		return nil, fmt.Errorf("merge %s: %w", m.carrier, err)
	}
	if write == nil {
		return nil, nil
	}
	return setSizePrefix(write(append(make([]byte, 0, len(frame)+256), frame[:bodyOffset]...), version)), nil
}

// applyToShareFetch edits a decoded response, and reports whether anything changed. It never touches the records.
func (m *Merge) applyToShareFetch(resp *codec.ShareFetchResponse) (changed bool) {
	changed = applyOverridesToResponse(m, &resp.ErrorCode, &resp.ErrorMessage, &resp.Responses, fetchRows)
	if m.fetchErrors != nil &&
		applyOverridesToResponse(m.fetchErrors, &resp.ErrorCode, &resp.ErrorMessage, &resp.Responses, fetchErrorRows) {
		return true
	}
	return changed
}

func (m *Merge) applyToShareAcknowledge(resp *codec.ShareAcknowledgeResponse) (changed bool) {
	return applyOverridesToResponse(m, &resp.ErrorCode, &resp.ErrorMessage, &resp.Responses, ackRows)
}

func applyOverridesToResponse[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, code *int16, message *[]byte, topics *codec.Array[T], access rowAccessors[T, P],
) (changed bool) {
	if *code != 0 { // the broker refused the whole request
		return false
	}
	*topics, changed = applyOverridesToTopics(m, *topics, access)
	if m.topLevelError != nil {
		*code, *message, changed = m.topLevelError.ErrorCode, errorMessageBytes(m.topLevelError), true
	}
	return changed
}
