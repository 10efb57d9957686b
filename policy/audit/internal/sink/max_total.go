package sink

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/klauspost/compress/zstd"
)

// expireBySize removes the oldest lines beyond MaxTotal. Those are whole files, unless one is from a time without this
// limit: it may have the whole history, up to a moment ago.
func (r *rotator) expireBySize() error {
	if r.MaxTotal == 0 {
		return nil
	}
	all, err := r.oldFiles()
	excess, room := r.beyondTotal(all)
	if len(excess) == 0 {
		return err
	}
	var keep int64
	if r.isUnusual(excess[0].size) && room >= leastWrite {
		keep = room / 4 * 3 // with no room to spare, each rotation would copy the file again
	}
	r.announce(excess, keep)
	errs := []error{err}
	for i, f := range slices.Backward(excess) {
		if i == 0 && keep > 0 {
			errs = append(errs, r.shorten(f.path, keep))
		} else {
			errs = append(errs, r.retire(f.path, true))
		}
	}
	return errors.Join(errs...)
}

// isUnusual reports whether a size is more than twice that of any file that is rotated under MaxTotal.
func (r *rotator) isUnusual(size int64) bool { return size > r.MaxTotal/4 }

// beyondTotal returns the files that do not fit, newest first, and the room that the others leave. It reserves room for the
// current file, and for one that is being compressed.
func (r *rotator) beyondTotal(all []oldFile) (excess []oldFile, room int64) {
	room = r.MaxTotal - 2*r.MaxBytes
	for i, f := range all {
		// A file that became due a moment ago, with the rotation after its own, must not cost many compressed ones. Its turn comes next.
		if r.needsCompression(f) && (len(r.work) > 0 || time.Since(all[max(i-1, 0)].rotated) < renameAgainAfter) {
			r.unfinished.Store(true) // on a full disk, no further rotation comes
			continue
		}
		if f.size > room {
			return all[i:], room
		}
		room -= f.size
	}
	return nil, room
}

// announce reports a deletion that is much larger than those that keep pace with new lines.
func (r *rotator) announce(excess []oldFile, keep int64) {
	size := -keep
	for _, f := range excess {
		if f.rotated.Before(r.started) || r.isUnusual(f.size) {
			size += f.size
		}
	}
	if r.isUnusual(size) {
		r.report(fmt.Errorf("the log is larger than rotate.max_total or --audit-keep allows, so ackproxy will now delete its oldest events: about %.1f MiB on disk, in %s and older files",
			float64(size)/(1<<20), filepath.Base(excess[0].path)))
	}
}

// shorten replaces an old file by its last lines, which take about keepBytes on disk.
func (r *rotator) shorten(path string, keep int64) error {
	return r.withLock(path, func(f *os.File, info fs.FileInfo) error {
		if info.Size() <= keep { // another process was faster
			return nil
		}
		text, err := textFrom(f, info.Size()-keep)
		if err != nil {
			return fmt.Errorf("%s cannot be shortened: %w", path, err)
		}
		lines := bufio.NewReaderSize(untilCut{text}, leastWrite)
		partial, err := lines.ReadSlice('\n')
		if err != nil {
			return fmt.Errorf("%s cannot be shortened, because no end of a line is found: %w", path, err)
		}
		err = r.writeCopy(f, info, lines, path)
		full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		if full && text == f { // this file may be what has filled the disk
			err = moveTail(f, info.Size(), keep-int64(len(partial)))
		}
		if err != nil {
			return fmt.Errorf("%s cannot be shortened: %w", path, err)
		}
		return nil
	})
}

// moveTail leaves only the last bytes of a file, and needs no free space. A crash leaves some of them twice.
func moveTail(f *os.File, size, keep int64) error {
	if _, err := io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, size-keep, keep)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return f.Truncate(keep)
}

// untilCut reads what is left of a compressed file that has lost its end.
type untilCut struct{ io.Reader }

// Read implements io.Reader.
func (u untilCut) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// textFrom returns the text of an old file, from about an offset on disk.
func textFrom(f *os.File, offset int64) (text io.Reader, err error) {
	before := &io.LimitedReader{R: f, N: offset}
	whole := io.MultiReader(before, f)
	switch filepath.Ext(f.Name()) {
	case zstdSuffix:
		text, err = zstd.NewReader(whole, zstd.WithDecoderConcurrency(1)) // it neither reads ahead nor needs Close
	case gzipSuffix:
		text, err = gzip.NewReader(whole)
	default:
		_, err = f.Seek(offset, io.SeekStart)
		return f, err
	}
	for err == nil && before.N > 0 {
		_, err = io.CopyN(io.Discard, text, tailSize)
	}
	return text, err
}
