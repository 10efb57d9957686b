package sink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/stream"
)

const (
	fileMode = 0o640
	dirMode  = 0o750
	// renameGracePeriod is how long lines go on to a file that was renamed, while nothing has its name. logrotate
	// creates the new file itself, and fails if that exists.
	renameGracePeriod = 5 * time.Second
	// maxOpenAttempts limits the attempts to open a file that other processes keep rotating.
	maxOpenAttempts = 100
	// maxLockAttempts is how often a lock is asked for. Another ackproxy holds an exclusive one only for a moment.
	maxLockAttempts = 10
	// otherWriterGracePeriod is how long another process may need for a write that it has begun.
	otherWriterGracePeriod = 250 * time.Millisecond
	// tailSize is enough for one whole line and one incomplete line.
	tailSize = 16 << 10
)

// File is a sink that appends to the file with a name, whichever file that is at the time. Other processes may append
// to the same file, and rotate it.
type File struct {
	path            string
	report          func(error)
	rotator         *rotator      // nil: ackproxy does not rotate the file
	reserve         *spoolReserve // nil: the file may fill its disk
	reopenRequested atomic.Bool

	// mu guards current, which the sink's goroutine replaces and Close ends.
	mu      sync.Mutex
	current *openFile
	closed  bool

	missingSince time.Time // when nothing was first found at the path; only for the sink's goroutine
}

// openFile is one file that a File has opened. Only the sink's goroutine writes its fields.
type openFile struct {
	*os.File
	info    fs.FileInfo
	release func() // ends the claim of this process
	lines   lineWriter
	torn    bool // it ends within a line that we cannot complete
	shared  bool // another process had it open when we opened it
	locked  bool // we hold the shared lock, or need none
}

// OpenFile opens or creates a file. rotation may be nil. report gets what the sink has noticed, and must not wait. If
// the path is a pipe without a reader, OpenFile returns an error instead of waiting.
func OpenFile(path string, rotation *Rotation, report func(error)) (*File, error) {
	open, err := openAndLockCurrentFile(path, fileMode)
	if err != nil {
		return nil, err
	}

	f := &File{path: path, report: report, current: open}
	if open.shared {
		report(errors.New(
			"another process writes the same file; both continue, and their audit events are interleaved"))
	}
	if rotation == nil {
		return f, nil
	}

	f.rotator, err = newRotator(path, *rotation, report)
	if err != nil {
		return nil, errors.Join(err, open.close())
	}
	return f, nil
}

// CheckWriting returns an error if this process may neither write nor create a file. It changes nothing.
func CheckWriting(path string) error {
	checked := path
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		checked = filepath.Dir(path)
	}
	if err := checkWriteAccess(checked); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s cannot be written by this user: %w", path, err)
	}
	return nil
}

// openAndLockCurrentFile opens and locks the file that has the path. Until the lock is held, another process may rotate
// and compress it.
func openAndLockCurrentFile(path string, mode fs.FileMode) (*openFile, error) {
	for try := 1; ; try++ {
		open, err := openAndLock(path, mode)
		if err != nil {
			return nil, err
		}

		pathInfo, err := os.Stat(path)
		if (err == nil && os.SameFile(pathInfo, open.info)) || !open.info.Mode().IsRegular() {
			return open, nil
		}
		if err := open.close(); err != nil {
			return nil, err
		}
		if try == maxOpenAttempts {
			return nil, fmt.Errorf("%s is replaced faster than it can be opened", path)
		}
	}
}

func openAndLock(path string, mode fs.FileMode) (*openFile, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, mode)
	if errors.Is(err, syscall.ENXIO) {
		err = fmt.Errorf("%w: this pipe has no reader (start the reader first)", err)
	}
	if err != nil {
		return nil, err
	}

	open := &openFile{File: f}
	open.info, err = f.Stat()
	if err == nil {
		open.release, err = claimAsSoleWriter(open.info)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	open.lines.piecewise = isPipeOrSocket(open.info)
	open.locked = !open.info.Mode().IsRegular()
	open.shared = !open.locked && !tryLockExclusive(f)
	open.lockSharedWithRetries()
	open.torn = open.endsWithTornLine()
	return open, nil
}

// lockSharedWithRetries keeps every process from compressing or removing the file while we may write to it. It does not
// wait for long, because any reader of the file could hold a lock for ever.
func (o *openFile) lockSharedWithRetries() {
	for try := 0; !o.locked && try < maxLockAttempts; try++ {
		time.Sleep(time.Duration(try) * time.Millisecond)
		o.locked = tryLockShared(o.File)
	}
}

// endsWithTornLine reports whether the file ends with a part of a line that nobody is still writing.
func (o *openFile) endsWithTornLine() bool {
	end := o.readTail(tailSize)
	if len(end) == 0 || end[len(end)-1] == '\n' {
		return false
	}
	if !o.shared {
		return true
	}
	time.Sleep(otherWriterGracePeriod)
	return bytes.Equal(end, o.readTail(tailSize))
}

// readTail returns up to n bytes from the end of the file, or nil if it cannot be read back.
func (o *openFile) readTail(n int64) []byte {
	info, err := o.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}

	f, err := os.OpenFile(o.Name(), os.O_RDONLY|syscall.O_NONBLOCK, 0) // o is open for writing only
	if err != nil {
		return nil
	}
	defer f.Close()

	end := make([]byte, min(info.Size(), n))
	// the file was truncated in the meantime
	if read, _ := f.ReadAt(end, info.Size()-int64(len(end))); read < len(end) {
		return nil
	}
	return end
}

func (o *openFile) close() error {
	o.release()
	return o.Close()
}

// Tail returns the end of the file, or nil if it cannot be read back. Call it before Run.
func (f *File) Tail() []byte { return f.current.readTail(tailSize) }

// Torn reports whether the file ends with a part of a line that nobody will complete. Call it before Run.
func (f *File) Torn() bool { return f.current.torn }

// Shared reports whether another process was writing the file when it was opened. Call it before Run.
func (f *File) Shared() bool { return f.current.shared }

// Resume compares the first lines of the backlog with the end of the file, because the previous run may have written
// more than it has recorded. It returns the size of the lines that the file has already. If the file ends within the
// line after them, the sink completes that line. Call it before Run.
func (f *File) Resume(waiting []byte) (written int) {
	tail := f.Tail()
	completeEnd := bytes.LastIndexByte(tail, '\n') + 1
	if completeEnd > 0 {
		lastLine := tail[bytes.LastIndexByte(tail[:completeEnd-1], '\n')+1 : completeEnd]
		at := bytes.Index(waiting, lastLine)
		if at == 0 || (at > 0 && waiting[at-1] == '\n') {
			written = at + len(lastLine)
		}
	}

	if partial := tail[completeEnd:]; len(partial) > 0 && bytes.HasPrefix(waiting[written:], partial) {
		f.current.lines.partialBytes = len(partial)
		f.current.torn = false
	}
	return written
}

// Reopen makes the sink open its path again before the next line. Any goroutine may call it.
func (f *File) Reopen() { f.reopenRequested.Store(true) }

// Run implements Sink.
func (f *File) Run(ctx context.Context, cursor *stream.Cursor, closing <-chan struct{}) {
	runWriteLoop(ctx, f, cursor, closing)
}

func (f *File) writeLines(lines []byte) (wholeLineBytes int, err error) {
	if !f.current.locked {
		f.current.locked = tryLockShared(f.current.File)
	}

	info, err := f.reopenIfPathChanged()
	if err != nil {
		return 0, err
	}
	if f.rotator != nil && f.current.lines.partialBytes == 0 && !f.current.torn {
		lines = f.rotator.limitToMaxFileSize(lines)
		f.rotateIfDue(info, len(lines))
	}

	open := f.current
	if open.lines.partialBytes == 0 && f.wouldUseReserve(len(lines)) {
		if f.rotator != nil {
			f.rotator.cleanUpWhileBlocked()
		}
		return 0, errSpoolReserve
	}

	if open.torn {
		if _, err := open.Write([]byte("\n")); err != nil {
			if f.rotator != nil { // this file may have filled the disk, and only a rotated one is shortened
				f.rotateIfDue(info, len(lines))
			}
			return 0, err
		}
		open.torn = false
	}

	n, err := open.lines.writeTo(open, lines)
	if err != nil && f.rotator != nil { // checkExternalChanges is not called while writes fail
		f.rotator.cleanUpWhileBlocked()
	}
	return n, err
}

func (f *File) checkExternalChanges() {
	if _, err := f.reopenIfPathChanged(); err != nil {
		f.report(err)
	}
	if f.rotator != nil {
		f.rotator.retryUnfinishedCleanup()
	}
}

// reopenIfPathChanged opens the path again if it no longer leads to the open file. It returns the state of the file
// that is open then. An error means that lines would vanish with that file.
func (f *File) reopenIfPathChanged() (fs.FileInfo, error) {
	own, err := f.current.Stat()
	if err != nil {
		return nil, err
	}

	reopenRequested := f.reopenRequested.Swap(false)
	pathInfo, err := os.Stat(f.path)
	if err == nil && os.SameFile(pathInfo, own) {
		f.missingSince = time.Time{}
		return own, nil
	}

	missing := err != nil
	if missing && f.missingSince.IsZero() {
		f.missingSince = time.Now()
	}

	recentlyRenamed := missing && time.Since(f.missingSince) < renameGracePeriod
	switch {
	case own.Mode().IsRegular() && isUnlinked(own):
		return f.recreateRemovedFile(own)
	case f.current.lines.partialBytes > 0: // the rest of the line belongs in the old file
		f.reopenRequested.CompareAndSwap(false, reopenRequested)
		return own, nil
	case !reopenRequested && (!own.Mode().IsRegular() || recentlyRenamed):
		return own, nil
	}

	if err := f.switchToFileAtPath(own); err != nil {
		f.missingSince = time.Now()
		f.report(fmt.Errorf("cannot be reopened, so audit events still go to the old file: %w", err))
		return own, nil
	}
	if missing && !reopenRequested {
		f.report(errors.New(
			"the file was renamed, so audit events now go to a new file (send SIGHUP after renaming it)"))
	}
	return f.current.info, nil
}

// recreateRemovedFile goes on in a new file, because nobody can read the open one any more.
func (f *File) recreateRemovedFile(removed fs.FileInfo) (fs.FileInfo, error) {
	err := os.MkdirAll(filepath.Dir(f.path), dirMode)
	if err == nil {
		err = f.switchToFileAtPath(removed)
	}
	if err != nil {
		return nil, fmt.Errorf("the file was removed, and cannot be created again: %w", err)
	}
	f.report(fmt.Errorf("the file was removed or replaced, with its %d bytes; audit events now go to the new file",
		removed.Size()))
	return f.current.info, nil
}

// switchToFileAtPath opens the path in place of the open file. A new file gets the permissions of that one.
func (f *File) switchToFileAtPath(old fs.FileInfo) error {
	_, statErr := os.Stat(f.path)
	next, err := openAndLockCurrentFile(f.path, old.Mode().Perm())
	if err != nil {
		return err
	}
	if statErr != nil && old.Mode().IsRegular() {
		copyModeAndOwner(next.File, old)
	}

	f.missingSince = time.Time{}
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.closed {
		return errors.Join(os.ErrClosed, next.close())
	}
	if err := f.current.close(); err != nil {
		f.report(err)
	}

	f.current = next
	if f.rotator != nil {
		f.rotator.requestCleanup()
	}
	return nil
}

// rotateIfDue starts a new file if that is due before the next write. If the old one cannot be renamed, it gets the
// lines.
func (f *File) rotateIfDue(openInfo fs.FileInfo, nextBytes int) {
	if !f.missingSince.IsZero() || !f.rotator.renameIfRotationDue(openInfo, nextBytes) {
		return
	}
	if err := f.switchToFileAtPath(openInfo); err != nil {
		f.report(fmt.Errorf("a new file cannot be created, so audit events still go to the rotated file: %w", err))
	}
}

// Close implements Sink.
func (f *File) Close(ctx context.Context) error {
	f.mu.Lock()
	f.closed = true
	err := f.current.close()
	f.mu.Unlock()
	if f.rotator != nil {
		f.rotator.close(ctx)
	}
	return err
}
