package frames

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/ackproxy/ackproxy/codec"
)

// metadata edits a Metadata response. Only the brokers are encoded again: decoded, the topics of a large cluster would take many times
// the size of the frame. Nothing is learned from a malformed response.
func (a *Response) metadata(frame []byte, body int) ([]byte, error) {
	s := &metadataScanner{scanner: scanner{p: frame, at: body}, version: a.Version}
	s.skipFrom(3, 4) // throttle time
	brokersStart := s.at
	brokers := s.brokers()
	brokersEnd := s.at
	var clusterID []byte
	if a.Version >= 2 {
		clusterID = s.nullableString()
	}
	s.skipFrom(1, 4) // controller id
	atTopics := *s
	s.topics(func(codec.UUID, []byte) {})
	if err := s.end(); err != nil {
		return nil, err
	}

	if err := a.identify(string(clusterID), brokers); err != nil {
		return nil, err
	}
	a.Listed = len(brokers)
	atTopics.topics(func(id codec.UUID, name []byte) { a.Cluster.Name(id, string(name)) })
	brokers = relocate(a, brokers, func(b *metadataBroker) (int32, *string, *int32) { return b.id, &b.host, &b.port })
	encoded, err := encodeBrokers(brokers, s.flexible())
	if err != nil {
		return nil, err
	}
	// slices.Concat would allocate the frame twice in a build with the race detector.
	parts := [][]byte{frame[:brokersStart], encoded, frame[brokersEnd:]}
	return sized(bytes.Join(parts, nil)), nil
}

func (a *Response) identify(clusterID string, brokers []metadataBroker) error {
	if clusterID == "" || len(brokers) == 0 {
		return nil
	}
	addresses := make(map[int32]string, len(brokers))
	for _, b := range brokers {
		addresses[b.id] = net.JoinHostPort(b.host, strconv.Itoa(int(b.port)))
	}
	return a.Cluster.Identify(clusterID, addresses)
}

type metadataBroker struct {
	id, port int32
	host     string
	rest     []byte // the rack and the tagged fields, as they came
}

func encodeBrokers(brokers []metadataBroker, flexible bool) ([]byte, error) {
	appendLength := kbin.AppendArrayLen
	appendString := kbin.AppendString
	if flexible {
		appendLength = kbin.AppendCompactArrayLen
		appendString = kbin.AppendCompactString
	}
	out := appendLength(nil, len(brokers))
	for _, b := range brokers {
		if len(b.host) > math.MaxInt16 {
			return nil, fmt.Errorf("%w: the host of broker %d is too long", ErrBad, b.id)
		}
		out = binary.BigEndian.AppendUint32(out, uint32(b.id))
		out = appendString(out, b.host)
		out = binary.BigEndian.AppendUint32(out, uint32(b.port))
		out = append(out, b.rest...)
	}
	return out, nil
}

// metadataScanner reads MetadataResponse v0 to v13.
type metadataScanner struct {
	scanner
	version int16
}

func (s *metadataScanner) flexible() bool { return s.version >= 9 }

func (s *metadataScanner) brokers() (all []metadataBroker) {
	for n := s.arrayLength(); n > 0 && s.err == nil; n-- {
		b := metadataBroker{id: s.int32()}
		b.host = string(s.requiredString())
		b.port = s.int32()
		restStart := s.at
		if s.version >= 1 {
			s.nullableString() // rack
		}
		s.taggedFields()
		b.rest = s.p[restStart:s.at]
		all = append(all, b)
	}
	return all
}

// topics calls named for each topic that has both an id and a name.
func (s *metadataScanner) topics(named func(id codec.UUID, name []byte)) {
	for n := s.arrayLength(); n > 0 && s.err == nil; n-- {
		s.skip(2) // error code
		name := s.nullableString()
		s.require(name != nil || s.version >= 12, "a topic has no name")
		var id codec.UUID
		if s.version >= 10 {
			id = s.uuid()
		}
		s.skipFrom(1, 1) // is internal
		s.partitions()
		s.skipFrom(8, 4) // authorized operations
		s.taggedFields()
		if name != nil && id != (codec.UUID{}) {
			named(id, name)
		}
	}
}

func (s *metadataScanner) partitions() {
	for n := s.arrayLength(); n > 0 && s.err == nil; n-- {
		s.skip(2 + 4 + 4)           // error code, index, leader
		s.skipFrom(7, 4)            // leader epoch
		s.skip(4 * s.arrayLength()) // replicas
		s.skip(4 * s.arrayLength()) // in-sync replicas
		if s.version >= 5 {
			s.skip(4 * s.arrayLength()) // offline replicas
		}
		s.taggedFields()
	}
}

// end reads what follows the topics. Further bytes are an error, because they might contain a broker's address.
func (s *metadataScanner) end() error {
	if s.version <= 10 {
		s.skipFrom(8, 4) // authorized operations
	}
	s.skipFrom(13, 2) // error code
	s.taggedFields()
	s.require(s.ahead() == 0, "bytes follow the last field")
	return s.err
}

// skipFrom skips a field of a fixed size that a version has added.
func (s *metadataScanner) skipFrom(version int16, size int) {
	if s.version >= version {
		s.skip(size)
	}
}

func (s *metadataScanner) arrayLength() (n int) {
	if s.flexible() {
		n = s.uvarint() - 1
	} else {
		n = int(s.int32())
	}
	s.require(0 <= n && n <= s.ahead(), "an array has an impossible length")
	if s.err != nil {
		return 0
	}
	return n
}

func (s *metadataScanner) nullableString() []byte {
	if s.flexible() {
		return s.text()
	}
	n := int(s.int16())
	s.require(n >= -1, "a string has a negative length")
	if n < 0 {
		return nil
	}
	return s.take(n)
}

func (s *metadataScanner) requiredString() []byte {
	text := s.nullableString()
	s.require(text != nil, "a string is null")
	return text
}

func (s *metadataScanner) taggedFields() {
	if s.flexible() {
		s.tags(nil)
	}
}

func (s *metadataScanner) require(holds bool, problem string) {
	if !holds && s.err == nil {
		s.err = fmt.Errorf("%w: %s", ErrBad, problem)
	}
}
