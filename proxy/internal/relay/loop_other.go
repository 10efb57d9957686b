//go:build !linux

package relay

// Loops exist on Linux only. Elsewhere every connection has its own goroutines.
type Loops struct{}

func (*Loops) adopt(*Conn) bool { return false }
func (*Loops) AwaitProgress()   {}
func (*Loops) Close()           {}
func (*Conn) leaveLoop()        {}
