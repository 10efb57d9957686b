package envelope

import (
	"encoding/json"
	"regexp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxRejected limits the list of rejected offsets, because one short range can name any number of them. It is the
// default of max.poll.records.
const maxRejected = 500

// searchFields is the object "ackproxy". A field always has the same type, and is absent if it does not apply.
type searchFields struct {
	Type           string     `json:"type"`
	Group          clientText `json:"group,omitempty"`
	Topic          clientText `json:"topic,omitempty"`
	Partition      *int32     `json:"partition,omitempty"`
	FirstOffset    *int64     `json:"first_offset,omitempty"`
	LastOffset     *int64     `json:"last_offset,omitempty"`
	Rejected       []int64    `json:"rejected_offsets,omitempty"`
	AckTypes       []string   `json:"ack_types,omitempty"`
	ForwardedTypes []string   `json:"forwarded_types,omitempty"`
	Verdict        string     `json:"verdict,omitempty"`
	Principal      clientText `json:"principal,omitempty"`
	ClientID       clientText `json:"client_id,omitempty"`
	Truncated      bool       `json:"truncated,omitempty"`
}

// clientText is a text that a client can choose.
type clientText string

var dateForm = regexp.MustCompile(`^[+-]?\d{4,}(T.*|([-/]\d\d?){1,2}([T ].*)?)$`)

// MarshalText puts a space before a name that looks like a date. An index takes the type of a field from its first
// value, so it would refuse all events with other names afterwards.
func (t clientText) MarshalText() ([]byte, error) {
	if dateForm.MatchString(string(t)) {
		return []byte(" " + t), nil
	}
	return []byte(t), nil
}

func extractSearchFields(line []byte) *searchFields {
	e := new(event.Event)
	if !auditline.DecodeUsual(line, e) {
		*e = event.Event{}
		_ = json.Unmarshal(line, e) // the fields that could be read are still of use, and the message has all
	}

	f := &searchFields{
		Type:      e.Type,
		Group:     clientText(groupNameInEvent(e)),
		Topic:     clientText(e.Target.Topic),
		Verdict:   e.Verdict.State,
		Principal: clientText(e.Actor.Principal),
	}

	if id := e.Actor.Claimed.ClientID; id != nil {
		f.ClientID = clientText(*id)
	}
	if e.Target.TopicID != "" {
		f.Partition = &e.Target.Partition
	}

	f.addOffsets(e)
	return f
}

func groupNameInEvent(e *event.Event) string {
	switch c := e.Control; {
	case c != nil && c.Limit != nil:
		return c.Limit.Group
	case c != nil && c.Fetches != nil:
		return c.Fetches.Group
	}
	return e.Target.Group
}

func (f *searchFields) addOffsets(e *event.Event) {
	f.AckTypes = f.addAcknowledgements(e.Ack.Asked)
	f.ForwardedTypes = f.addAcknowledgements(e.Ack.Forwarded.Ranges)
	for _, delivery := range e.Lease.Ranges {
		f.extendOffsetBounds(delivery.First, delivery.Last)
	}

	switch e.Type {
	case event.TypeDeadLetter:
		for _, deadLetters := range e.DeadLetters {
			for _, span := range deadLetters.Ranges {
				f.extendOffsetBounds(span.First, span.Last)
			}
		}
	case event.TypeSummary:
		f.extendOffsetBounds(e.Ack.First, e.Ack.Last)
		for ackType := range e.Ack.ByType {
			f.AckTypes = append(f.AckTypes, ackType)
		}
		slices.Sort(f.AckTypes)
		f.Truncated = true // a summary has no single offsets
	}
}

// addAcknowledgements adds the offsets of some ranges, and returns their types. Brokers ignore a superseded range.
func (f *searchFields) addAcknowledgements(ranges []event.Range) (types []string) {
	for _, r := range ranges {
		f.extendOffsetBounds(r.First, r.Last)
		if r.Superseded || r.Type == "" {
			continue
		}
		if !slices.Contains(types, r.Type) {
			types = append(types, r.Type)
		}
		if r.Type == event.AckReject {
			f.addRejectedOffsets(int64(r.First), int64(r.Last))
		}
	}

	return types
}

// maxOffset is the largest integer that survives a shipper that reads numbers as floats. Such a shipper may round a
// larger one to a value that the index refuses. Only a client's claim can be that large.
const maxOffset = 1 << 53

func isSearchableRange(first, last int64) bool {
	return 0 <= first && first <= last && last <= maxOffset
}

func (f *searchFields) extendOffsetBounds(first, last event.Offset) {
	if !isSearchableRange(int64(first), int64(last)) {
		f.Truncated = true
	}
	lowest := min(max(int64(first), 0), maxOffset)
	highest := min(max(int64(last), 0), maxOffset)
	if f.FirstOffset == nil || lowest < *f.FirstOffset {
		f.FirstOffset = &lowest
	}
	if f.LastOffset == nil || highest > *f.LastOffset {
		f.LastOffset = &highest
	}
}

func (f *searchFields) addRejectedOffsets(first, last int64) {
	if !isSearchableRange(first, last) {
		return
	}

	for offset := first; offset <= last; offset++ {
		at, found := slices.BinarySearch(f.Rejected, offset)
		if found {
			continue
		}
		if len(f.Rejected) == maxRejected {
			f.Truncated = true
			return
		}
		f.Rejected = slices.Insert(f.Rejected, at, offset)
	}
}

// encodeWithinSize returns the fields as JSON. To fit in maxBytes, it leaves out rejected offsets, then the names that
// may be long, and at last all but the type.
func (f *searchFields) encodeWithinSize(maxBytes int) []byte {
	for {
		encoded, _ := json.Marshal(f) // cannot fail
		switch {
		case len(encoded) <= maxBytes:
			return encoded
		case len(f.Rejected) > 0:
			f.Rejected = f.Rejected[:len(f.Rejected)/2]
		case f.ClientID != "":
			f.ClientID = ""
		case f.Group != "":
			f.Group = ""
		default:
			encoded, _ = json.Marshal(searchFields{Type: f.Type, Truncated: true})
			return encoded
		}

		f.Truncated = true
	}
}
