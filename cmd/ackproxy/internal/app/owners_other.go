//go:build !unix

package app

func belongsToAnotherUser(string) bool { return false }
