//go:build !linux

package stream

func (r *recent) allocate() []byte { return make([]byte, r.size) }
