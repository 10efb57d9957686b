package frames

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// row is one partition of a response: the result of its acknowledgements, and everything else as text.
type row struct {
	policy.PartitionID
	code    int16
	message string // "null" for null
	rest    string
}

// seenAnswer is the response to any carrier.
type seenAnswer struct {
	code    int16
	message string
	rows    []row
	topics  int    // number of topics with rows
	rest    string // everything else
}

func nullable(p []byte) string {
	if p == nil {
		return "null"
	}
	return fmt.Sprintf("%q", p)
}

func messageBytes(text string) []byte {
	if text == "" {
		return nil
	}
	return []byte(text)
}

// brokerRows returns the rows of a random broker answer. They come in any order, with some errors, and without entries
// that have no batches. Sometimes a row is missing that should be there. For a ShareFetch, there are also rows for
// partitions that were only fetched from.
func brokerRows(g *gen, topics codec.Array[codec.AckTopic]) (rows []row) {
	for _, e := range lastEntries(topics) {
		r := row{PartitionID: e.PartitionID}
		if g.one(3) {
			r.code, r.message = g.code(), g.message()
		}
		if !g.one(10) {
			rows = append(rows, r)
		}
	}

	if g.carrier == policy.ShareFetch {
		for topic := range topics.All() {
			for p := range topic.Partitions.All() {
				t := policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex}
				if !g.one(3) && !slices.ContainsFunc(rows, func(r row) bool { return r.PartitionID == t }) {
					rows = append(rows, row{PartitionID: t})
				}
			}
		}
	}

	g.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	return rows
}

func brokerAnswers(g *gen, topics codec.Array[codec.AckTopic]) []byte {
	rows := brokerRows(g, topics)
	top := int16(0)
	if g.one(8) {
		top = g.code()
	}

	frame := (&codec.ResponseHeader{CorrelationID: 9, Version: 1}).Append(make([]byte, 4))
	var tags codec.Tags
	g.tags(&tags)
	var nodes codec.Array[codec.NodeEndpoint]
	nodes.Append(codec.NodeEndpoint{NodeID: 1, Host: []byte("host"), Port: 9092})

	switch g.carrier {
	case policy.ShareFetch:
		m := codec.ShareFetchResponse{
			ErrorCode:                top,
			AcquisitionLockTimeoutMs: 30000,
			NodeEndpoints:            nodes,
			Tags:                     tags,
			Responses:                fetchTopics(g, rows),
		}
		return setSizePrefix(m.Append(frame, g.version))
	case policy.ShareAcknowledge:
		m := codec.ShareAcknowledgeResponse{
			ErrorCode:                top,
			AcquisitionLockTimeoutMs: 30000,
			NodeEndpoints:            nodes,
			Tags:                     tags,
			Responses:                ackTopics(g, rows),
		}
		return setSizePrefix(m.Append(frame, g.version))
	}

	m := codec.TxnShareAcknowledgeResponse{
		ErrorCode:     top,
		NodeEndpoints: nodes,
		Tags:          tags,
		Responses:     ackTopics(g, rows),
	}
	return setSizePrefix(m.Append(frame, g.version))
}

// ofTopics calls each for every topic in rows, with the rows of that topic.
func ofTopics(rows []row, each func(codec.UUID, []row)) {
	for len(rows) > 0 {
		id := rows[0].Topic
		var mine, others []row
		for _, r := range rows {
			if r.Topic == id {
				mine = append(mine, r)
			} else {
				others = append(others, r)
			}
		}
		each(id, mine)
		rows = others
	}
}

func fetchTopics(g *gen, rows []row) (out codec.Array[codec.FetchResultTopic]) {
	ofTopics(rows, func(id codec.UUID, rows []row) {
		topic := codec.FetchResultTopic{TopicID: id}
		for _, r := range rows {
			p := codec.FetchResult{
				PartitionIndex:          r.Index,
				ErrorCode:               int16(g.IntN(2) * 6),
				AcknowledgeErrorCode:    r.code,
				AcknowledgeErrorMessage: messageBytes(r.message),
				Records:                 fmt.Appendf(nil, "records %d", g.IntN(99)),
			}
			p.AcquiredRecords.Append(codec.AcquiredRecord{FirstOffset: g.Int64(), DeliveryCount: 1})
			g.tags(&p.Tags)
			topic.Partitions.Append(p)
		}

		g.tags(&topic.Tags)
		out.Append(topic)
	})
	return out
}

func ackTopics(g *gen, rows []row) (out codec.Array[codec.AckResultTopic]) {
	ofTopics(rows, func(id codec.UUID, rows []row) {
		topic := codec.AckResultTopic{TopicID: id}
		for _, r := range rows {
			p := codec.AckResult{PartitionIndex: r.Index, ErrorCode: r.code, ErrorMessage: messageBytes(r.message),
				CurrentLeader: codec.LeaderIDAndEpoch{LeaderID: g.Int32N(3), LeaderEpoch: 7}}
			g.tags(&p.Tags)
			topic.Partitions.Append(p)
		}
		g.tags(&topic.Tags)
		out.Append(topic)
	})
	return out
}

func readReply(g *gen, frame []byte) (is seenAnswer, outcome codec.Outcome) {
	body := frame[9:]
	switch g.carrier {
	case policy.ShareFetch:
		var m codec.ShareFetchResponse
		outcome, _ = m.Decode(body, 0, g.version)
		is.code, is.message = m.ErrorCode, nullable(m.ErrorMessage)

		for topic := range m.Responses.All() {
			is.topics++
			for p := range topic.Partitions.All() {
				rest := fmt.Sprint(p.ErrorCode, nullable(p.ErrorMessage), p.CurrentLeader, nullable(p.Records),
					slices.Collect(p.AcquiredRecords.All()), tagText(p.Tags), tagText(topic.Tags))
				t := policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex}
				is.rows = append(is.rows, row{t, p.AcknowledgeErrorCode, nullable(p.AcknowledgeErrorMessage), rest})
			}
		}

		is.rest = fmt.Sprint(m.ThrottleTimeMs, m.AcquisitionLockTimeoutMs, slices.Collect(m.NodeEndpoints.All()),
			tagText(m.Tags))
		return is, outcome
	case policy.ShareAcknowledge:
		var m codec.ShareAcknowledgeResponse
		outcome, _ = m.Decode(body, 0, g.version)
		is.code, is.message, is.rows, is.topics = m.ErrorCode, nullable(m.ErrorMessage), ackRowsOf(m.Responses),
			m.Responses.Len()
		is.rest = fmt.Sprint(m.ThrottleTimeMs, m.AcquisitionLockTimeoutMs, slices.Collect(m.NodeEndpoints.All()),
			tagText(m.Tags))
		return is, outcome
	}

	var m codec.TxnShareAcknowledgeResponse
	outcome, _ = m.Decode(body, 0, g.version)
	is.code, is.message, is.rows, is.topics = m.ErrorCode, "null", ackRowsOf(m.Responses), m.Responses.Len()
	is.rest = fmt.Sprint(m.ThrottleTimeMs, slices.Collect(m.NodeEndpoints.All()), tagText(m.Tags))
	return is, outcome
}

func ackRowsOf(topics codec.Array[codec.AckResultTopic]) (rows []row) {
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			rest := fmt.Sprint(p.CurrentLeader, tagText(p.Tags), tagText(topic.Tags))
			rows = append(rows, row{
				policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex},
				p.ErrorCode,
				nullable(p.ErrorMessage),
				rest,
			})
		}
	}

	return rows
}

// checkMerge creates the broker's response to the forwarded request, and checks that the client gets what the rules
// say.
func checkMerge(g *gen, d *policy.Decision, forwarded asRead, merged *int) error {
	frame := brokerAnswers(g, forwarded.topics)
	was, outcome := readReply(g, frame)
	if outcome != codec.Exact {
		return fmt.Errorf("the model's answer is %v", outcome)
	}

	want := expectedReply(g, d, was)
	m := NewMerge(d, g.carrier)
	if m == nil {
		if fmt.Sprint(want) != fmt.Sprint(was) {
			return fmt.Errorf("no merge for %+v", want)
		}
		return nil
	}

	out, err := m.Apply(frame, 9, g.version)
	if err != nil || out != nil && was.code != 0 {
		return fmt.Errorf("answer %x: %w", out, err)
	}
	if out == nil {
		out = frame
	}

	is, outcome := readReply(g, out)
	if outcome != codec.Exact || be32(out) != uint32(len(out)-4) || string(out[4:9]) != string(frame[4:9]) {
		return fmt.Errorf("the merged answer is %v: %x", outcome, out)
	}
	if err := sameReply(is, want); err != nil {
		return err
	}

	*merged++
	return nil
}

// expectedReply applies the rules to each partition. New rows have an empty rest.
func expectedReply(g *gen, d *policy.Decision, was seenAnswer) seenAnswer {
	want := was
	if was.code != 0 {
		return want
	}

	want.rows = slices.Clone(was.rows)
	var ours []row
	for _, p := range d.Partitions {
		ours = append(ours, row{policy.PartitionID{Topic: p.TopicID, Index: p.Index}, modelCode(p), "null", ""})
	}

	for _, e := range d.Replies {
		message := nullable(messageBytes(e.Message))
		if e.TopLevel {
			want.code, want.message = e.ErrorCode, message
			if g.carrier == policy.TxnShareAcknowledge {
				want.message = "null"
			}
			continue
		}

		t := policy.PartitionID{Topic: e.TopicID, Index: e.Partition}
		i := slices.IndexFunc(ours, func(r row) bool { return r.PartitionID == t })
		answered := slices.ContainsFunc(was.rows, func(r row) bool { return r.PartitionID == t })
		switch {
		case i < 0 && answered:
			ours = append(ours, row{t, e.ErrorCode, message, ""})
		case i >= 0 && (i >= len(d.Partitions) || modelCode(d.Partitions[i]) == 0):
			ours[i].code, ours[i].message = e.ErrorCode, message
		}
	}

	for _, o := range ours {
		i := slices.IndexFunc(want.rows, func(r row) bool { return r.PartitionID == o.PartitionID })
		switch {
		case o.code == 0:
		case i < 0:
			if !slices.ContainsFunc(want.rows, func(r row) bool { return r.Topic == o.Topic }) {
				want.topics++
			}
			want.rows = append(want.rows, o)
		case want.rows[i].code == 0:
			want.rows[i].code, want.rows[i].message = o.code, o.message
		}
	}

	return want
}

// modelCode returns the error code that the client should get for what was withheld in a partition.
func modelCode(p policy.Decided) int16 {
	codes, forwarded := map[int16]bool{}, false
	for _, piece := range p.Pieces {
		if piece.Withheld {
			codes[piece.ErrorCode] = true
		} else {
			forwarded = true
		}
	}

	switch {
	case len(codes) == 0:
		return 0
	case len(codes) > 1 || forwarded && (codes[3] || codes[6] || codes[56]):
		return 121
	}

	for code := range codes {
		return code
	}
	return 0
}

func sameReply(is, want seenAnswer) error {
	if is.code != want.code || is.message != want.message || is.rest != want.rest || is.topics != want.topics ||
		len(is.rows) != len(want.rows) {
		return fmt.Errorf("answer %+v, want %+v", is, want)
	}

	for _, w := range want.rows {
		i := slices.IndexFunc(is.rows, func(r row) bool { return r.PartitionID == w.PartitionID })
		if i < 0 || is.rows[i].code != w.code || is.rows[i].message != w.message ||
			w.rest != "" && is.rows[i].rest != w.rest {
			return fmt.Errorf("%+v is not among %+v", w, is.rows)
		}
	}
	return nil
}
