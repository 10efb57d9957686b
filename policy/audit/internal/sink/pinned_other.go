//go:build unix && !linux

package sink

func pinned(string) string { return "" }
