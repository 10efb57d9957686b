package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// rowAccessors tells where the results of acknowledgements are, in a response with topics of type T and partitions of
// type P.
type rowAccessors[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult] struct {
	topic  func(*T) (*codec.UUID, *codec.Array[P])
	row    func(*P) (partition int32, code *int16, message *[]byte)
	newRow func(partition int32, code int16) P
}

var ackRows = rowAccessors[codec.AckResultTopic, codec.AckResult]{
	topic: func(t *codec.AckResultTopic) (*codec.UUID, *codec.Array[codec.AckResult]) {
		return &t.TopicID, &t.Partitions
	},
	row: func(p *codec.AckResult) (int32, *int16, *[]byte) {
		return p.PartitionIndex, &p.ErrorCode, &p.ErrorMessage
	},
	newRow: codec.NewAckResult,
}

var fetchRows = rowAccessors[codec.FetchResultTopic, codec.FetchResult]{
	topic: func(t *codec.FetchResultTopic) (*codec.UUID, *codec.Array[codec.FetchResult]) {
		return &t.TopicID, &t.Partitions
	},
	row: func(p *codec.FetchResult) (int32, *int16, *[]byte) {
		return p.PartitionIndex, &p.AcknowledgeErrorCode, &p.AcknowledgeErrorMessage
	},
	newRow: codec.NewFetchResult,
}

// applyOverridesToTopics puts the proxy's results into the topics of a response, and reports whether anything changed.
func applyOverridesToTopics[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, in codec.Array[T], access rowAccessors[T, P],
) (overridden codec.Array[T], anyChanged bool) {
	missing, applies := findMissingRows(m, in, access)
	if !applies && len(missing.order) == 0 {
		return in, false
	}

	var out codec.Array[T]
	for t := range in.All() {
		id, partitions := access.topic(&t)
		var rows codec.Array[P]
		for p := range partitions.All() {
			n, code, message := access.row(&p)
			if i, ok := m.index[policy.PartitionID{Topic: *id, Index: n}]; ok && *code == 0 && m.rows[i].code != 0 {
				*code, *message = m.rows[i].code, m.rows[i].message
			}
			rows.Append(p)
		}

		appendOverrideRows(&rows, missing.takeTopic(*id), access)
		*partitions = rows
		out.Append(t)
	}

	for _, topic := range missing.order {
		if left := missing.takeTopic(topic); len(left) > 0 {
			var t T
			id, partitions := access.topic(&t)
			*id = topic
			appendOverrideRows(partitions, left, access)
			out.Append(t)
		}
	}
	return out, true
}

func appendOverrideRows[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	dst *codec.Array[P], list []*partitionResultOverride, access rowAccessors[T, P],
) {
	for _, override := range list {
		p := access.newRow(override.Index, override.code)
		_, _, message := access.row(&p)
		*message = override.message
		dst.Append(p)
	}
}

// missingRows holds the results for which the broker's response has no row.
type missingRows struct {
	order []codec.UUID // topics, each listed once
	rows  map[codec.UUID][]*partitionResultOverride
}

// takeTopic returns the rows of a topic, and removes them.
func (r *missingRows) takeTopic(topic codec.UUID) []*partitionResultOverride {
	list := r.rows[topic]
	delete(r.rows, topic)
	return list
}

// findMissingRows finds the results for which in has no row. changesRow reports whether some row in the response will
// change.
func findMissingRows[T codec.AckResultTopic | codec.FetchResultTopic, P codec.AckResult | codec.FetchResult](
	m *Merge, in codec.Array[T], access rowAccessors[T, P],
) (missing missingRows, changesRow bool) {
	seen := make([]bool, len(m.rows))
	for t := range in.All() {
		id, partitions := access.topic(&t)
		for p := range partitions.All() {
			n, code, _ := access.row(&p)
			if i, ok := m.index[policy.PartitionID{Topic: *id, Index: n}]; ok {
				seen[i] = true
				changesRow = changesRow || (*code == 0 && m.rows[i].code != 0)
			}
		}
	}

	for i := range m.rows {
		override := &m.rows[i]
		needsRow := override.addIfMissing && (override.code != 0 || override.settled)
		if needsRow && !seen[i] {
			if missing.rows == nil {
				missing.rows = map[codec.UUID][]*partitionResultOverride{}
			}
			if missing.rows[override.Topic] == nil {
				missing.order = append(missing.order, override.Topic)
			}
			missing.rows[override.Topic] = append(missing.rows[override.Topic], override)
		}
	}

	return missing, changesRow
}
