package sink

import (
	"errors"
	"io/fs"
)

// maxSpoolReserve holds many dead letters, and takes little from a disk whose spool is never used.
const maxSpoolReserve = 256 << 20

var errSpoolReserve = errors.New("the disk is nearly full, and the rest is reserved for the spool of dead letters " +
	"(free some space, or set rotate.max_total)")

// diskSpace describes a file system, in bytes.
type diskSpace struct{ total, available int64 }

// spoolReserve is the room that a file leaves to the spools on its disk. A lost audit event is counted in a gap, but a
// record whose dead letter has no room stops its group.
type spoolReserve struct {
	bytes int64
	// measure returns the file system of a file. ok is false if it is unknown, or is not the file system of the spools.
	measure func(file fs.FileInfo) (space diskSpace, ok bool)
}

// LeaveReserve makes the file fail before it fills the disk of stateDir. spoolBytes and journalBytes are the limits of
// the spools and the journal there. The journal counts, because the events that the file refuses go to its backlog.
// Call it before Run.
func (f *File) LeaveReserve(stateDir string, spoolBytes, journalBytes int64) {
	f.reserve = &spoolReserve{
		bytes:   min(spoolBytes, maxSpoolReserve) + journalBytes,
		measure: func(file fs.FileInfo) (diskSpace, bool) { return measureSharedDisk(stateDir, file) },
	}
}

// wouldUseReserve reports whether the next write must be refused.
func (f *File) wouldUseReserve(nextBytes int) bool {
	if f.reserve == nil || !f.current.info.Mode().IsRegular() {
		return false
	}

	space, ok := f.reserve.measure(f.current.info)
	reserved := min(f.reserve.bytes, space.total/4) // a small disk is for the log too
	if !ok || space.available-int64(nextBytes) >= reserved {
		return false
	}
	return !f.hasLimitWithin(space.available)
}

// hasLimitWithin reports whether the log reaches MaxTotal before it has grown by so many bytes. Its user has then
// divided the disk, and a refusal would be for ever, because only further lines make the log delete old ones.
func (f *File) hasLimitWithin(bytes int64) bool {
	if f.rotator == nil || f.rotator.MaxTotal == 0 {
		return false
	}

	var size int64
	if info, err := f.current.Stat(); err == nil {
		size = info.Size()
	}
	rotated, _ := f.rotator.listRotatedFiles() // the cleanup reports the error
	for _, file := range rotated {
		size += file.size
	}
	return f.rotator.MaxTotal-size < bytes
}
