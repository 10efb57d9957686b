package testenv

import "testing"

// Bulk marks a test of "make test" that is about amounts, such as a flood or a limit of memory. The race detector makes
// it many times slower, and other tests run the same goroutines. So a quick run has it only without the detector.
func Bulk(t testing.TB) {
	t.Helper()
	if Race {
		BeforeRelease(t, "minutes with the race detector")
	}
}
