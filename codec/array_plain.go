package codec

import "encoding/binary"

// tryReadUntaggedElement reads an element of an acknowledgement that has no tags and only short lengths, and returns
// its size. It returns 0 for everything else, which a walker must read.
//
// Leases, metrics and the audit each iterate over the acknowledgements of a request, and a walker is slow for that.
func tryReadUntaggedElement(element any, b []byte, l optionalFields) (bytesRead int) {
	end := 0
	ok := false
	switch e := element.(type) {
	case *AckTopic:
		e.Partitions, end, ok = tryReadPlainArray[AckPartition](b, len(e.TopicID), &ackPartitionShape, l)
		if ok {
			e.TopicID = UUID(b)
		}
	case *AckPartition:
		if l&hasMaxBytes != 0 {
			return 0
		}
		e.Batches, end, ok = tryReadPlainArray[AckBatch](b, 4, &ackBatchShape, l)
		if ok {
			e.PartitionIndex = int32(binary.BigEndian.Uint32(b))
		}
	case *AckBatch:
		length, start, _ := readShortUvarint(b, 16)
		end = start + length - 1
		ok = length > 0 && end < len(b)
		if ok {
			e.FirstOffset, e.LastOffset, e.Types = int64(binary.BigEndian.Uint64(b)),
				int64(binary.BigEndian.Uint64(b[8:])), b[start:end:end]
		}
	}

	if !ok || end >= len(b) || b[end] != 0 {
		return 0
	}
	return end + 1
}

// tryReadPlainArray reads the array at b[at], if trySkipElements accepts it.
func tryReadPlainArray[T element](b []byte, at int, s *elementShape, l optionalFields) (a Array[T], end int, ok bool) {
	if length, start, _ := readShortUvarint(b, at); length > 0 {
		end, ok = s.trySkipElements(b, start, length-1, l)
		if ok {
			a = Array[T]{raw: b[start:end:end], n: int32(length - 1), layout: l}
		}
	}
	return a, end, ok
}
