//go:build !unix

package app

func foreignOwner(string) (uid int, isForeign bool) { return 0, false }
