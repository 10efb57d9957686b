package frames

import (
	"sync"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// requestScratch is the memory for reading one request that carries acknowledgements. It is pooled. On the stack, it
// would add to the memory of every idle connection.
type requestScratch struct {
	fetch   codec.ShareFetchRequest
	ack     codec.ShareAcknowledgeRequest
	txn     codec.TxnShareAcknowledgeRequest
	noRenew bool // stands in for IsRenewAck, which TxnShareAcknowledge does not have
}

var requestScratchPool = sync.Pool{New: func() any { return new(requestScratch) }}

// messageForCarrier returns the message for a carrier, its topics, and its flag IsRenewAck.
func (s *requestScratch) messageForCarrier(
	carrier policy.Carrier,
) (m message, topics *codec.Array[codec.AckTopic], renew *bool) {
	switch carrier {
	case policy.ShareFetch:
		return &s.fetch, &s.fetch.Topics, &s.fetch.IsRenewAck
	case policy.ShareAcknowledge:
		return &s.ack, &s.ack.Topics, &s.ack.IsRenewAck
	}
	return &s.txn, &s.txn.Topics, &s.noRenew
}

// ReadRequest reads the acknowledgements of a request into req. carrier says which message it is. The slices in req
// point into frame, and so do the partitions that a ShareFetch removes from its share session.
func ReadRequest(
	req *policy.Request,
	carrier policy.Carrier,
	frame []byte,
	bodyOffset int,
	version int16,
) (forgotten codec.Array[codec.ForgottenTopic]) {
	s := requestScratchPool.Get().(*requestScratch)
	defer requestScratchPool.Put(s)

	m, topics, renew := s.messageForCarrier(carrier)
	req.Carrier = carrier
	req.Decode, req.Problem = m.Decode(frame[bodyOffset:], bodyOffset, version)
	req.Topics, req.RenewAck = *topics, *renew

	switch carrier {
	case policy.ShareFetch:
		req.GroupID = s.fetch.GroupID
		req.MemberID = s.fetch.MemberID
		req.SessionEpoch = s.fetch.ShareSessionEpoch
		forgotten = s.fetch.ForgottenTopicsData
	case policy.ShareAcknowledge:
		req.GroupID = s.ack.GroupID
		req.MemberID = s.ack.MemberID
		req.SessionEpoch = s.ack.ShareSessionEpoch
	case policy.TxnShareAcknowledge:
		req.GroupID = s.txn.GroupID
		req.MemberID = s.txn.MemberID
		req.TransactionalID = s.txn.TransactionalID
		req.ProducerID = s.txn.ProducerID
		req.ProducerEpoch = s.txn.ProducerEpoch
	}

	return forgotten
}

// ProduceAcks reads the field acks of a Produce request. prefix is the part of the frame that has arrived. It returns
// false if prefix ends before the field. A request with acks 0 gets no response.
func ProduceAcks(prefix []byte, version int16, frameSize int) (acks int16, ok bool, err error) {
	s := scanner{buf: prefix, pos: 12, unbuffered: frameSize - len(prefix)}
	s.skipBytes(max(0, int(s.readInt16()))) // client id, an old-style nullable string in every version
	switch {
	case version >= 9:
		s.readTaggedFields(nil)
		s.readCompactString() // transactional id
	case version >= 3:
		s.skipBytes(max(0, int(s.readInt16())))
	}

	acks = s.readInt16()
	if s.err == errNeedMoreBytes {
		return 0, false, nil
	}
	return acks, s.err == nil, s.err
}
