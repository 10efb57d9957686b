package frames

import (
	"fmt"
	"math"
	"slices"
	"unsafe"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Merge is what a decision changes in the broker's answer. It is created when the request passes, and belongs to the
// request's exchange.
//
// An error from the broker always stays, for the whole answer and for each partition. Otherwise, a partition whose acknowledgements were withheld gets the error code for that. A partition whose reply a policy has edited gets the policy's error. Brokers send no result for a partition if none of its acknowledgements were forwarded, so Merge adds it. The order of partitions does not matter (KIP-932).
type Merge struct {
	carrier policy.Carrier
	top     *policy.ReplyEdit          // nil: the top-level error stays as it is
	rows    []answered                 // first the partitions that the request acknowledges, in its order; then others that a policy has named
	index   map[policy.PartitionID]int // positions in rows

	fetchErrors *Merge // its rows are errors of the fetch itself; may be nil
}

// partitionOverride is the result that the proxy sets for one partition.
type answered struct {
	policy.PartitionID
	code     int16  // 0: the proxy changes nothing
	message  []byte // nil: null
	withheld bool   // the code says that acknowledgements were withheld
	asked    bool   // the partition needs a result, even if the broker's response has none
	settled  bool   // all of its records were settled before, so it succeeds without the broker
}

// NewMerge returns nil if the answer passes unchanged. It keeps no reference to d.
func NewMerge(d *policy.Decision, carrier policy.Carrier) *Merge {
	if !d.Answers() {
		return nil
	}
	m := &Merge{carrier: carrier, index: make(map[policy.PartitionID]int, len(d.Partitions))}
	for i := range d.Partitions {
		p := &d.Partitions[i]
		code := p.Code()
		settled := len(p.Pieces) > 0 && !slices.ContainsFunc(p.Pieces, func(piece policy.Piece) bool { return !piece.AlreadySettled() })
		m.add(answered{PartitionID: policy.PartitionID{Topic: p.TopicID, Index: p.Index}, code: code, withheld: code != 0, asked: true, settled: settled})
	}
	for _, e := range d.Replies {
		if e.TopLevel {
			m.top = &e
			continue
		}
		t := policy.PartitionID{Topic: e.TopicID, Index: e.Partition}
		if _, ok := m.index[t]; !ok {
			m.add(answered{PartitionID: t})
		}
		if v := &m.rows[m.index[t]]; !v.withheld { // the code for withheld acknowledgements comes first: it tells the client what the broker really knows
			v.code, v.message = e.ErrorCode, messageOf(&e)
		}
	}
	return m
}

func (m *Merge) add(v answered) {
	m.index[v.PartitionID] = len(m.rows)
	m.rows = append(m.rows, v)
}

func messageOf(e *policy.ReplyEdit) []byte {
	if e.Message == "" {
		return nil
	}
	return []byte(fitString(e.Message))
}

// fitString shortens the message of a policy to what a string of Kafka can have.
func fitString(s string) string { return s[:min(len(s), math.MaxInt16)] }

// Size returns roughly how many bytes m occupies.
func (m *Merge) Size() int {
	if m == nil {
		return 0
	}
	return len(m.rows)*(int(unsafe.Sizeof(answered{}))+64) + m.fetchErrors.Size() // 64 for the entry in index
}

// Apply returns the answer to send instead of frame, or nil to send the original. Apply does not change frame. An answer that cannot be read is an error. If an answer is Tolerated and something changes, only the parts that were read are sent.
func (m *Merge) Apply(frame []byte, body int, version int16) ([]byte, error) {
	if m.carrier == policy.NoCarrier {
		return m.failHeartbeat(frame, body, version)
	}
	var err error
	var write func(dst []byte, version int16) []byte // nil: nothing changes
	if m.carrier == policy.ShareFetch {
		var a codec.ShareFetchResponse
		err = readable(a.Decode(frame[body:], body, version))
		if err == nil && m.shareFetch(&a) {
			write = a.Append
		}
	} else {
		a := verdicts.Get().(*codec.ShareAcknowledgeResponse)
		defer verdicts.Put(a)
		wire := onWire(a, m.carrier == policy.TxnShareAcknowledge)
		err = readable(wire.Decode(frame[body:], body, version))
		if err == nil && m.shareAcknowledge(a) {
			write = wire.Append
		}
	}
	if err != nil {
		return nil, fmt.Errorf("merge %s: %w", m.carrier, err)
	}
	if write == nil {
		return nil, nil
	}
	return sized(write(append(make([]byte, 0, len(frame)+256), frame[:body]...), version)), nil
}

// shareFetch edits a decoded answer, and reports whether anything changed. It never touches the records.
func (m *Merge) shareFetch(a *codec.ShareFetchResponse) (changed bool) {
	changed = mergeAnswer(m, &a.ErrorCode, &a.ErrorMessage, &a.Responses, fetchRows)
	if m.fetchErrors != nil && mergeAnswer(m.fetchErrors, &a.ErrorCode, &a.ErrorMessage, &a.Responses, fetchErrorRows) {
		return true
	}
	return changed
}

func (m *Merge) shareAcknowledge(a *codec.ShareAcknowledgeResponse) (changed bool) {
	return mergeAnswer(m, &a.ErrorCode, &a.ErrorMessage, &a.Responses, ackRows)
}

func mergeAnswer[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, code *int16, message *[]byte, topics *codec.Array[T], of rowsOf[T, P],
) (changed bool) {
	if *code != 0 { // the broker refused the whole request
		return false
	}
	*topics, changed = mergeTopics(m, *topics, of)
	if m.top != nil {
		*code, *message, changed = m.top.ErrorCode, messageOf(m.top), true
	}
	return changed
}
