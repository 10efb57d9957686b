//go:build !linux

package journal

// mountOf knows nothing on this system.
func mountOf(string) string { return "" }
