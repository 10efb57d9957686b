//go:build !linux

package relay

// Loops exist on Linux only. Elsewhere every connection has its own goroutines.
type Loops struct{}

func (*Loops) tryAddConn(*Conn) bool { return false }
func (*Conn) unregisterFromLoop()    {}

// AwaitProgress returns at once.
func (*Loops) AwaitProgress() {}

// Close does nothing.
func (*Loops) Close() {}
