//go:build !linux

package relay

import (
	"net"
	"time"
)

// registration is used on Linux only.
type registration struct{}

// Detach does nothing, because each half has a goroutine.
func (h *Half) Detach() {}

func (h *Half) turnOver() bool { return false }

func (h *Half) send(p []byte) error     { return writeAll(h.dst, p) }
func (h *Half) sendLast(p []byte) error { return writeAll(h.dst, p) }
func (h *Half) sendBack(p []byte) error { return writeAll(h.src, p) }

func (h *Half) copyThrough(n int) error {
	if err := h.Flush(); err != nil {
		return err
	}
	return h.copyBlocking(n)
}

// wasReset cannot tell on this system. The end of the connection is noticed after the wait.
func wasReset(net.Conn) bool { return false }

func peerHasClosed(net.Conn) bool { return false }

// unanswered cannot tell on this system, so the time-outs of its TCP apply.
func unanswered(net.Conn) time.Duration { return 0 }

// quiet cannot tell on this system.
func quiet(net.Conn) time.Duration { return 0 }

// probeOften is of no use without tcpUnresponsiveFor.
func probeOften(net.Conn) {}
