package testkit

import (
	"bytes"
	"math/rand/v2"
)

// RepeatedNoise returns random bytes that repeat after a period. gzip finds a period of up to 32 KiB, and zstd longer
// ones.
func RepeatedNoise(size, period int) []byte {
	noise := make([]byte, period)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	return bytes.Repeat(noise, size/period+1)[:size]
}
