package admission

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

const (
	maxProxyHeaderV1    = 107
	proxyHeaderV2Prefix = 16 // ends with the length of the rest
)

// ErrHealthCheck ends a connection that only tests the port. It is neither logged nor counted.
var ErrHealthCheck = fmt.Errorf("health check: %w", io.ErrUnexpectedEOF)

// toUnmappedAddrPort returns a TCP address, with IPv4 in its short form.
func toUnmappedAddrPort(a net.Addr) netip.AddrPort {
	at := a.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

// readProxyHeader returns the client's address from a PROXY header. If the header names no client, the load balancer
// has connected for itself, and the result is its address.
func readProxyHeader(ctx context.Context, c net.Conn) (netip.AddrPort, error) {
	balancer := toUnmappedAddrPort(c.RemoteAddr())
	stop := context.AfterFunc(ctx, func() { c.SetReadDeadline(time.Unix(1, 0)) })
	var raw bytes.Buffer
	err := copyProxyHeader(&raw, c)
	switch timedOut := !stop(); {
	case raw.Len() == 0 || errors.Is(ctx.Err(), context.Canceled):
		return balancer, ErrHealthCheck
	case timedOut:
		return balancer, fmt.Errorf("%w: %v", ErrProxyHeader, relay.ErrSlow)
	case errors.Is(err, ErrProxyHeader):
		return balancer, err
	case err != nil:
		return balancer, fmt.Errorf("%w: it ends after %d bytes", ErrProxyHeader, raw.Len())
	}

	if source, ok := parseMixedFamilyV1Header(raw.String()); ok {
		return source, nil
	}

	header, err := proxyproto.Read(bufio.NewReaderSize(&raw, raw.Len()))
	if err != nil {
		return balancer, fmt.Errorf("%w: %v", ErrProxyHeader, err)
	}
	if source, _, ok := header.TCPAddrs(); ok && header.Command.IsProxy() {
		return toUnmappedAddrPort(source), nil
	}
	return balancer, nil
}

// parseMixedFamilyV1Header returns the client of a header of version 1 whose addresses are of different families. The
// library refuses that, but a load balancer that has learnt its client from another one can send it.
func parseMixedFamilyV1Header(header string) (source netip.AddrPort, ok bool) {
	line, isComplete := strings.CutSuffix(header, "\r\n")
	fields := strings.Split(line, " ")
	isTCPHeader := len(fields) == 6 && fields[0] == "PROXY" && (fields[1] == "TCP4" || fields[1] == "TCP6")
	if !isComplete || !isTCPHeader {
		return source, false
	}

	source, sourceErr := netip.ParseAddrPort(net.JoinHostPort(fields[2], fields[4]))
	destination, destinationErr := netip.ParseAddrPort(net.JoinHostPort(fields[3], fields[5]))
	mixed := source.Addr().Is4() != destination.Addr().Is4()
	hasValidAddresses := sourceErr == nil && destinationErr == nil && !strings.Contains(line, "%")
	if !hasValidAddresses || !mixed {
		return source, false
	}
	return netip.AddrPortFrom(source.Addr().Unmap(), source.Port()), true
}

// copyProxyHeader reads a header and not one byte more. The library reads ahead into a buffer, but the loops read from
// the socket itself.
func copyProxyHeader(dst *bytes.Buffer, src io.Reader) error {
	read := func(n int) error {
		_, err := io.CopyN(dst, src, int64(n))
		return err
	}
	switch err := read(len(proxyproto.SIGV1)); {
	case err != nil:
		return err
	case bytes.Equal(dst.Bytes(), proxyproto.SIGV1):
		for err == nil && dst.Len() < maxProxyHeaderV1 && !bytes.HasSuffix(dst.Bytes(), []byte("\n")) {
			err = read(1)
		}
		return err
	case !bytes.HasPrefix(proxyproto.SIGV2, dst.Bytes()):
		return fmt.Errorf("%w: every address in listen.proxy_protocol.trusted_networks must send one", ErrProxyHeader)
	}

	if err := read(proxyHeaderV2Prefix - dst.Len()); err != nil {
		return err
	}

	rest := binary.BigEndian.Uint16(dst.Bytes()[proxyHeaderV2Prefix-2:])
	if rest > proxyproto.MaxV2HeaderSize {
		return fmt.Errorf("%w: %d bytes, and the limit is %d", ErrProxyHeader, rest, proxyproto.MaxV2HeaderSize)
	}
	return read(int(rest))
}

// awaitFirstByte returns ErrHealthCheck if the peer sends nothing: a real client speaks first. On systems that cannot
// peek, every peer counts as a client.
func awaitFirstByte(ctx context.Context, c net.Conn) error {
	if _, err := relay.SpeaksTLS(ctx, c); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return ErrHealthCheck
	}
	return nil
}
