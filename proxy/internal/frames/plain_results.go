package frames

import (
	"encoding/binary"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// plainResults reads the usual answer to a ShareAcknowledge, which passes unchanged: it has one topic, no error of its own,
// no endpoints, no tags, and only lengths of one byte. For any other answer, it returns false and changes nothing.
func (a *Answer) plainResults(body []byte) bool {
	const (
		start = "\x00\x00"     // no error
		end   = "\x00\x01\x00" // no tags of the topic, no endpoints, and no tags
	)
	at := 4 + len(start) + 1 // after the message
	if a.Version == 2 {
		at += 4
	}
	rowsAt := at + 1 + len(codec.UUID{}) + 1
	rowsEnd := len(body) - len(end)
	if a.Key != codec.KeyShareAcknowledge || a.Version < 0 || a.Version > 2 || rowsEnd < rowsAt {
		return false
	}
	rows := int(body[rowsAt-1]) - 1
	if string(body[4:6]) != start || body[6] > 1 || body[at] != 2 || rows < 0 || rows >= 0x7f || string(body[rowsEnd:]) != end {
		return false
	}

	topic := codec.UUID(body[at+1:])
	results := a.Reply.Partitions
	confirmed := false
	rest := body[rowsAt:rowsEnd]
	for range rows {
		const messageAt, leaderAndTags = 4 + 2 + 1, 4 + 4 + 1 + 1
		if len(rest) < messageAt || rest[messageAt-1] >= 0x80 {
			return false
		}
		messageEnd := messageAt + max(0, int(rest[messageAt-1])-1)
		size := messageEnd + leaderAndTags
		if len(rest) < size || rest[size-2] != 0 || rest[size-1] != 0 {
			return false
		}
		code := int16(binary.BigEndian.Uint16(rest[4:]))
		confirmed = confirmed || confirms(code)
		if a.Collect {
			results = append(results, policy.PartitionResult{
				TopicID: topic, Partition: int32(binary.BigEndian.Uint32(rest)), ErrorCode: code, ErrorMessage: string(rest[messageAt:messageEnd]),
			})
		}
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return false
	}

	a.Reply.Partitions = results
	a.ThrottleMs = int32(binary.BigEndian.Uint32(body))
	if a.Version == 2 {
		a.Reply.LockTimeoutMs = int32(binary.BigEndian.Uint32(body[at-4:]))
	}
	if confirmed {
		a.confirm(topic)
	}
	return true
}
