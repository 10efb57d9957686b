package failover

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	// maxOrphans limits the handshakes per address that continue without their caller.
	maxOrphans = 64
	// orphanExpiry is how long the connection of such a handshake waits for the caller's retry.
	orphanExpiry = 10 * time.Second
	// maxBackgroundWait keeps a steady stream of new clients from starving background work.
	maxBackgroundWait = 20 * time.Second
)

// Connector opens connections to one address.
type Connector struct {
	// Dial opens the TCP connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Handshake secures the TCP connection. It is nil without TLS.
	Handshake func(ctx context.Context, socket net.Conn) (net.Conn, error)
	// Identity must differ between the Connectors of a Monitor if they present different certificates.
	Identity string
}

// handshake is a TLS handshake on a goroutine of its own.
type handshake struct {
	identity string
	cancel   context.CancelFunc
	done     chan struct{}
	conn     net.Conn // valid after done, as is err
	err      error
}

func (hs *handshake) isDone() bool {
	select {
	case <-hs.done:
		return true
	default:
		return false
	}
}

func (hs *handshake) cancelAndClose() {
	hs.cancel()
	<-hs.done
	if hs.err == nil {
		hs.conn.Close()
	}
}

// Connect returns a connection on which nothing has been sent. It waits for the handshake as long as WithTimeout
// allows.
//
// A handshake that outlasts its caller continues as an orphan, which the next caller with the same Identity adopts. So
// a caller can turn to another broker early, and its retries give a slow broker no additional work.
func (h *Health) Connect(ctx context.Context, connector Connector) (net.Conn, error) {
	hs := h.reuseAbandonedHandshake(connector.Identity)
	if hs == nil {
		socket, err := connector.Dial(ctx, h.address)
		if err != nil {
			return nil, err
		}
		if connector.Handshake == nil {
			h.endpoint.adjustPendingHandshakeCount(0) // background work yields to plaintext connections too
			return socket, nil
		}
		hs = h.startHandshake(socket, connector)
	}

	waitCtx, cancel := h.WithTimeout(ctx, 1)
	defer cancel()
	defer h.monitor.recordWait(time.Now())
	select {
	case <-hs.done:
		return hs.conn, hs.err
	case <-waitCtx.Done():
	}

	if errors.Is(context.Cause(ctx), errOvertaken) || !h.keepAbandonedHandshakeForReuse(hs) {
		hs.cancelAndClose()
	}
	return nil, waitCtx.Err()
}

func (h *Health) startHandshake(socket net.Conn, connector Connector) *handshake {
	m := h.monitor
	ctx, cancel := context.WithTimeout(m.ctx, max(setupTimeout, m.cfg.Timeout))
	hs := &handshake{identity: connector.Identity, cancel: cancel, done: make(chan struct{})}
	startedAt := time.Now()
	h.endpoint.adjustPendingHandshakeCount(1)

	go func() {
		defer close(hs.done)
		defer cancel()
		defer h.endpoint.adjustPendingHandshakeCount(-1)

		hs.conn, hs.err = connector.Handshake(ctx, socket)
		if hs.err != nil {
			socket.Close()
		} else if m.exceedsSlowThreshold(startedAt) {
			// a prompt handshake proves nothing, because a service mesh may have done it
			h.recordLateResponse()
			h.endpoint.endSilencePeriods()
		}
	}()
	return hs
}

// keepAbandonedHandshakeForReuse offers a handshake to later callers. It returns false if it cannot.
func (h *Health) keepAbandonedHandshakeForReuse(hs *handshake) (wasKept bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if len(h.orphans) >= maxOrphans {
		return false
	}

	kept := h.monitor.goUnlessClosed(func() {
		<-hs.done
		if hs.err == nil {
			_ = contexts.Sleep(h.monitor.ctx, orphanExpiry) // a closed Monitor discards the orphan at once
		}
		if h.takeAbandonedHandshake(func(other *handshake) bool { return other == hs }) != nil {
			hs.cancelAndClose()
		}
	})
	if kept {
		h.orphans = append(h.orphans, hs)
	}

	return kept
}

// reuseAbandonedHandshake returns a handshake that has succeeded, or is likely to, or nil.
func (h *Health) reuseAbandonedHandshake(identity string) *handshake {
	succeeded := h.takeAbandonedHandshake(func(hs *handshake) bool {
		return hs.identity == identity && hs.isDone() && hs.err == nil
	})
	if succeeded != nil || !h.IsSlow() { // behind a balancer, an unfinished handshake may have met a frozen broker
		return succeeded
	}
	return h.takeAbandonedHandshake(func(hs *handshake) bool { return hs.identity == identity && !hs.isDone() })
}

// takeAbandonedHandshake removes and returns the oldest orphan that matches, or nil.
func (h *Health) takeAbandonedHandshake(matches func(*handshake) bool) *handshake {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.orphans, matches)
	if i < 0 {
		return nil
	}
	orphan := h.orphans[i]
	h.orphans = slices.Delete(h.orphans, i, i+1)
	return orphan
}

func (h *Health) hasAbandonedHandshakes() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.orphans) > 0
}

// YieldToClients delays a connection for background work while the address is slow or stalled: the proxy's clients
// connect first, and then background connections follow one by one. It returns early once isUrgent does.
func (h *Health) YieldToClients(ctx context.Context, isUrgent func() bool) error {
	const pollInterval = 50 * time.Millisecond
	startedAt := time.Now()
	for time.Since(startedAt) < maxBackgroundWait {
		needsNoHandshake := h.IsSlow() && h.hasAbandonedHandshakes()
		if isUrgent() || needsNoHandshake || h.endpoint.tryReserveBackgroundDial() {
			break
		}
		if h.IsUnreachable() {
			return h.unreachableError()
		}
		if err := contexts.Sleep(ctx, pollInterval); err != nil {
			return err
		}
		h.monitor.recordWait(startedAt)
	}

	return nil
}
