// Package slowrelay makes a Kafka broker slow or distant by sleeping in front of it. A Relay also counts connections
// and sequential round trips.
package slowrelay

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Delays says how slow a broker is.
type Delays struct {
	StalledUntil time.Time     // nothing is processed earlier, but TCP connections are accepted
	Accept       time.Duration // for each new connection in turn, even if the client has abandoned it
	Handshake    time.Duration // for each new connection, side by side
	Response     time.Duration
}

// Relay forwards Kafka frames to a plaintext listener. Every request must get a response.
type Relay struct {
	listener net.Listener
	broker   string
	tls      *tls.Config
	workers  sync.WaitGroup

	connections atomic.Int64

	mu           sync.Mutex
	delays       Delays
	acceptFreeAt time.Time
	roundTrips   int
	links        map[*link]bool
}

// link is the connection of one client.
type link struct {
	cancel    context.CancelFunc
	isDropped atomic.Bool
}

// Listen starts a relay without delays. With a TLS configuration, clients must use TLS. The caller must call Close.
func Listen(address, broker string, config *tls.Config) (*Relay, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	r := &Relay{listener: listener, broker: broker, tls: config, links: map[*link]bool{}}
	r.workers.Go(r.acceptClients)
	return r, nil
}

// Addr returns the address for clients.
func (r *Relay) Addr() string { return r.listener.Addr().String() }

// SetDelays applies to all further connections and frames.
func (r *Relay) SetDelays(delays Delays) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delays = delays
}

// Connections returns how many connections the relay has accepted.
func (r *Relay) Connections() int { return int(r.connections.Load()) }

// RoundTrips returns the length of the longest chain of requests in which each was sent after the response to the last.
func (r *Relay) RoundTrips() int {
	_, roundTrips := r.delaysAndRoundTrips()
	return roundTrips
}

// CloseConnections closes the connections that are open now.
func (r *Relay) CloseConnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.links {
		l.cancel()
	}
}

// DropConnections silently discards all further requests on the connections that are open now, as a load balancer can.
func (r *Relay) DropConnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.links {
		l.isDropped.Store(true)
	}
}

// Close closes the listener and all connections.
func (r *Relay) Close() {
	r.listener.Close()
	r.workers.Wait()
}

func (r *Relay) delaysAndRoundTrips() (delays Delays, roundTrips int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.delays, r.roundTrips
}

func (r *Relay) acceptClients() {
	defer r.CloseConnections()
	for {
		client, err := r.listener.Accept()
		if err != nil {
			return
		}
		r.connections.Add(1)

		ctx, cancel := context.WithCancel(context.Background())
		context.AfterFunc(ctx, func() { client.Close() })
		l := &link{cancel: cancel}
		readyAt := r.addLink(l)
		r.workers.Go(func() {
			defer r.removeLink(l)
			if sleepUntil(ctx, readyAt) {
				r.relayConnection(ctx, l, client)
			}
		})
	}
}

// addLink returns when the broker will be ready for the new connection.
func (r *Relay) addLink(l *link) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.links[l] = true
	queued := max(0, time.Until(r.acceptFreeAt), time.Until(r.delays.StalledUntil))
	r.acceptFreeAt = time.Now().Add(queued + r.delays.Accept)
	return r.acceptFreeAt.Add(r.delays.Handshake)
}

func (r *Relay) removeLink(l *link) {
	l.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.links, l)
}

type response struct {
	frame []byte
	dueAt time.Time
}

func (r *Relay) relayConnection(ctx context.Context, l *link, client net.Conn) {
	broker, err := net.Dial("tcp", r.broker)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { broker.Close() })
	if r.tls != nil {
		client = tls.Server(client, r.tls)
	}

	const maxInFlight = 4096
	chainLengths := make(chan int, maxInFlight)
	responses := make(chan response, maxInFlight)
	r.workers.Go(func() { r.forwardRequests(ctx, l, client, broker, chainLengths) })
	r.workers.Go(func() { r.readResponses(broker, responses) })

	for resp := range responses {
		if !sleepUntil(ctx, resp.dueAt) {
			return
		}
		chainLength := <-chainLengths
		r.mu.Lock()
		r.roundTrips = max(r.roundTrips, chainLength)
		r.mu.Unlock()
		if _, err := client.Write(resp.frame); err != nil {
			return
		}
	}
}

func (r *Relay) forwardRequests(ctx context.Context, l *link, client, broker net.Conn, chainLengths chan<- int) {
	defer broker.(*net.TCPConn).CloseWrite() // the broker still executes the requests of a client that has left
	for {
		frame, err := readFrame(client)
		delays, roundTrips := r.delaysAndRoundTrips()
		if err != nil || !sleepUntil(ctx, delays.StalledUntil) {
			return
		}
		if l.isDropped.Load() {
			continue
		}

		chainLengths <- roundTrips + 1
		if _, err := broker.Write(frame); err != nil {
			return
		}
	}
}

func (r *Relay) readResponses(broker net.Conn, responses chan<- response) {
	defer close(responses)
	for {
		frame, err := readFrame(broker)
		if err != nil {
			return
		}
		delays, _ := r.delaysAndRoundTrips()
		delay := max(delays.Response, time.Until(delays.StalledUntil))
		responses <- response{frame: frame, dueAt: time.Now().Add(delay)}
	}
}

func readFrame(conn net.Conn) ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(conn, prefix[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, 4+binary.BigEndian.Uint32(prefix[:]))
	copy(frame, prefix[:])
	_, err := io.ReadFull(conn, frame[4:])
	return frame, err
}

// sleepUntil returns false if ctx has ended.
func sleepUntil(ctx context.Context, t time.Time) (sleptFully bool) {
	if delay := time.Until(t); delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
