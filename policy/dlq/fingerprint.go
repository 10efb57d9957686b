package dlq

import (
	"hash/maphash"

	"github.com/ackproxy/ackproxy/policy"
)

// fingerprint tells records apart that have had the same offset.
type fingerprint uint64

const (
	unknownRecord fingerprint = iota
	// severalRecords is for an offset whose dead letters have different records. A cancellation would cover them all.
	severalRecords
)

var fingerprintSeed = maphash.MakeSeed()

// fingerprintOf returns unknownRecord for nil.
func fingerprintOf(record *policy.Record) fingerprint {
	if record == nil {
		return unknownRecord
	}

	parts := [...]uint64{
		uint64(record.Timestamp),
		maphash.Bytes(fingerprintSeed, record.Key),
		maphash.Bytes(fingerprintSeed, record.Value),
	}
	return max(fingerprint(maphash.Comparable(fingerprintSeed, parts)), severalRecords+1)
}

// join returns the fingerprint of an offset that has two dead letters.
func (f fingerprint) join(other fingerprint) fingerprint {
	if f != unknownRecord && other != unknownRecord && f != other {
		return severalRecords
	}
	return max(f, other)
}
