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
	// renamedFor is how long lines go on to a file that was renamed, while nothing has its name. logrotate creates the
	// new file itself, and fails if that exists.
	renamedFor = 5 * time.Second
	// openTries limits the attempts to open a file that other processes keep rotating.
	openTries = 100
	// lockTries is how often a lock is asked for. Another ackproxy holds an exclusive one only for a moment.
	lockTries = 10
	// writeTime is how long another process may need for a write that it has begun.
	writeTime = 250 * time.Millisecond
	// tailSize is enough for one whole line and one incomplete line.
	tailSize = 16 << 10
)

// File is a sink that appends to the file with a name, whichever file that is at the time. Other processes may append to
// the same file, and rotate it.
type File struct {
	path    string
	report  func(error)
	rotator *rotator // nil: ackproxy does not rotate the file
	reopen  atomic.Bool

	// mu guards current, which the sink's goroutine replaces and Close ends.
	mu     sync.Mutex
	open   *openFile
	closed bool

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

// OpenFile opens or creates a file. rotation may be nil. report gets what the sink has noticed, and must not wait. If the
// path is a pipe without a reader, OpenFile returns an error instead of waiting.
func OpenFile(path string, rotation *Rotation, report func(error)) (*File, error) {
	open, err := openPath(path, fileMode)
	if err != nil {
		return nil, err
	}
	f := &File{path: path, report: report, open: open}
	if open.shared {
		report(errors.New("another process writes the same file; both continue, and their audit events are interleaved"))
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
	if err := mayWrite(checked); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s cannot be written by this user: %w", path, err)
	}
	return nil
}

// openPath opens and locks the file that has the path. Until the lock is held, another process may rotate and compress it.
func openPath(path string, mode fs.FileMode) (*openFile, error) {
	for try := 1; ; try++ {
		open, err := openAndLock(path, mode)
		if err != nil {
			return nil, err
		}
		named, err := os.Stat(path)
		if err == nil && os.SameFile(named, open.info) || !open.info.Mode().IsRegular() {
			return open, nil
		}
		if err := open.close(); err != nil {
			return nil, err
		}
		if try == openTries {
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
		open.release, err = claim(open.info)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	open.lines.piecewise = mayHang(open.info)
	open.locked = !open.info.Mode().IsRegular()
	open.shared = !open.locked && !lockExclusive(f)
	open.lock()
	open.torn = open.endsWithinLine()
	return open, nil
}

// lock keeps every process from compressing or removing the file while we may write to it. It does not wait for long,
// because any reader of the file could hold a lock for ever.
func (o *openFile) lock() {
	for try := 0; !o.locked && try < lockTries; try++ {
		time.Sleep(time.Duration(try) * time.Millisecond)
		o.locked = lockShared(o.File)
	}
}

// endsWithinLine reports whether the file ends with a part of a line that nobody is still writing.
func (o *openFile) endsWithinLine() bool {
	end := o.tail(tailSize)
	if len(end) == 0 || end[len(end)-1] == '\n' {
		return false
	}
	if !o.shared {
		return true
	}
	time.Sleep(writeTime)
	return bytes.Equal(end, o.tail(tailSize))
}

// tail returns up to n bytes from the end of the file, or nil if it cannot be read back.
func (o *openFile) tail(n int64) []byte {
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
	if read, _ := f.ReadAt(end, info.Size()-int64(len(end))); read < len(end) { // the file was truncated in the meantime
		return nil
	}
	return end
}

func (o *openFile) close() error {
	o.release()
	return o.Close()
}

// Tail returns the end of the file, or nil if it cannot be read back. Call it before Run.
func (f *File) Tail() []byte { return f.open.tail(tailSize) }

// Torn reports whether the file ends with a part of a line that nobody will complete. Call it before Run.
func (f *File) Torn() bool { return f.open.torn }

// Shared reports whether another process was writing the file when it was opened. Call it before Run.
func (f *File) Shared() bool { return f.open.shared }

// Resume compares the first lines of the backlog with the end of the file, because the previous run may have written more than it has recorded. It returns the size of the lines that the file has already. If the file ends within the line after them, the sink completes that line. Call it before Run.
func (f *File) Resume(waiting []byte) (written int) {
	tail := f.Tail()
	whole := bytes.LastIndexByte(tail, '\n') + 1
	if whole > 0 {
		lastLine := tail[bytes.LastIndexByte(tail[:whole-1], '\n')+1 : whole]
		at := bytes.Index(waiting, lastLine)
		if at == 0 || at > 0 && waiting[at-1] == '\n' {
			written = at + len(lastLine)
		}
	}
	if begun := tail[whole:]; len(begun) > 0 && bytes.HasPrefix(waiting[written:], begun) {
		f.open.lines.begun = len(begun)
		f.open.torn = false
	}
	return written
}

// Reopen makes the sink open its path again before the next line. Any goroutine may call it.
func (f *File) Reopen() { f.reopen.Store(true) }

// Run implements Sink.
func (f *File) Run(ctx context.Context, cursor *stream.Cursor, closing <-chan struct{}) {
	run(ctx, f, cursor, closing)
}

func (f *File) write(lines []byte) (int, error) {
	if !f.open.locked {
		f.open.locked = lockShared(f.open.File)
	}
	info, err := f.follow()
	if err != nil {
		return 0, err
	}
	if f.rotator != nil && f.open.lines.begun == 0 && !f.open.torn {
		lines = f.rotator.limit(lines)
		f.rotate(info, len(lines))
	}
	open := f.open
	if open.torn {
		if _, err := open.Write([]byte("\n")); err != nil {
			if f.rotator != nil { // this file may have filled the disk, and only a rotated one is shortened
				f.rotate(info, len(lines))
			}
			return 0, err
		}
		open.torn = false
	}
	n, err := open.lines.writeTo(open, lines)
	if err != nil && f.rotator != nil { // checkExternalChanges is not called while writes fail
		f.rotator.retry()
	}
	return n, err
}

func (f *File) check() {
	if _, err := f.follow(); err != nil {
		f.report(err)
	}
	if f.rotator != nil {
		f.rotator.retry()
	}
}

// follow opens the path again if it no longer leads to the open file. It returns the state of the file that is open
// then. An error means that lines would vanish with that file.
func (f *File) follow() (fs.FileInfo, error) {
	own, err := f.open.Stat()
	if err != nil {
		return nil, err
	}
	asked := f.reopen.Swap(false)
	named, err := os.Stat(f.path)
	if err == nil && os.SameFile(named, own) {
		f.missingSince = time.Time{}
		return own, nil
	}
	missing := err != nil
	if missing && f.missingSince.IsZero() {
		f.missingSince = time.Now()
	}

	recentlyRenamed := missing && time.Since(f.missingSince) < renamedFor
	switch {
	case own.Mode().IsRegular() && unlinked(own):
		return f.replaceRemoved(own)
	case f.open.lines.begun > 0: // the rest of the line belongs in the old file
		f.reopen.CompareAndSwap(false, asked)
		return own, nil
	case !asked && (!own.Mode().IsRegular() || recentlyRenamed):
		return own, nil
	}
	if err := f.switchFile(own); err != nil {
		f.missingSince = time.Now()
		f.report(fmt.Errorf("cannot be reopened, so audit events still go to the old file: %w", err))
		return own, nil
	}
	if missing && !asked {
		f.report(errors.New("the file was renamed, so audit events now go to a new file (send SIGHUP after renaming it)"))
	}
	return f.open.info, nil
}

// replaceRemoved goes on in a new file, because nobody can read the open one any more.
func (f *File) replaceRemoved(removed fs.FileInfo) (fs.FileInfo, error) {
	err := os.MkdirAll(filepath.Dir(f.path), dirMode)
	if err == nil {
		err = f.switchFile(removed)
	}
	if err != nil {
		return nil, fmt.Errorf("the file was removed, and cannot be created again: %w", err)
	}
	f.report(fmt.Errorf("the file was removed or replaced, with its %d bytes; audit events now go to the new file", removed.Size()))
	return f.open.info, nil
}

// switchFile opens the path in place of the open file. A new file gets the permissions of that one.
func (f *File) switchFile(old fs.FileInfo) error {
	_, absent := os.Stat(f.path)
	next, err := openPath(f.path, old.Mode().Perm())
	if err != nil {
		return err
	}
	if absent != nil && old.Mode().IsRegular() {
		inherit(next.File, old)
	}
	f.missingSince = time.Time{}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return errors.Join(os.ErrClosed, next.close())
	}
	if err := f.open.close(); err != nil {
		f.report(err)
	}
	f.open = next
	if f.rotator != nil {
		f.rotator.tidy()
	}
	return nil
}

// rotate starts a new file if that is due before the next write. If the old one cannot be renamed, it gets the lines.
func (f *File) rotate(own fs.FileInfo, n int) {
	if !f.missingSince.IsZero() || !f.rotator.rename(own, n) {
		return
	}
	if err := f.switchFile(own); err != nil {
		f.report(fmt.Errorf("a new file cannot be created, so audit events still go to the rotated file: %w", err))
	}
}

// Close implements Sink.
func (f *File) Close(ctx context.Context) error {
	f.mu.Lock()
	f.closed = true
	err := f.open.close()
	f.mu.Unlock()
	if f.rotator != nil {
		f.rotator.close(ctx)
	}
	return err
}
