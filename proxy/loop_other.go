//go:build !linux

package proxy

// loops exist on Linux only. Elsewhere every connection has its own goroutines.
type loops struct{}

func (*loops) adopt(*link) bool { return false }
func (*loops) awaitProgress()   {}
func (*loops) close()           {}
func (*link) leaveLoop()        {}
