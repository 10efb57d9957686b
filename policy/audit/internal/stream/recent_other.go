//go:build !linux

package stream

func (r *recentLines) allocateRing() []byte { return make([]byte, r.size) }
