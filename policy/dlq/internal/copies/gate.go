package copies

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// writeWindow is how long after Sender.Renew a request may be handed to its socket.
const writeWindow = time.Second

var errTooLate = errors.New("the request has waited too long for its connection")

// Gate stops a Produce request that has waited in the client: for a connection, for a quota, or because the process was
// frozen. Its intent may have been revoked since. A context could not do that, because it would also end the wait for
// the response. The zero value stops nothing.
type Gate struct {
	closesAt atomic.Pointer[time.Time]
}

// Guard returns options for a client whose connections pass the gate.
func (g *Gate) Guard(connection []kgo.Opt) ([]kgo.Opt, error) {
	dial, err := kafkaclient.DialerOf(connection)
	if err != nil {
		return nil, err
	}

	guarded := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &gatedConn{Conn: conn, gate: g}, nil
	}
	return slices.Concat(connection, []kgo.Opt{kgo.DialTLSConfig(nil), kgo.Dialer(guarded)}), nil
}

// limitWrites applies until lift is called.
func (g *Gate) limitWrites() (lift func()) {
	g.closesAt.Store(new(time.Now().Add(writeWindow)))
	return func() { g.closesAt.Store(nil) }
}

// isClosed looks at both clocks, because the monotonic one stands still while a machine sleeps.
func (g *Gate) isClosed() bool {
	closesAt := g.closesAt.Load()
	return closesAt != nil && max(time.Since(*closesAt), time.Since(closesAt.Round(0))) > 0
}

type gatedConn struct {
	net.Conn
	gate *Gate
}

// Write gets a whole request from the Kafka client.
func (c *gatedConn) Write(request []byte) (int, error) {
	const keyAt = 4 // behind the size
	isProduce := len(request) >= keyAt+2 && kmsg.Key(binary.BigEndian.Uint16(request[keyAt:])) == kmsg.Produce
	if isProduce && c.gate.isClosed() {
		return 0, errTooLate
	}
	return c.Conn.Write(request)
}
