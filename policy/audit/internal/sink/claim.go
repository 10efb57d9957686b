package sink

import (
	"errors"
	"os"
	"sync"
)

// claimedFiles are the files that auditors of this process write to. Two writers would mix their lines in one file.
var claimedFiles struct {
	sync.Mutex
	files []os.FileInfo
}

// claimAsSoleWriter returns an error if another auditor of this process writes to the same file or pipe, even under
// another name. Terminals and /dev/null may be shared.
func claimAsSoleWriter(info os.FileInfo) (release func(), err error) {
	if info.Mode()&os.ModeCharDevice != 0 {
		return func() {}, nil
	}

	claimedFiles.Lock()
	defer claimedFiles.Unlock()

	for _, other := range claimedFiles.files {
		if os.SameFile(info, other) {
			return nil, errors.New("two writers to one file")
		}
	}

	claimedFiles.files = append(claimedFiles.files, info)
	return func() { releaseFileClaim(info) }, nil
}

func releaseFileClaim(info os.FileInfo) {
	claimedFiles.Lock()
	defer claimedFiles.Unlock()
	for i, other := range claimedFiles.files {
		if os.SameFile(info, other) {
			claimedFiles.files = append(claimedFiles.files[:i], claimedFiles.files[i+1:]...)
			return
		}
	}
}
