// Package capture reads the TCP streams of a packet capture. It supports pcap and pcapng files with Ethernet, Linux
// cooked, loopback and raw IP frames, IPv4 and IPv6. It puts the segments in order and finds out which side is the
// client. It does not interpret the bytes.
//
// file.go reads packets from the file, packet.go finds the TCP segment in a packet, and tcp.go assembles the streams.
//
// The program does not use gopacket, although the tests compare with it: its protocol tables need 5 MiB full of
// pointers, which the garbage collector of every running proxy would have to scan, for a command that few people use.
package capture

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"time"
)

// Conn is one TCP connection.
type Conn struct {
	Client, Server string // host:port
}

// Chunk is the next bytes of one direction of a connection.
type Chunk struct {
	Conn       *Conn
	FromClient bool
	Time       time.Time // the capture time of the packet that carried the bytes
	Missing    int       // bytes of the stream that are missing from the capture before Data
	Data       []byte    // valid during the call
	End        bool      // the direction has no more data
}

// IsCapture reports whether the first four bytes of a file begin a capture.
func IsCapture(head []byte) bool {
	if len(head) < 4 {
		return false
	}
	order, _ := parsePcapMagic(head)
	return order != nil || isPcapng(head)
}

func isPcapng(head []byte) bool { return [4]byte(head) == [4]byte{0x0a, 0x0d, 0x0d, 0x0a} }

// Read calls emit for every piece of every stream in r, in the order of the capture. If the capture lacks the handshake
// of a connection, request decides which side is the client: it reports whether the first bytes of a stream look like a
// request. Read stops at an error of emit and returns it unchanged. If the capture ends inside a packet, Read emits
// everything before it and returns io.ErrUnexpectedEOF. Errors about the file name the position of the packet or block.
// Packets without TCP or with an unknown link type are skipped.
func Read(r io.Reader, request func([]byte) bool, emit func(Chunk) error) error {
	file, err := openCapture(bufio.NewReaderSize(r, 1<<16))
	if err != nil {
		return fmt.Errorf("not a readable capture: %w", err)
	}

	a := assembler{conns: map[flow]*conn{}, looksLikeRequest: request, emit: emit}
	for {
		f, err := file.nextPacket()
		if err == io.EOF {
			return a.flushAllConns()
		}
		if err != nil {
			return errors.Join(a.flushAllConns(), fmt.Errorf("reading the capture: %w", err))
		}

		if s, ok := f.tcpSegment(); ok {
			if err := a.addSegment(s); err != nil {
				return err
			}
		}
	}
}
