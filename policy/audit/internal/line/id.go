package line

import (
	"encoding/binary"
	"time"
)

const crockford = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// ulidGenerator creates event ids in the format of a ULID: 48 bits of milliseconds, then 80 bits that start at random
// and increase by one for each id. The ids of one process sort in the order of its events, even if the clock goes back.
type ulidGenerator struct {
	ms, hi uint64 // hi has the upper 16 of the 80 bits
	lo     uint64

	// text is the id that was appended last. The next one mostly differs in the last character alone.
	text           [26]byte
	textMs, textLo uint64
}

// newULIDGenerator starts with 80 random bits. The highest bit is 0, so that the counter does not overflow.
func newULIDGenerator(seed [10]byte) ulidGenerator {
	return ulidGenerator{hi: uint64(binary.BigEndian.Uint16(seed[:2])) >> 1, lo: binary.BigEndian.Uint64(seed[2:])}
}

// advanceTo moves on to the id of an event at time t.
func (g *ulidGenerator) advanceTo(t time.Time) {
	g.ms = max(g.ms, uint64(max(t.UnixMilli(), 0))&(1<<48-1))
	g.lo++
	if g.lo == 0 {
		g.hi++
	}
}

// appendCurrent appends the 26 characters of the current id.
func (g *ulidGenerator) appendCurrent(dst []byte) []byte {
	if g.text[0] == 0 || g.ms != g.textMs || g.lo>>5 != g.textLo>>5 {
		g.encodeBase32(g.text[:0])
		g.textMs = g.ms
		g.textLo = g.lo
	}
	dst = append(dst, g.text[:len(g.text)-1]...)
	return append(dst, crockford[g.lo&31])
}

func (g *ulidGenerator) encodeBase32(dst []byte) []byte {
	for shift := 45; shift >= 0; shift -= 5 {
		dst = append(dst, crockford[g.ms>>shift&31])
	}
	// The 80 bits are 16 groups of 5 bits. The fourth group has bits from both words.
	dst = append(dst, crockford[g.hi>>11&31], crockford[g.hi>>6&31], crockford[g.hi>>1&31],
		crockford[(g.hi&1)<<4|g.lo>>60])
	for shift := 55; shift >= 0; shift -= 5 {
		dst = append(dst, crockford[g.lo>>shift&31])
	}
	return dst
}
