package kafkaclient

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RoundTrip sends one request without a client library, and returns the body of the response. The response must have
// the old header, which has only a correlation id. Responses to ApiVersions and SaslHandshake always have it.
func RoundTrip(conn net.Conn, clientID string, request kmsg.Request) ([]byte, error) {
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).
		AppendRequest(nil, request, 1)); err != nil {
		return nil, err
	}

	var head [8]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, err
	}

	size := int64(binary.BigEndian.Uint32(head[:])) - 4
	if id := binary.BigEndian.Uint32(head[4:]); id != 1 || size < 2 {
		return nil, fmt.Errorf("it answers %q", head)
	}

	body, err := io.ReadAll(io.LimitReader(conn, size))
	if err == nil && int64(len(body)) < size {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}

// Mechanisms returns the SASL mechanisms of the broker behind a new connection, or an error if it requires none. An
// unknown mechanism in the request makes the broker list its own.
func Mechanisms(conn net.Conn, clientID string) ([]string, error) {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version = 1
	req.Mechanism = "ACKPROXY-ASKS"

	body, err := RoundTrip(conn, clientID, req)
	if err != nil {
		return nil, err
	}

	response := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	if err := response.ReadFrom(body); err != nil {
		return nil, err
	}
	if response.ErrorCode != kerr.UnsupportedSaslMechanism.Code {
		return nil, fmt.Errorf("SaslHandshake is answered with %w", kerr.ErrorForCode(response.ErrorCode))
	}
	return response.SupportedMechanisms, nil
}

// SpeaksTLS reports whether a TLS server listens at an address, even if it refuses us.
func SpeaksTLS(ctx context.Context, address string) bool {
	socket, err := transport{}.dialTCP(ctx, address)
	if err != nil {
		return false
	}
	host, _, _ := net.SplitHostPort(address)
	conn := tls.Client(socket, &tls.Config{ServerName: host, InsecureSkipVerify: true}) // safe, because nothing is sent
	defer conn.Close()

	err = conn.HandshakeContext(ctx)
	return err == nil || isTLSAlert(err)
}
