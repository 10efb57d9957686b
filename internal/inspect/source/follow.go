package source

import (
	"context"
	"io"
	"math"
	"os"
	"regexp"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

const (
	// pollInterval is the interval for checking a file for new lines.
	pollInterval = 100 * time.Millisecond
	// maxBacklogBytes limits how much of an existing file is read, in bytes.
	maxBacklogBytes = 4 << 20
)

// followedFile reads a file and waits for more, across log rotation: when a new file gets the name, it is read next. It
// implements io.Reader. Reading ends when ctx is cancelled.
type followedFile struct {
	ctx  context.Context
	path string
	file *os.File
	next *os.File // the file that has replaced it

	backlog  io.Reader // what the file had at the start; nil once that is read
	caughtUp bool      // nothing was read since errCaughtUp
}

// FollowFile returns a Source for the end of a file and for all that is added to it, until ctx is cancelled.
func FollowFile(ctx context.Context, path string, warn Warn) (Source, error) {
	return followFile(ctx, path, maxBacklogBytes, warn)
}

// FollowWholeFile is like FollowFile, but begins at the start of the file.
func FollowWholeFile(ctx context.Context, path string, warn Warn) (Source, error) {
	return followFile(ctx, path, math.MaxInt64, warn)
}

func followFile(ctx context.Context, path string, backlogBytes int64, warn Warn) (Source, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	head := make([]byte, magicSize)
	n, _ := f.ReadAt(head, 0) // a pipe has none
	head = head[:n]
	if detectDecompressor(head) != nil || files.IsUTF16(head) {
		f.Close()
		warn(path + " is compressed or not in UTF-8: it is read once, and not followed")
		return &unfollowableFile{fileList: fileList{names: []string{path}, warn: warn}}, nil
	}

	start := int64(0)
	end, err := f.Seek(0, io.SeekEnd)
	if err == nil { // a pipe cannot seek, and has no backlog
		if !multilineJSONStart.Match(head) {
			start = max(0, end-backlogBytes)
		}
		f.Seek(start, io.SeekStart)
	}

	r := newReader(&followedFile{ctx: ctx, path: path, file: f, backlog: io.LimitReader(f, end-start)}, warn)
	r.midLine = start > 0
	return r, nil
}

// multilineJSONStart matches the start of an array or of indented JSON. Neither can be read from the middle.
var multilineJSONStart = regexp.MustCompile(`^\x{feff}?(\[\{|[\[{]\r?\n)`)

// unfollowableFile is a file that cannot be followed. All of it is backlog.
type unfollowableFile struct {
	fileList
	ended bool
}

// Next implements Source.
func (f *unfollowableFile) Next() (Batch, error) {
	b, err := f.fileList.Next()
	if err == io.EOF && !f.ended {
		f.ended = true
		return Batch{CaughtUp: true}, nil
	}
	return b, err
}

// Read waits for more data.
func (f *followedFile) Read(p []byte) (int, error) {
	if f.backlog != nil {
		if n, err := f.backlog.Read(p); err != io.EOF {
			return n, err
		}
		f.backlog = nil
		return 0, errCaughtUp
	}

	for {
		n, err := f.file.Read(p)
		if n > 0 || (err != nil && err != io.EOF) {
			f.caughtUp = false
			return n, err
		}

		if f.next != nil { // now everything is read that was written to the old file before the change
			f.file.Close()
			f.file = f.next
			f.next = nil
			continue
		}
		if f.reopenOrRewindIfRotated() {
			continue
		}
		if !f.caughtUp {
			f.caughtUp = true
			return 0, errCaughtUp
		}

		select {
		case <-f.ctx.Done():
			return 0, io.EOF
		case <-time.After(pollInterval):
		}
	}
}

// reopenOrRewindIfRotated rewinds a truncated file, or opens a new, non-empty file that has taken its name. It reports
// whether there is more to read.
func (f *followedFile) reopenOrRewindIfRotated() (hasMoreToRead bool) {
	named, err := os.Stat(f.path)
	if err != nil {
		return false // the file was moved, and there is no new one yet
	}

	open, err := f.file.Stat()
	if err != nil {
		return false
	}

	if os.SameFile(named, open) {
		at, err := f.file.Seek(0, io.SeekCurrent)
		if err != nil || at <= open.Size() {
			return false
		}
		_, err = f.file.Seek(0, io.SeekStart)
		return err == nil
	}

	if named.Size() > 0 {
		f.next, err = os.Open(f.path)
	}
	return f.next != nil && err == nil
}

// Close closes the open files.
func (f *followedFile) Close() error {
	if f.next != nil {
		f.next.Close()
	}
	return f.file.Close()
}
