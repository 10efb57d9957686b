package failover

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	probeInterval = time.Second
	// probeIdleTimeout ends the probes of an address that nobody asks for, such as a broker that was removed.
	probeIdleTimeout = 10 * time.Minute
	// setupTimeout limits a probe or a handshake. It is long, because abandoning either saves the broker no work.
	setupTimeout = 2 * SlowResponseTimeout
)

// probeUntilSilenceEnds probes the address until the suspicion ends. TCP dials overlap, so that a distant broker has
// all its time, and a host that returns is noticed within a second.
func (h *Health) probeUntilSilenceEnds(ctx context.Context, s *silencePeriod) {
	m := h.monitor
	h.endpoint.suspicions.Store(s, h)
	defer h.endpoint.suspicions.Delete(s)

	nextProbe := time.NewTimer(m.probeDelay())
	defer nextProbe.Stop()

	nextVerdict := time.NewTimer(m.cfg.Timeout)
	defer nextVerdict.Stop()

	wantedAt := s.since
	reported := false
	for time.Since(wantedAt) < probeIdleTimeout {
		select {
		case <-ctx.Done():
			if reported && m.ctx.Err() == nil {
				m.cfg.Changed(h.address, false)
			}
			return

		case <-nextVerdict.C:
			if !h.IsUnreachable() {
				nextVerdict.Reset(probeInterval)
			} else if m.cfg.Changed != nil {
				reported = true
				m.cfg.Changed(h.address, true)
			}

		case <-nextProbe.C:
			nextProbe.Reset(probeInterval)
			if s.wanted.Swap(false) {
				wantedAt = time.Now()
			}
			if h.endpoint.isProbeDue(h.probeNeededSince()) {
				m.goUnlessClosed(func() { h.probeOnce(s.probeContext(ctx)) })
			}
		}
	}

	h.clearSilencePeriod(s)
}

// probeNeededSince returns the start of a suspicion whose verdict is near, and otherwise zero. The backoff from an
// earlier stall must not make a broker unreachable that nobody has probed since.
func (h *Health) probeNeededSince() time.Time {
	s := h.suspicion.Load()
	if s == nil || time.Since(s.since) < h.extendIfSlow(h.monitor.cfg.Timeout)-2*probeInterval {
		return time.Time{}
	}
	return s.since
}

// probeOnce ends the suspicions of the address, unless the address is unresponsive. A refusal ends them too, because
// clients get a refusal at once anyway. ctx limits only the TCP dial.
func (h *Health) probeOnce(ctx context.Context) {
	m := h.monitor
	conn, err := m.cfg.Connect(ctx, h.address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		h.endpoint.recordClosedPort()
	}

	if err != nil {
		if ctx.Err() == nil && !IsNoResponse(err) {
			h.endSilencePeriod()
		}
		return
	}
	defer conn.Close()

	startedAt, ok := h.endpoint.beginProbe(h.probeNeededSince())
	if !ok {
		return
	}

	// The request outlives the suspicion: the broker has the work anyway, and only the response shows that it is slow.
	err = requestAPIVersions(m.ctx, conn)
	h.endpoint.endProbe(startedAt, err == nil)

	if m.ctx.Err() != nil || IsNoResponse(err) {
		return
	}

	if !m.exceedsSlowThreshold(startedAt) {
		h.endpoint.recordFastProbeAndResetBackoff()
	} else if !IsHangUp(err) { // a balancer hangs up late if its broker is dead
		h.recordLateResponse()
	}
	h.endpoint.endSilencePeriods()
}

// ProbeForSlowness finds out in the background whether an address is slow, after a new connection has timed out. A
// suspicion would not, because responses on old connections end it before its probe.
func (h *Health) ProbeForSlowness() {
	if h.SuspectedFor() == 0 && h.endpoint.isProbeDue(time.Time{}) {
		h.monitor.goUnlessClosed(func() { h.probeOnce(h.monitor.ctx) })
	}
}

// recordLateResponse marks the address as slow. A dead or frozen broker never responds, not even late.
func (h *Health) recordLateResponse() {
	h.endpoint.recordLateResponse()
	h.monitor.goUnlessClosed(h.probeWhileSlow)
}

// probeWhileSlow probes an address until it is prompt again, so that its longer timeouts end as soon as they can.
func (h *Health) probeWhileSlow() {
	m := h.monitor
	if !h.endpoint.isFollowed.CompareAndSwap(false, true) {
		return
	}
	defer h.endpoint.isFollowed.Store(false)

	for contexts.Sleep(m.ctx, probeInterval) == nil && h.endpoint.isSlow() {
		if h.endpoint.isProbeDue(time.Time{}) {
			h.Suspect()
			// responses on old connections may end the suspicion before its own probe
			m.goUnlessClosed(func() { h.probeOnce(m.ctx) })
		}
	}
}

// requestAPIVersions sends the one request that needs no authentication, and waits for the response.
func requestAPIVersions(ctx context.Context, conn net.Conn) error {
	const maxResponseBytes = 64 << 10
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	request := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "ackproxy", ClientSoftwareVersion: "probe"}
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("ackproxy-probe"))
	_, err := conn.Write(formatter.AppendRequest(nil, request, 1))
	var size uint32
	if err == nil {
		err = binary.Read(conn, binary.BigEndian, &size)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return err
	case size > maxResponseBytes:
		return errors.New("the response is not from a Kafka broker")
	}

	_, _ = io.CopyN(io.Discard, conn, int64(size)) // unread bytes would turn the close into a reset
	return nil
}
