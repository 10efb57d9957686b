// Package frames creates the requests and answers of the benchmark. They are valid frames of real APIs with a fixed
// size. Member, partition and offsets follow from the correlation id, so neither side needs any other state.
package frames

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/codec"
)

// Kind is a kind of exchange.
type Kind string

// The kinds.
const (
	Ack        Kind = "ack"        // ShareAcknowledge with five ranges
	Member1    Kind = "member1"    // ShareFetch that accepts the record of the previous answer, and gets one of 100 bytes
	Member100  Kind = "member100"  // the same with 100 records, of which it rejects one
	Member100K Kind = "member100k" // the same with records of 1 KiB
	Accept100  Kind = "accept100"  // like Member100, but it accepts all records
	Java       Kind = "java"       // ShareFetch of a Java member on 24 partitions, with transaction markers and two Rejects
	Fetch      Kind = "fetch"      // Fetch v17; the answer has 1 MiB of records
	Produce    Kind = "produce"    // Produce v11 with one batch of 16 KiB, which is the Java producer's batch.size
)

// Kinds has all kinds.
var Kinds = []Kind{Ack, Member1, Member100, Member100K, Accept100, Java, Fetch, Produce}

// The versions of the share APIs in the benchmark. 2 is that of Kafka 4.4. 0 is for proxies that support nothing newer.
const (
	ShareVersion = 2
	ShareOldest  = 0
)

// Pair is a request with its answer.
type Pair struct {
	Key, Version      int16
	Request, Response Frame
	Opening           Frame // the first request of a connection, which gets the same answer
}

// Build returns the pair of a kind. shareVersion applies only to the share APIs.
func Build(k Kind, shareVersion int16) (Pair, error) {
	// The broker stand-in tells kinds apart by the length of their client id.
	client := "consumer-orders-1" + strings.Repeat("0", max(0, slices.Index(Kinds, k)))
	switch k {
	case Ack:
		return ack(shareVersion, client), nil
	case Member1:
		return holding(shareVersion, client, onePartition(acceptAll(1), 100)), nil
	case Member100:
		return holding(shareVersion, client, onePartition(rejectOne(100), 100)), nil
	case Member100K:
		return holding(shareVersion, client, onePartition(rejectOne(100), 1<<10)), nil
	case Accept100:
		return holding(shareVersion, client, onePartition(acceptAll(100), 100)), nil
	case Java:
		return holding(shareVersion, client, javaPartitions()), nil
	case Fetch:
		return fetch(client), nil
	case Produce:
		return produce(client), nil
	}
	return Pair{}, fmt.Errorf("no such kind of exchange: %q", k)
}

// All returns the pairs that the broker stand-in can answer. Requests with different answers differ in key, version,
// or the length of the client id.
func All() (all []Pair) {
	for _, k := range Kinds {
		for _, version := range []int16{ShareOldest, ShareVersion} {
			p, _ := Build(k, version) // it fails only for other kinds
			all = append(all, p)
		}
	}
	return all
}

// newRequest starts a frame with header version 2.
func newRequest(key, version int16, client string) []byte {
	b := make([]byte, 4, 512)
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = append(b, 0, 0, 0, 0, 0, byte(len(client)))
	b = append(b, client...)
	return append(b, 0)
}

// newResponse starts a frame with header version 1.
func newResponse() []byte { return make([]byte, 9, 512) }

// sized fills in the size prefix.
func sized(b []byte) []byte {
	codec.SetSize(b)
	return b
}
