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

// editMetadata edits a Metadata response. Only the brokers are encoded again: decoded, the topics of a large cluster
// would take many times the size of the frame. Nothing is learned from a malformed response.
func (response *Response) editMetadata(frame []byte, bodyOffset int) ([]byte, error) {
	s := &metadataScanner{scanner: scanner{buf: frame, pos: bodyOffset}, version: response.Version}
	s.skipBytesIfVersionAtLeast(3, 4) // throttle time
	brokersStart := s.pos
	brokers := s.readBrokers()
	brokersEnd := s.pos

	var clusterID []byte
	if response.Version >= 2 {
		clusterID = s.readNullableString()
	}

	s.skipBytesIfVersionAtLeast(1, 4) // controller id
	atTopics := *s
	s.readTopics(func(codec.UUID, []byte) {})

	if err := s.readToEnd(); err != nil {
		return nil, err
	}

	if err := response.verifyCluster(string(clusterID), brokers); err != nil {
		return nil, err
	}

	response.ListedBrokers = len(brokers)
	atTopics.readTopics(func(id codec.UUID, name []byte) { response.Cluster.LearnTopicName(id, string(name)) })
	brokers = rewriteBrokerAddresses(response, brokers, func(b *metadataBroker) (int32, *string, *int32) {
		return b.id, &b.host, &b.port
	})

	encoded, err := encodeBrokers(brokers, s.isFlexible())
	if err != nil {
		return nil, err
	}

	// slices.Concat would allocate the frame twice in a build with the race detector.
	parts := [][]byte{frame[:brokersStart], encoded, frame[brokersEnd:]}
	return setSizePrefix(bytes.Join(parts, nil)), nil
}

func (response *Response) verifyCluster(clusterID string, brokers []metadataBroker) error {
	if clusterID == "" || len(brokers) == 0 {
		return nil
	}
	addresses := make(map[int32]string, len(brokers))
	for _, b := range brokers {
		addresses[b.id] = net.JoinHostPort(b.host, strconv.Itoa(int(b.port)))
	}
	return response.Cluster.VerifyCluster(clusterID, addresses)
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
			return nil, fmt.Errorf("%w: the host of broker %d is too long", ErrBadFrame, b.id)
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

func (s *metadataScanner) isFlexible() bool { return s.version >= 9 }

func (s *metadataScanner) readBrokers() (all []metadataBroker) {
	for n := s.readArrayLength(); n > 0 && s.err == nil; n-- {
		b := metadataBroker{id: s.readInt32()}
		b.host = string(s.readRequiredString())
		b.port = s.readInt32()
		restStart := s.pos
		if s.version >= 1 {
			s.readNullableString() // rack
		}
		s.skipTaggedFields()
		b.rest = s.buf[restStart:s.pos]
		all = append(all, b)
	}

	return all
}

// readTopics calls named for each topic that has both an id and a name.
func (s *metadataScanner) readTopics(onNamedTopic func(id codec.UUID, name []byte)) {
	for n := s.readArrayLength(); n > 0 && s.err == nil; n-- {
		s.skipBytes(2) // error code
		name := s.readNullableString()
		s.failUnless(name != nil || s.version >= 12, "a topic has no name")

		var id codec.UUID
		if s.version >= 10 {
			id = s.readUUID()
		}

		s.skipBytesIfVersionAtLeast(1, 1) // is internal
		s.skipPartitions()
		s.skipBytesIfVersionAtLeast(8, 4) // authorized operations
		s.skipTaggedFields()

		if name != nil && id != (codec.UUID{}) {
			onNamedTopic(id, name)
		}
	}
}

func (s *metadataScanner) skipPartitions() {
	for n := s.readArrayLength(); n > 0 && s.err == nil; n-- {
		s.skipBytes(2 + 4 + 4)               // error code, index, leader
		s.skipBytesIfVersionAtLeast(7, 4)    // leader epoch
		s.skipBytes(4 * s.readArrayLength()) // replicas
		s.skipBytes(4 * s.readArrayLength()) // in-sync replicas
		if s.version >= 5 {
			s.skipBytes(4 * s.readArrayLength()) // offline replicas
		}
		s.skipTaggedFields()
	}
}

// readToEnd reads what follows the topics. Further bytes are an error, because they might contain a broker's address.
func (s *metadataScanner) readToEnd() error {
	if s.version <= 10 {
		s.skipBytesIfVersionAtLeast(8, 4) // authorized operations
	}
	s.skipBytesIfVersionAtLeast(13, 2) // error code
	s.skipTaggedFields()
	s.failUnless(s.remainingBytes() == 0, "bytes follow the last field")
	return s.err
}

// skipBytesIfVersionAtLeast skips a field of a fixed size that a version has added.
func (s *metadataScanner) skipBytesIfVersionAtLeast(version int16, size int) {
	if s.version >= version {
		s.skipBytes(size)
	}
}

func (s *metadataScanner) readArrayLength() (n int) {
	if s.isFlexible() {
		n = s.readUvarint() - 1
	} else {
		n = int(s.readInt32())
	}
	s.failUnless(0 <= n && n <= s.remainingBytes(), "an array has an impossible length")
	if s.err != nil {
		return 0
	}
	return n
}

func (s *metadataScanner) readNullableString() []byte {
	if s.isFlexible() {
		return s.readCompactString()
	}
	n := int(s.readInt16())
	s.failUnless(n >= -1, "a string has a negative length")
	if n < 0 {
		return nil
	}
	return s.readBytes(n)
}

func (s *metadataScanner) readRequiredString() []byte {
	text := s.readNullableString()
	s.failUnless(text != nil, "a string is null")
	return text
}

func (s *metadataScanner) skipTaggedFields() {
	if s.isFlexible() {
		s.readTaggedFields(nil)
	}
}

func (s *metadataScanner) failUnless(ok bool, problem string) {
	if !ok && s.err == nil {
		s.err = fmt.Errorf("%w: %s", ErrBadFrame, problem)
	}
}
