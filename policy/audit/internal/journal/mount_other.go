//go:build !linux

package journal

// mountFingerprint knows nothing on this system.
func mountFingerprint(string) string { return "" }
