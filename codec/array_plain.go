package codec

import "encoding/binary"

// readPlain reads the first of n elements from the bytes of a plain array, and returns the bytes after it. It returns false
// for types that only a walker reads.
//
// Leases, metrics and the audit each iterate over the acknowledgements of a request. Those were checked when the
// request was decoded, so they need not be walked again.
func readPlain(element any, b []byte, n int32, l layout) (rest []byte, ok bool) {
	switch e := element.(type) {
	case *AckTopic:
		e.TopicID = UUID(b)
		e.Partitions, rest = nested[AckPartition](b[len(e.TopicID):], n == 1, &ackPartitionShape, l)
	case *AckPartition:
		e.PartitionIndex, b = int32(binary.BigEndian.Uint32(b)), b[4:]
		if l&hasMaxBytes != 0 {
			e.PartitionMaxBytes, b = int32(binary.BigEndian.Uint32(b)), b[4:]
		}
		e.Batches, rest = nested[AckBatch](b, n == 1, &ackBatchShape, l)
	case *AckBatch:
		e.FirstOffset, e.LastOffset = int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:]))
		length, start, _ := plainLength(b, 16)
		end := start + length - 1
		e.Types, rest = b[start:end:end], b[end:]
	default:
		return nil, false
	}
	return rest[1:], true // after the empty tags
}

// nested reads an array that is the last field of its element. In the last element, only the empty tags follow it.
func nested[T element](b []byte, last bool, s *shape, l layout) (a Array[T], rest []byte) {
	length, start, _ := plainLength(b, 0)
	end := len(b) - 1
	if !last {
		end, _ = s.skim(b, start, length-1, l)
	}
	return Array[T]{raw: b[start:end:end], n: int32(length - 1), layout: l, plain: true}, b[end:]
}
