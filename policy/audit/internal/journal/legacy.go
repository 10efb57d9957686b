package journal

import (
	"hash/crc32"
	"maps"
	"slices"
)

// Earlier releases kept intents in the file "intents", as lines. It consists of slots of this form, little-endian:
//
//	CRC-32C of the rest, 4 bytes | length of data, 4 | number of the intent, 8 | part, 4 | parts, 4 | data
//
// An intent is open while all its parts are valid.
const (
	legacyName = "intents"
	slotSize   = 2048
	slotHeader = 24
)

// parseLegacyIntents returns the open intents, oldest first.
func parseLegacyIntents(content []byte) (open [][]byte) {
	type intent struct {
		parts uint32
		data  map[uint32][]byte
	}

	found := make(map[uint64]intent)
	for slot := range slices.Chunk(content, slotSize) {
		if len(slot) < slotHeader {
			continue
		}

		end := slotHeader + int64(le.Uint32(slot[4:]))
		if end > int64(len(slot)) || crc32.Checksum(slot[4:end], castagnoli) != le.Uint32(slot) {
			continue
		}

		number := le.Uint64(slot[8:])
		if found[number].data == nil {
			found[number] = intent{parts: le.Uint32(slot[20:]), data: make(map[uint32][]byte)}
		}
		found[number].data[le.Uint32(slot[16:])] = slot[slotHeader:end]
	}

	for _, number := range slices.Sorted(maps.Keys(found)) {
		in := found[number]
		if len(in.data) != int(in.parts) { // it is resolved, or its request was never forwarded
			continue
		}
		var lines []byte
		for part := range in.parts {
			lines = append(lines, in.data[part]...)
		}
		open = append(open, lines)
	}

	return open
}
