package frames

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// Cluster learns about the cluster from responses, and decides which addresses are advertised to clients.
type Cluster interface {
	// LearnBroker learns a broker's address. It is called for all brokers of a response before the first call of
	// AdvertisedAddress.
	LearnBroker(id int32, host string, port int32)
	// AdvertisedAddress returns the address to advertise for a broker, or false if clients cannot reach it.
	AdvertisedAddress(id int32, host string, port int32) (string, int32, bool)
	// LearnTopicName learns the name of a topic.
	LearnTopicName(id codec.UUID, topic string)
	// VerifyCluster learns the id of the cluster and its brokers as host:port, before LearnBroker. An error refuses the
	// response.
	VerifyCluster(cluster string, brokers map[int32]string) error
}

// Response is one response from a broker: what to do with it, and what was read from it.
type Response struct {
	Key, Version   int16
	Cluster        Cluster
	Topics         Topics              // nil: not needed
	CollectResults bool                // collect the results for each partition in Reply
	Delivered      *leases.FetchResult // filled in from a ShareFetch; nil: not needed

	Reply  policy.Reply // the results of acknowledgements
	Errors []PartError  // as the broker gave them
	// how long the broker will not read from the connection; only from share requests and Produce
	ThrottleMs     int32
	ListedBrokers  int              // how many brokers a Metadata response has named
	RemovedBrokers []int32          // brokers that clients cannot reach
	leaders        []leaderPosition // where current leaders are written; collected only if it is not nil
}

// HasBrokerAddresses reports whether responses with this key and version may contain a broker's address.
func HasBrokerAddresses(key, version int16) bool {
	switch key {
	case codec.KeyMetadata, codec.KeyFindCoordinator, codec.KeyDescribeCluster, codec.KeyShareFetch,
		codec.KeyShareAcknowledge:
		return true
	case codec.KeyProduce:
		return version >= 10
	case codec.KeyFetch:
		return version >= 16
	}
	return false
}

// MayStream reports whether responses with this key may be too large to buffer. In these responses, the addresses come
// last.
func MayStream(key int16) bool {
	return key == codec.KeyProduce || key == codec.KeyFetch || key == codec.KeyShareFetch
}

// ResponseBodyOffset returns the offset at which the body of a response begins.
func ResponseBodyOffset(frame []byte, key, version int16) (int, error) {
	s := &scanner{buf: frame}
	err := s.skipResponseHeader(key, version)
	return s.pos, err
}

// skipResponseHeader moves from the start of a response to the start of its body.
func (s *scanner) skipResponseHeader(key, version int16) error {
	s.skipBytes(8) // size and correlation id
	if v, ok := codec.ResponseHeaderVersion(key, version); !ok || v > 0 {
		s.readTaggedFields(nil) // a key without a known header version is TxnShareAcknowledge, which has tags
	}
	return s.err
}

// Edit reads a response that may name brokers or that concerns acknowledgements. It returns the frame to send instead,
// or nil to send the original. Edit does not change frame. A response that cannot be read is an error, because it might
// contain a broker's address.
func (response *Response) Edit(frame []byte, bodyOffset int) ([]byte, error) {
	switch response.Key {
	case codec.KeyProduce, codec.KeyFetch, codec.KeyShareFetch:
		return response.editTrailingEndpoints(frame, bodyOffset)
	case codec.KeyMetadata:
		return response.editMetadata(frame, bodyOffset)
	case codec.KeyFindCoordinator, codec.KeyDescribeCluster:
		return response.editAddressResponse(frame, bodyOffset)
	}
	return response.editAckResponse(frame, bodyOffset)
}

// editTrailingEndpoints edits a Produce, Fetch or ShareFetch response. These have the brokers' addresses at the end.
func (response *Response) editTrailingEndpoints(frame []byte, bodyOffset int) ([]byte, error) {
	s := &scanner{buf: frame, pos: bodyOffset}
	if err := response.scanUpToEndpoints(s); err != nil {
		return nil, err
	}

	t, err := readTail(response.Key, frame[s.pos:])
	if err != nil || len(t.endpoints) == 0 {
		return nil, err
	}

	t.endpoints = rewriteBrokerAddresses(response, t.endpoints, (*endpoint).addressFields)
	out := t.appendTo(slices.Clone(frame[:s.pos]), 0)
	for _, l := range response.findLeaders(frame, bodyOffset) {
		if slices.Contains(response.RemovedBrokers, l.id) {
			copy(out[l.offset:], "\xff\xff\xff\xff\xff\xff\xff\xff") // no leader, no epoch
		}
	}
	return setSizePrefix(out), nil
}

// findLeaders returns the current leaders in a frame that was read without an error, if a broker was removed. That is
// rare, so a second walk costs less than collecting them from every response.
func (response *Response) findLeaders(frame []byte, bodyOffset int) []leaderPosition {
	if len(response.RemovedBrokers) == 0 {
		return nil
	}
	again := Response{Key: response.Key, Version: response.Version, leaders: []leaderPosition{}}
	_ = again.scanUpToEndpoints(&scanner{buf: frame, pos: bodyOffset})
	return again.leaders
}

// Stream does the same as Edit for a frame of size bytes that is too large for memory. Its records pass unchanged. The
// frame must keep its length, because the size prefix has already been sent.
func (response *Response) Stream(size int, w Window) error {
	s := &scanner{unbuffered: size, window: w}
	if err := s.skipResponseHeader(response.Key, response.Version); err != nil {
		return err
	}
	if err := response.scanUpToEndpoints(s); err != nil {
		return err
	}

	end := s.readBytes(s.remainingBytes())
	if s.err != nil {
		return s.err
	}

	t, err := readTail(response.Key, end)
	if err != nil {
		return err
	}

	if len(t.endpoints) > 0 {
		t.endpoints = rewriteBrokerAddresses(response, t.endpoints, (*endpoint).addressFields)
		fitted, ok := t.encodeToExactSize(len(end))
		if !ok {
			return fmt.Errorf("%w: no room for the last %d bytes of a response", ErrBadFrame, len(end))
		}
		copy(end, fitted)
	}

	s.advanceWindow(0, 0)
	return s.err
}

func (response *Response) advertiseOrMarkRemoved(
	id int32,
	host string,
	port int32,
) (advertisedHost string, advertisedPort int32, hasRoute bool) {
	host, port, ok := response.Cluster.AdvertisedAddress(id, host, port)
	if !ok {
		response.RemovedBrokers = append(response.RemovedBrokers, id)
	}
	return host, port, ok
}
