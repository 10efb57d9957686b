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

func (h *Half) mustYieldEventLoop() bool { return false }

func (h *Half) sendToDestination(p []byte) error { return writeAll(h.dst, p) }
func (h *Half) sendAfterEnd(p []byte) error      { return writeAll(h.dst, p) }
func (h *Half) sendToSource(p []byte) error      { return writeAll(h.src, p) }

func (h *Half) copyToDestination(n int) error {
	if err := h.Flush(); err != nil {
		return err
	}
	return h.copyBlocking(n)
}

// wasReset cannot tell on this system. The end of the connection is noticed after the wait.
func wasReset(net.Conn) bool { return false }

func peerHasClosed(net.Conn) bool { return false }

// tcpUnresponsiveFor cannot tell on this system, so the time-outs of its TCP apply.
func tcpUnresponsiveFor(net.Conn) time.Duration { return 0 }

// tcpIdleFor cannot tell on this system.
func tcpIdleFor(net.Conn) time.Duration { return 0 }

// enableFastKeepAlive is of no use without tcpUnresponsiveFor.
func enableFastKeepAlive(net.Conn) {}
