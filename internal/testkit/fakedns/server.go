// Package fakedns is a name server for tests.
package fakedns

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// Response says how the server treats a query. The zero value says "no such name".
type Response struct {
	IP       string // an IPv4 address
	Delay    time.Duration
	Fails    bool // with SERVFAIL
	IsSilent bool
}

// Listen serves a UDP address until the test ends, and returns a resolver that asks only that address. The names that
// respond gets end with a dot.
func Listen(t testing.TB, address string, respond func(name string) Response) *net.Resolver {
	t.Helper()
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	go serveQueries(socket, respond)

	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", socket.LocalAddr().String())
	}}
}

func serveQueries(socket net.PacketConn, respond func(name string) Response) {
	buffer := make([]byte, 1500)
	for {
		size, client, err := socket.ReadFrom(buffer)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(buffer[:size]) != nil || len(query.Questions) != 1 {
			continue
		}

		resp := respond(query.Questions[0].Name.String())
		packet, err := resp.toMessage(query).Pack()
		if err == nil && !resp.IsSilent {
			time.AfterFunc(resp.Delay, func() { socket.WriteTo(packet, client) })
		}
	}
}

func (r Response) toMessage(query dnsmessage.Message) *dnsmessage.Message {
	message := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	switch question := query.Questions[0]; {
	case r.Fails:
		message.RCode = dnsmessage.RCodeServerFailure
	case r.IP == "":
		message.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		message.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(r.IP).As4()},
		}}
	}
	return message
}
