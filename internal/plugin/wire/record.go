package wire

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// Limits for the records of one decision.
const (
	ChunkSize      = 1 << 20  // maximum bytes of data in a RecordsChunk
	MaxRecordBytes = 64 << 20 // maximum bytes of data in all chunks
	MaxLookups     = 1 << 17  // maximum number of offsets
)

func acquisitionsToProto(all []policy.Acquisition) []*policyv1.Acquisition {
	if len(all) == 0 {
		return nil
	}

	made := make([]*policyv1.Acquisition, len(all))
	for i, a := range all {
		made[i] = &policyv1.Acquisition{
			First:         a.First,
			Last:          a.Last,
			DeliveryCount: int32(a.DeliveryCount),
			Acquired:      timeToProto(a.Acquired),
			Forwarded:     policyv1.AcknowledgeType(a.Forwarded),
			Dense:         a.Dense,
		}
		if !a.LockUntil.IsZero() {
			made[i].LockLeft = durationpb.New(time.Until(a.LockUntil))
			if !a.Acquired.IsZero() {
				made[i].Lock = durationpb.New(a.LockUntil.Sub(a.Acquired))
			}
		}
	}

	return made
}

// acquisitionsFromProto translates deliveries. The remaining time of a lock counts from now.
func acquisitionsFromProto(all []*policyv1.Acquisition) (made []policy.Acquisition) {
	for _, m := range all {
		a := policy.Acquisition{
			First:         m.GetFirst(),
			Last:          m.GetLast(),
			DeliveryCount: int16(m.GetDeliveryCount()),
			Acquired:      timeFromProto(m.GetAcquired()),
			Forwarded:     int8(m.GetForwarded()),
			Dense:         m.GetDense(),
		}
		if left := m.GetLockLeft(); left != nil {
			a.LockUntil = time.Now().Add(left.AsDuration())
		}
		made = append(made, a)
	}

	return made
}

// pastAcquisitionsFromProto is for observers, whose messages may have waited for a long time.
func pastAcquisitionsFromProto(all []*policyv1.Acquisition) []policy.Acquisition {
	made := acquisitionsFromProto(all)
	for i, m := range all {
		if lock := m.GetLock(); lock != nil {
			made[i].LockUntil = made[i].Acquired.Add(lock.AsDuration())
		}
	}
	return made
}

// RecordToProto translates a record, or the error err if it is not nil.
func RecordToProto(topic codec.UUID, partition int32, offset int64, r *policy.Record, err error) *policyv1.Record {
	m := &policyv1.Record{TopicId: topic[:], Partition: partition, Offset: offset}
	if err != nil {
		m.Error = toValidUTF8(err.Error())
		return m
	}

	m.Timestamp = r.Timestamp
	m.AppendTime = r.AppendTime
	m.Transactional = r.Transactional
	m.Key = r.Key
	m.Value = r.Value

	for _, h := range r.Headers {
		m.Headers = append(m.Headers, &policyv1.RecordHeader{Key: []byte(h.Key), Value: h.Value})
	}
	return m
}

// RecordFromProto is the inverse of RecordToProto.
func RecordFromProto(m *policyv1.Record) policy.Record {
	r := policy.Record{
		Offset:        m.GetOffset(),
		Timestamp:     m.GetTimestamp(),
		AppendTime:    m.GetAppendTime(),
		Transactional: m.GetTransactional(),
		Key:           m.Key,
		Value:         m.Value,
	}

	for _, h := range m.GetHeaders() {
		r.Headers = append(r.Headers, policy.RecordHeader{Key: string(h.GetKey()), Value: h.Value})
	}
	return r
}
