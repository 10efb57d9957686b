//go:build !linux

package relay

// Loops exist on Linux only. Elsewhere every connection has its own goroutines.
type Loops struct{}

func (*Loops) add(*Conn) bool { return false }
func (*Conn) unregister()     {}

// AwaitProgress returns at once.
func (*Loops) AwaitProgress() {}

// Close does nothing.
func (*Loops) Close() {}
