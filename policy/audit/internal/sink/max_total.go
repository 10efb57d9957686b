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

	all, err := r.listRotatedFiles()
	excess, freeBytes := r.filesBeyondMaxTotal(all)
	if len(excess) == 0 {
		return err
	}

	var keepBytes int64
	if r.isOversized(excess[0].size) && freeBytes >= minWriteBytes {
		keepBytes = freeBytes / 4 * 3 // with no room to spare, each rotation would copy the file again
	}

	r.warnOfLargeDeletion(excess, keepBytes)
	errs := []error{err}
	for i, f := range slices.Backward(excess) {
		if i == 0 && keepBytes > 0 {
			errs = append(errs, r.trimToNewestLines(f.path, keepBytes))
		} else {
			errs = append(errs, r.compressOrDeleteFile(f.path, true))
		}
	}
	return errors.Join(errs...)
}

// isOversized reports whether a size is more than twice the size of any file that is rotated under MaxTotal.
func (r *rotator) isOversized(size int64) bool { return size > r.MaxTotal/4 }

// filesBeyondMaxTotal returns the files that do not fit, newest first, and the room that the others leave. It reserves
// room for the current file, and for one that is being compressed.
func (r *rotator) filesBeyondMaxTotal(all []rotatedFile) (excess []rotatedFile, freeBytes int64) {
	freeBytes = r.MaxTotal - 2*r.MaxBytes
	for i, f := range all {
		// A file that became due a moment ago, with the rotation after its own, must not cost many compressed ones. Its
		// turn comes next.
		if r.needsCompression(f) &&
			(len(r.cleanupRequests) > 0 || time.Since(all[max(i-1, 0)].rotatedAt) < rotationRetryInterval) {
			r.unfinished.Store(true) // on a full disk, no further rotation comes
			continue
		}
		if f.size > freeBytes {
			return all[i:], freeBytes
		}
		freeBytes -= f.size
	}

	return nil, freeBytes
}

// warnOfLargeDeletion reports a deletion that is much larger than those that keep pace with new lines.
func (r *rotator) warnOfLargeDeletion(excess []rotatedFile, keepBytes int64) {
	size := -keepBytes
	for _, f := range excess {
		if f.rotatedAt.Before(r.startedAt) || r.isOversized(f.size) {
			size += f.size
		}
	}
	if r.isOversized(size) {
		r.report(fmt.Errorf("the log is larger than rotate.max_total or --audit-keep allows, so ackproxy will now delete its oldest events: about %.1f MiB on disk, in %s and older files",
			float64(size)/(1<<20), filepath.Base(excess[0].path)))
	}
}

// trimToNewestLines replaces an old file by its last lines, which take about keepBytes on disk.
func (r *rotator) trimToNewestLines(path string, keepBytes int64) error {
	return r.withExclusiveFileLock(path, func(f *os.File, info fs.FileInfo) error {
		if info.Size() <= keepBytes { // another process was faster
			return nil
		}

		text, err := openDecompressedFrom(f, info.Size()-keepBytes)
		if err != nil {
			return fmt.Errorf("%s cannot be shortened: %w", path, err)
		}

		lines := bufio.NewReaderSize(truncationTolerantReader{text}, minWriteBytes)
		partial, err := lines.ReadSlice('\n')
		if err != nil {
			return fmt.Errorf("%s cannot be shortened, because no end of a line is found: %w", path, err)
		}

		err = r.writeDurableCopy(f, info, lines, path)
		full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		if full && text == f { // this file may be what has filled the disk
			err = keepOnlyTailInPlace(f, info.Size(), keepBytes-int64(len(partial)))
		}
		if err != nil {
			return fmt.Errorf("%s cannot be shortened: %w", path, err)
		}
		return nil
	})
}

// keepOnlyTailInPlace leaves only the last bytes of a file, and needs no free space. A crash leaves some of them twice.
func keepOnlyTailInPlace(f *os.File, size, keepBytes int64) error {
	if _, err := io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, size-keepBytes, keepBytes)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return f.Truncate(keepBytes)
}

// truncationTolerantReader reads what is left of a compressed file that has lost its end.
type truncationTolerantReader struct{ io.Reader }

// Read implements io.Reader.
func (r truncationTolerantReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// openDecompressedFrom returns the text of an old file, from about an offset on disk.
func openDecompressedFrom(f *os.File, offset int64) (text io.Reader, err error) {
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
