package capture

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"
)

// linkType is the type of the link header (https://www.tcpdump.org/linktypes.html).
type linkType uint16

const (
	linkNull     linkType = 0 // BSD loopback: an address family in the byte order of the machine
	linkEthernet linkType = 1
	linkRawBSD   linkType = 12 // raw IP, in files of programs that write the number of their own system
	linkRawOpen  linkType = 14
	linkRaw      linkType = 101
	linkLoop     linkType = 108 // OpenBSD loopback: an address family in network byte order
	linkLinux    linkType = 113 // Linux cooked
	linkIPv4     linkType = 228
	linkIPv6     linkType = 229
	linkLinux2   linkType = 276 // Linux cooked, version 2
)

// segment has the parts of a TCP segment that are needed to assemble streams (RFC 9293, section 3.1).
type segment struct {
	from, to netip.AddrPort
	seq      uint32 // sequence number of the first byte
	acked    uint32 // if ack is set: the sender has received everything before this sequence number
	syn, ack bool
	data     []byte // as far as captured
	at       time.Time
}

// tcpSegment returns the TCP segment in a frame. ok is false if there is none. IP fragments and tunnelled packets are
// not supported.
func (f frame) tcpSegment() (s segment, ok bool) {
	from, to, b := parseIPPacket(stripLinkHeader(f.link, f.data))
	if len(b) < 20 {
		return s, false
	}

	header := int(b[12]>>4) * 4
	if header < 20 {
		return s, false
	}

	return segment{
		from:  netip.AddrPortFrom(from, binary.BigEndian.Uint16(b)),
		to:    netip.AddrPortFrom(to, binary.BigEndian.Uint16(b[2:])),
		seq:   binary.BigEndian.Uint32(b[4:]),
		acked: binary.BigEndian.Uint32(b[8:]),
		syn:   b[13]&0x02 != 0,
		ack:   b[13]&0x10 != 0,
		data:  b[min(header, len(b)):], // the capture may have cut off even the options
		at:    f.at,
	}, true
}

// stripLinkHeader returns a frame from its IP header on, or nil if it has none.
func stripLinkHeader(link linkType, b []byte) []byte {
	switch link {
	case linkRaw, linkRawBSD, linkRawOpen, linkIPv4, linkIPv6:
		return b
	case linkNull, linkLoop:
		return ipAfterAddressFamily(b)
	case linkEthernet:
		return ipAfterEtherType(b, 12, 14)
	case linkLinux:
		return ipAfterEtherType(b, 14, 16)
	case linkLinux2:
		return ipAfterEtherType(b, 0, 20)
	}

	return nil
}

// ipAfterAddressFamily returns the data after an address family, if that is IP. The number for IPv6 depends on the
// system.
func ipAfterAddressFamily(b []byte) []byte {
	if len(b) < 4 {
		return nil
	}
	family := binary.LittleEndian.Uint32(b)
	if family > 0xffff { // families are small numbers, so this is the other byte order
		family = binary.BigEndian.Uint32(b)
	}
	if !slices.Contains([]uint32{2, 10, 24, 28, 30}, family) {
		return nil
	}
	return b[4:]
}

// ipAfterEtherType returns the IP packet after a header. The EtherType is at typeAt. VLAN tags (IEEE 802.1Q) may follow
// the header.
func ipAfterEtherType(b []byte, typeAt, size int) []byte {
	for len(b) >= size {
		etherType := binary.BigEndian.Uint16(b[typeAt:])
		b = b[size:]
		switch etherType {
		case 0x0800, 0x86dd: // IPv4, IPv6
			return b
		case 0x8100, 0x88a8, 0x9100: // 802.1Q, 802.1ad and its predecessor
			typeAt = 2
			size = 4
		default:
			return nil
		}
	}

	return nil
}

// Protocols in IP (IANA "Assigned Internet Protocol Numbers").
const (
	protocolHopByHop    = 0
	protocolTCP         = 6
	protocolRouting     = 43
	protocolFragment    = 44
	protocolDestination = 60
)

// parseIPPacket returns the addresses and the TCP segment of an IP packet. The segment is nil if there is none.
func parseIPPacket(b []byte) (from, to netip.Addr, tcp []byte) {
	switch {
	case len(b) >= 20 && b[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), tcpFromIPv4(b)
	case len(b) >= 40 && b[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), tcpFromIPv6(b)
	}
	return from, to, nil
}

// tcpFromIPv4 returns the TCP segment of an IPv4 packet (RFC 791, section 3.1) with at least 20 bytes.
func tcpFromIPv4(b []byte) []byte {
	header, protocol, fragment := int(b[0]&0x0f)*4, b[9], binary.BigEndian.Uint16(b[6:])&0x3fff != 0
	b = trimEthernetPadding(b, int(binary.BigEndian.Uint16(b[2:])))
	if header < 20 || header > len(b) || protocol != protocolTCP || fragment {
		return nil
	}
	return b[header:]
}

// tcpFromIPv6 returns the TCP segment of an IPv6 packet (RFC 8200, sections 3 and 4) with at least 40 bytes.
func tcpFromIPv6(b []byte) []byte {
	next := b[6]
	b = trimEthernetPadding(b[40:], int(binary.BigEndian.Uint16(b[4:])))
	for next != protocolTCP {
		if len(b) < 8 {
			return nil
		}

		size := 8 + int(b[1])*8
		switch next {
		case protocolHopByHop, protocolRouting, protocolDestination:
		case protocolFragment:
			size = 8
			// skip real fragments; a fragment header without offset and further fragments has the whole packet
			if binary.BigEndian.Uint16(b[2:])&0xfff9 != 0 {
				return nil
			}
		default:
			return nil
		}

		if size > len(b) {
			return nil
		}

		next = b[0]
		b = b[size:]
	}

	return b
}

// trimEthernetPadding removes the padding that Ethernet adds after an IP packet. The length 0 occurs in packets that
// the network card will split, and in packets above 64 KiB: such a packet fills the frame.
func trimEthernetPadding(b []byte, length int) []byte {
	if length == 0 {
		return b
	}
	return b[:min(length, len(b))]
}
