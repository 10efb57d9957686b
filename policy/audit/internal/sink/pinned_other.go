//go:build unix && !linux

package sink

func reasonRootCannotRename(string) string { return "" }
