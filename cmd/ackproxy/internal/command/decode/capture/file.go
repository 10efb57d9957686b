package capture

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"time"
)

const (
	maxPacket = 256 << 10 // bytes; the limit of libpcap (MAXIMUM_SNAPLEN)
	// bytes of a pcapng block that is read and not skipped; its options may be larger than its packet
	maxBlock = 16 << 20
)

// frame is one packet as the network interface saw it.
type frame struct {
	link linkType
	at   time.Time // zero if the file has no time
	data []byte    // from the link header on, as far as captured; valid until the next frame is read
}

// file reads a capture.
type file struct {
	r      *bufio.Reader
	offset int64                  // position of the next byte
	begin  int64                  // position of the current packet or block
	read   func() (*frame, error) // reads the next packet or block; returns nil for a block without a packet
	buf    bytes.Buffer
	order  binary.ByteOrder

	link linkType      // only pcap
	tick time.Duration // pcap: unit of the fraction of a second in a time

	skipSection bool // pcapng: the version of the section is unknown, so it is skipped
	interfaces  []netInterface
}

// openCapture detects the format of a capture.
func openCapture(r *bufio.Reader) (*file, error) {
	head, err := r.Peek(4)
	if err != nil {
		return nil, err
	}

	f := &file{r: r}
	if isPcapng(head) {
		f.read = f.readPcapngBlock
		f.order = binary.LittleEndian
		return f, nil
	}

	f.order, f.tick = parsePcapMagic(head)
	if f.order == nil {
		return nil, fmt.Errorf("it begins with % x, which is neither pcap nor pcapng", head)
	}

	f.read = f.readPcapRecord
	return f, f.readPcapHeader()
}

// nextPacket returns the next packet, or io.EOF at the end of the file.
func (f *file) nextPacket() (p *frame, err error) {
	for p == nil && err == nil {
		f.begin = f.offset
		p, err = f.read()
	}
	return p, f.wrapWithOffset(err)
}

// wrapWithOffset adds the position in the file to an error.
func (f *file) wrapWithOffset(err error) error {
	if err == nil || (err == io.EOF && f.offset == f.begin) {
		return err
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("at byte %d: %w", f.begin, err)
}

// readBytes returns the next n bytes, valid until the next call. The buffer grows only with the data that really
// exists, because n can come from a damaged file.
func (f *file) readBytes(n int64) ([]byte, error) {
	f.buf.Reset()
	got, err := io.CopyN(&f.buf, f.r, n)
	f.offset += got
	return f.buf.Bytes(), err
}

func (f *file) skipBytes(n int64) error {
	got, err := io.CopyN(io.Discard, f.r, n)
	f.offset += got
	return err
}

// parsePcapMagic interprets the first four bytes of a pcap file (IETF draft-ietf-opsawg-pcap). order is nil for other
// files.
func parsePcapMagic(head []byte) (order binary.ByteOrder, tick time.Duration) {
	for _, order := range byteOrders {
		switch order.Uint32(head) {
		case 0xa1b2c3d4:
			return order, time.Microsecond
		case 0xa1b23c4d:
			return order, time.Nanosecond
		}
	}
	return nil, 0
}

var byteOrders = [...]binary.ByteOrder{binary.LittleEndian, binary.BigEndian}

func (f *file) readPcapHeader() error {
	b, err := f.readBytes(24)
	if err != nil {
		return f.wrapWithOffset(err)
	}
	if major, minor := f.order.Uint16(b[4:]), f.order.Uint16(b[6:]); major != 2 || minor != 4 {
		return fmt.Errorf("pcap of version %d.%d, only 2.4 is known", major, minor)
	}
	f.link = linkType(f.order.Uint32(b[20:])) // the upper half describes checksums
	return nil
}

// readPcapRecord reads a packet of a pcap file.
func (f *file) readPcapRecord() (*frame, error) {
	head, err := f.readBytes(16)
	if err != nil {
		return nil, err
	}

	at := time.Unix(int64(f.order.Uint32(head)), int64(f.order.Uint32(head[4:]))*int64(f.tick)).UTC()
	captured := f.order.Uint32(head[8:])
	sent := f.order.Uint32(head[12:])
	if captured > maxPacket || captured > sent {
		return nil, fmt.Errorf("%d bytes captured of a packet of %d bytes, at most %d are possible",
			captured, sent, min(sent, maxPacket))
	}

	data, err := f.readBytes(int64(captured))
	return &frame{link: f.link, at: at, data: data}, err
}

// Types of blocks in pcapng (IETF draft-ietf-opsawg-pcapng, section 4).
const (
	blockSection   = 0x0a0d0d0a
	blockInterface = 1
	blockPacket    = 2 // obsolete
	blockSimple    = 3
	blockEnhanced  = 6
)

// netInterface has the values of an Interface Description Block that packets need.
type netInterface struct {
	link    linkType
	snap    uint32 // maximum captured bytes of each packet; 0 means no limit
	ticks   uint64 // ticks of the clock in one second
	seconds int64  // offset to add to the times
}

// readPcapngBlock reads a block of a pcapng file.
func (f *file) readPcapngBlock() (*frame, error) {
	head, err := f.readBytes(8)
	if err != nil {
		return nil, err
	}

	kind := f.order.Uint32(head) // the type of a section header is the same in both byte orders
	if kind == blockSection {
		if err := f.detectSectionByteOrder(); err != nil {
			return nil, err
		}
	}

	size := int64(f.order.Uint32(head[4:])) - 12 // without the type and the two lengths
	fixed := int64(0)                            // minimum size of a block of this type
	switch kind {
	case blockSection:
		fixed = 16
	case blockInterface:
		fixed = 8
	case blockPacket, blockEnhanced:
		fixed = 20
	case blockSimple:
		fixed = 4
	}

	skipped := fixed == 0 || (f.skipSection && kind != blockSection)
	isSizeOutOfRange := size < fixed || size > maxBlock
	if size < 0 || (!skipped && isSizeOutOfRange) {
		return nil, fmt.Errorf("a block of type %#x cannot have a length of %d bytes", kind, size+12)
	}
	if skipped {
		return nil, f.skipBytes(size + 4)
	}

	b, err := f.readBytes(size + 4)
	if err != nil {
		return nil, err
	}
	return f.parsePacketOrApplyMetadata(kind, b[:size])
}

// detectSectionByteOrder finds out the byte order of a section from its header.
func (f *file) detectSectionByteOrder() error {
	magic, err := f.r.Peek(4)
	if err != nil {
		return err
	}
	for _, order := range byteOrders {
		if order.Uint32(magic) == 0x1a2b3c4d {
			f.order = order
			return nil
		}
	}
	return fmt.Errorf("the section's byte order is % x", magic)
}

// parsePacketOrApplyMetadata reads the body of a block, which has at least the minimum size for its type.
func (f *file) parsePacketOrApplyMetadata(kind uint32, b []byte) (*frame, error) {
	switch kind {
	case blockSection:
		f.skipSection = f.order.Uint16(b[4:]) != 1
		f.interfaces = nil
		return nil, nil
	case blockInterface:
		i, err := f.readInterface(b)
		f.interfaces = append(f.interfaces, i)
		return nil, err
	case blockSimple: // belongs to the first interface, which has the limit for captured bytes
		captured := f.order.Uint32(b)
		if len(f.interfaces) > 0 && f.interfaces[0].snap > 0 {
			captured = min(captured, f.interfaces[0].snap)
		}
		return f.newInterfaceFrame(0, captured, b[4:])
	}

	id := f.order.Uint32(b)
	if kind == blockPacket {
		id = uint32(f.order.Uint16(b))
	}

	p, err := f.newInterfaceFrame(id, f.order.Uint32(b[12:]), b[20:])
	if err == nil {
		p.at = f.interfaces[id].ticksToTime(uint64(f.order.Uint32(b[4:]))<<32 | uint64(f.order.Uint32(b[8:])))
	}
	return p, err
}

func (f *file) newInterfaceFrame(id, captured uint32, b []byte) (*frame, error) {
	if int64(id) >= int64(len(f.interfaces)) {
		return nil, fmt.Errorf("a packet of interface %d, the section has %d so far", id, len(f.interfaces))
	}
	if limit := min(len(b), maxPacket); int64(captured) > int64(limit) {
		return nil, fmt.Errorf("%d bytes captured of a packet, at most %d are possible", captured, limit)
	}
	return &frame{link: f.interfaces[id].link, data: b[:captured]}, nil
}

// readInterface reads an Interface Description Block, with its options if_tsresol (9) and if_tsoffset (14).
func (f *file) readInterface(b []byte) (netInterface, error) {
	i := netInterface{link: linkType(f.order.Uint16(b)), snap: f.order.Uint32(b[4:]), ticks: 1e6}
	for b = b[8:]; len(b) >= 4; {
		code := f.order.Uint16(b)
		size := int(f.order.Uint16(b[2:]))
		if code == 0 { // opt_endofopt
			break
		}
		if size > len(b)-4 {
			return i, fmt.Errorf("option %d has %d bytes, there are %d", code, size, len(b)-4)
		}

		value := b[4 : 4+size]
		if code == 9 && size >= 1 {
			i.ticks = ticksPerSecond(value[0])
		}
		if code == 14 && size >= 8 {
			i.seconds = int64(f.order.Uint64(value))
		}
		b = b[min(4+(size+3)&^3, len(b)):]
	}

	if i.ticks == 0 {
		return i, errors.New("the resolution of the interface's clock is too fine")
	}
	return i, nil
}

// ticksPerSecond converts the value of if_tsresol. It is an exponent of 2 if the top bit is set, and of 10 otherwise.
// The result is 0 if it does not fit.
func ticksPerSecond(resolution byte) uint64 {
	if resolution >= 0x80 {
		return 1 << (resolution & 0x7f)
	}
	if resolution > 19 {
		return 0
	}
	ticks := uint64(1)
	for range resolution {
		ticks *= 10
	}
	return ticks
}

func (i netInterface) ticksToTime(clock uint64) time.Time {
	hi, lo := bits.Mul64(clock%i.ticks, 1e9)
	nanoseconds, _ := bits.Div64(hi, lo, i.ticks)
	return time.Unix(int64(clock/i.ticks)+i.seconds, int64(nanoseconds)).UTC()
}
