package spool

import (
	"os"
	"path/filepath"
	"time"
)

// idleDirTimeout is how long the directory of an empty queue stays. Otherwise each topic that was ever deleted would
// keep one.
const idleDirTimeout = time.Minute

// removeDirIfIdle removes the directory of a queue that has been empty for a while. The queue can still be used.
func (q *Queue) removeDirIfIdle() {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	now := q.store.options.Now()
	if len(q.segments) > 0 || q.emptySince.IsZero() {
		q.emptySince = now
	}
	if q.removed || now.Sub(q.emptySince) < idleDirTimeout || !q.ownsPositionFile() {
		return
	}

	q.emptySince = now // a directory that has to stay is not read at each repair
	entries, err := os.ReadDir(q.dir)
	if err != nil {
		return
	}

	for _, e := range entries {
		if e.Name() != positionFile && e.Name() != checkpointFile { // such as a damaged segment
			return
		}
	}

	// After an error, the next repair writes again what is missing.
	_ = os.Remove(filepath.Join(q.dir, checkpointFile))
	_ = os.Remove(filepath.Join(q.dir, positionFile))

	if os.Remove(q.dir) == nil {
		q.removed = true
		q.readPos = position{}
		q.savedPos = position{}
	}
}

// recreateDirIfRemoved creates the directory again if removeDirIfIdle has removed it. The caller holds q.filesMu, and
// then calls wouldWriteSurviveRestart.
func (q *Queue) recreateDirIfRemoved() {
	q.emptySince = time.Time{}
	if !q.removed {
		return
	}
	q.removed = false
	if !q.store.Locked() || os.Mkdir(q.dir, dirMode) != nil || syncDir(q.store.dir) != nil {
		q.needsRepair = true
		return
	}
	q.createPositionFile()
}

// createPositionFile creates the file of the position. mayHaveRemovalAfterPosition compares times, so that must not be
// left to an earlier release.
func (q *Queue) createPositionFile() {
	if f, err := os.OpenFile(filepath.Join(q.dir, positionFile), os.O_CREATE|os.O_RDWR, fileMode); err == nil {
		f.Close()
	}
}
