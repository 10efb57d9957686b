package sink

import (
	"errors"
	"os"
	"sync"
)

// claims are the files that auditors of this process write to. Two writers would mix their lines in one file.
var claims struct {
	sync.Mutex
	files []os.FileInfo
}

// claim returns an error if another auditor of this process writes to the same file or pipe, even under another name.
// Terminals and /dev/null may be shared.
func claim(info os.FileInfo) (release func(), err error) {
	if info.Mode()&os.ModeCharDevice != 0 {
		return func() {}, nil
	}
	claims.Lock()
	defer claims.Unlock()
	for _, other := range claims.files {
		if os.SameFile(info, other) {
			return nil, errors.New("two writers to one file")
		}
	}
	claims.files = append(claims.files, info)
	return func() { unclaim(info) }, nil
}

func unclaim(info os.FileInfo) {
	claims.Lock()
	defer claims.Unlock()
	for i, other := range claims.files {
		if os.SameFile(info, other) {
			claims.files = append(claims.files[:i], claims.files[i+1:]...)
			return
		}
	}
}
