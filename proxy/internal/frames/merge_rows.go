package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// rowsOf tells where the results of acknowledgements are, in an answer with topics of type T and partitions of type P.
type rowsOf[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult] struct {
	topic func(*T) (*codec.UUID, *codec.Array[P])
	row   func(*P) (partition int32, code *int16, message *[]byte)
	make  func(partition int32, code int16) P
}

var ackRows = rowsOf[codec.AckResultTopic, codec.AckResult]{
	topic: func(t *codec.AckResultTopic) (*codec.UUID, *codec.Array[codec.AckResult]) {
		return &t.TopicID, &t.Partitions
	},
	row: func(p *codec.AckResult) (int32, *int16, *[]byte) {
		return p.PartitionIndex, &p.ErrorCode, &p.ErrorMessage
	},
	make: codec.NewAckResult,
}

var fetchRows = rowsOf[codec.FetchResultTopic, codec.FetchResult]{
	topic: func(t *codec.FetchResultTopic) (*codec.UUID, *codec.Array[codec.FetchResult]) {
		return &t.TopicID, &t.Partitions
	},
	row: func(p *codec.FetchResult) (int32, *int16, *[]byte) {
		return p.PartitionIndex, &p.AcknowledgeErrorCode, &p.AcknowledgeErrorMessage
	},
	make: codec.NewFetchResult,
}

// mergeTopics puts the proxy's results into the topics of an answer, and reports whether anything changed.
func mergeTopics[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, in codec.Array[T], of rowsOf[T, P],
) (codec.Array[T], bool) {
	missing, applies := outstanding(m, in, of)
	if !applies && len(missing.order) == 0 {
		return in, false
	}
	var out codec.Array[T]
	for t := range in.All() {
		id, partitions := of.topic(&t)
		var rows codec.Array[P]
		for p := range partitions.All() {
			n, code, message := of.row(&p)
			if i, ok := m.index[policy.PartitionID{Topic: *id, Index: n}]; ok && *code == 0 && m.rows[i].code != 0 {
				*code, *message = m.rows[i].code, m.rows[i].message
			}
			rows.Append(p)
		}
		addRows(&rows, missing.take(*id), of)
		*partitions = rows
		out.Append(t)
	}
	for _, topic := range missing.order {
		if left := missing.take(topic); len(left) > 0 {
			var t T
			id, partitions := of.topic(&t)
			*id = topic
			addRows(partitions, left, of)
			out.Append(t)
		}
	}
	return out, true
}

func addRows[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	to *codec.Array[P], list []*answered, of rowsOf[T, P],
) {
	for _, v := range list {
		p := of.make(v.Index, v.code)
		_, _, message := of.row(&p)
		*message = v.message
		to.Append(p)
	}
}

// absent holds the results for which the broker's answer has no row.
type absent struct {
	order []codec.UUID // topics, each listed once
	rows  map[codec.UUID][]*answered
}

// take returns the rows of a topic, and removes them.
func (a *absent) take(topic codec.UUID) []*answered {
	list := a.rows[topic]
	delete(a.rows, topic)
	return list
}

// outstanding finds the results for which in has no row. changesRow reports whether some row in the answer will change.
func outstanding[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, in codec.Array[T], of rowsOf[T, P],
) (a absent, applies bool) {
	seen := make([]bool, len(m.rows))
	for t := range in.All() {
		id, partitions := of.topic(&t)
		for p := range partitions.All() {
			n, code, _ := of.row(&p)
			if i, ok := m.index[policy.PartitionID{Topic: *id, Index: n}]; ok {
				seen[i] = true
				applies = applies || *code == 0 && m.rows[i].code != 0
			}
		}
	}
	for i := range m.rows {
		v := &m.rows[i]
		needsRow := v.asked && (v.code != 0 || v.settled)
		if needsRow && !seen[i] {
			if a.rows == nil {
				a.rows = map[codec.UUID][]*answered{}
			}
			if a.rows[v.Topic] == nil {
				a.order = append(a.order, v.Topic)
			}
			a.rows[v.Topic] = append(a.rows[v.Topic], v)
		}
	}
	return a, applies
}
