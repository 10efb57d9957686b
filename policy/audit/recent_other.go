//go:build !linux

package audit

func (r *recent) allocate() []byte { return make([]byte, r.size) }
