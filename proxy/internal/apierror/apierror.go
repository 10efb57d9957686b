// Package apierror makes requests outside share groups fail, as a whole or in parts. Start with [Request.Fail], which
// returns the [Edit] for the response. apis.go has what differs by API.
package apierror

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// maxTargets limits the work that one request causes.
const maxTargets = 4096

// Request is a decoded request. It refers to the memory of its frame.
type Request struct {
	Targets []policy.Target // as the request names them: a topic has its name or its id

	message kmsg.Request // nil if errors are not possible for the API
	header  []byte
}

// Read decodes a request whose body begins at the given offset. It returns false if it cannot.
func Read(key, version int16, frame []byte, bodyOffset int) (Request, bool) {
	api, known := apis[key]
	if !known {
		return Request{Targets: wholeRequestTarget(nil)}, true
	}

	m := kmsg.RequestForKey(key)
	m.SetVersion(version)
	if version < 0 || version > m.MaxVersion() || m.ReadFrom(frame[bodyOffset:]) != nil {
		return Request{}, false
	}
	if m.AppendTo([]byte{}) == nil { // a string is too long for Kafka, so neither request nor response could be edited
		return Request{}, false
	}

	targets := api.targets(m)
	return Request{Targets: targets, message: m, header: frame[:bodyOffset]}, len(targets) <= maxTargets
}

// Edit is the change to one response. A nil Edit is for a response that is not read.
type Edit struct {
	key, version    int16
	errors          map[policy.Target]policy.TargetError
	soleTargetError policy.TargetError // for every result, if the request has one target; the response need not name it
	withheld        []policy.Target
	refused         bool
	size            int
}

// Fail makes targets fail. It returns the edit for the response, and the frame to forward instead, or nil to forward
// the original.
func (r Request) Fail(errors map[int]policy.TargetError) (*Edit, []byte) {
	if r.message == nil {
		return nil, nil
	}

	e := &Edit{key: r.message.Key(), version: r.message.GetVersion(), errors: map[policy.Target]policy.TargetError{}}
	api := apis[e.key]
	for i, t := range r.Targets {
		if err := errors[i]; err.Code != 0 && e.errors[t].Code == 0 { // a request may name a target twice
			err.Message = err.Message[:min(len(err.Message), math.MaxInt16)]
			const entrySize = 192
			e.errors[t], e.size = err, e.size+entrySize+len(t.Topic)+len(t.Group)+len(err.Message)
			if err.Withhold && api.writes {
				e.withheld = append(e.withheld, t)
			}
		}
	}

	if len(r.Targets) == 1 {
		e.soleTargetError = e.errors[r.Targets[0]]
	}
	if len(e.withheld) == 0 {
		return e, nil
	}

	keep := func(t policy.Target) bool { return !e.errors[t].Withhold }
	e.refused = !slices.ContainsFunc(r.Targets, keep)
	if e.refused {
		return e, newPlaceholderRequest(r.header)
	}

	api.filter(r.message, keep)
	return e, encodeFrame(r.header, r.message)
}

// newPlaceholderRequest returns a Metadata request for no topics, with the correlation id and client id of header. It
// replaces a refused request, so that the broker still sets the order of the responses, and still demands
// authentication.
func newPlaceholderRequest(header []byte) []byte {
	const version, clientID = 4, 14
	header = slices.Clone(header[:clientID+max(0, int(int16(binary.BigEndian.Uint16(header[clientID-2:]))))])
	binary.BigEndian.PutUint16(header[4:], uint16(codec.KeyMetadata))
	binary.BigEndian.PutUint16(header[6:], version)
	return encodeFrame(header, &kmsg.MetadataRequest{Version: version, Topics: []kmsg.MetadataRequestTopic{}})
}

// encodeFrame returns nil if a field is too long.
func encodeFrame(header []byte, m interface{ AppendTo([]byte) []byte }) []byte {
	frame := m.AppendTo(slices.Clone(header))
	if frame != nil {
		codec.SetSize(frame)
	}
	return frame
}

// Refused reports whether the broker gets nothing of the request. The client then gets Refusal.
func (e *Edit) Refused() bool { return e != nil && e.refused }

// Size returns roughly how many bytes e occupies.
func (e *Edit) Size() int {
	if e == nil {
		return 0
	}
	return e.size
}

// Refusal returns the response to a refused request.
func (e *Edit) Refusal(correlationID int32) []byte {
	m := e.newEmptyResponse()
	header := binary.BigEndian.AppendUint32(make([]byte, 4), uint32(correlationID))
	if m.IsFlexible() {
		header = append(header, 0)
	}
	return encodeFrame(header, e.injectErrors(m))
}

// Reply returns the broker's own result: the first error in its response.
func (e *Edit) Reply(body []byte) (r policy.Reply) {
	if e == nil {
		return policy.Reply{State: policy.Unreadable}
	}
	m := e.newEmptyResponse()
	if m.ReadFrom(body) != nil {
		return policy.Reply{State: policy.Unreadable}
	}
	apis[e.key].results(m, func(_ policy.Target, code *int16, _ func(*string)) {
		r.ErrorCode = cmp.Or(r.ErrorCode, *code)
	})
	return r
}

// Apply returns the broker's response with the errors in it. It does not change frame.
func (e *Edit) Apply(frame []byte, bodyOffset int) ([]byte, error) {
	if e == nil || len(e.errors) == 0 {
		return frame, nil
	}

	m := e.newEmptyResponse()
	if err := m.ReadFrom(frame[bodyOffset:]); err != nil {
		return nil, err
	}

	edited := encodeFrame(frame[:bodyOffset], e.injectErrors(m))
	if edited == nil {
		return nil, errors.New("a field of the response is too long")
	}
	return edited, nil
}

func (e *Edit) newEmptyResponse() kmsg.Response {
	m := kmsg.ResponseForKey(e.key)
	m.SetVersion(e.version)
	return m
}

func (e *Edit) injectErrors(m kmsg.Response) kmsg.Response {
	api := apis[e.key]
	if api.add != nil {
		api.add(m, e.withheld)
	}
	api.results(m, func(t policy.Target, code *int16, reset func(*string)) {
		if err := cmp.Or(e.soleTargetError, e.errors[t]); err.Code != 0 && *code == 0 {
			*code = err.Code
			reset(&err.Message)
		}
	})
	return m
}
