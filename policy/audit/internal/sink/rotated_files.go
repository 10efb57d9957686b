package sink

import (
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

const (
	zstdSuffix = ".zst"
	gzipSuffix = ".gz"
	day        = 24 * time.Hour
)

// rotatedNamePattern matches what follows the path in the name of an old file. Earlier releases compressed to NAME.tmp.
var rotatedNamePattern = regexp.MustCompile(`^-(\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3})-[a-z]+(\.zst|\.gz)?(\.tmp)?$`)

// rotatedFile is a rotated file.
type rotatedFile struct {
	path             string
	rotatedAt        time.Time
	compressed       bool
	size             int64
	keepUncompressed bool // a log shipper may not have read its end yet
}

// listRotatedFiles returns the rotated files, newest first.
func (r *rotator) listRotatedFiles() ([]rotatedFile, error) {
	dir, base := filepath.Split(r.path)
	entries, err := os.ReadDir(cmp.Or(dir, "."))
	if err != nil {
		return nil, err
	}

	var files []rotatedFile
	for _, e := range slices.Backward(entries) {
		rest, ours := strings.CutPrefix(e.Name(), base)
		parts := rotatedNamePattern.FindStringSubmatch(rest)
		if !ours || parts == nil || !e.Type().IsRegular() {
			continue
		}

		path := filepath.Join(dir, e.Name())
		if parts[3] != "" {
			if pathExists(strings.TrimSuffix(path, parts[2]+parts[3])) {
				_ = os.Remove(path) // its source is compressed again
			}
			continue
		}

		rotated, err := time.Parse(stampFormat, parts[1])
		info, statErr := e.Info()
		if statErr != nil { // another process has removed it
			continue
		}

		reserved := info.Size() == 0 && parts[2] == ""
		if err == nil && !reserved {
			files = append(files, rotatedFile{
				path:       path,
				rotatedAt:  rotated,
				compressed: parts[2] != "",
				size:       info.Size(),
			})
		}
	}

	// A file from a time without MaxTotal keeps far more of its lines if it is compressed before it is cut.
	if len(files) > 0 && (r.MaxTotal == 0 || !r.isOversized(files[0].size)) {
		files[0].keepUncompressed = !files[0].compressed
	}
	return files, nil
}

func (r *rotator) compressAndExpire() error {
	files, err := r.listRotatedFiles()
	errs := []error{err}
	maxAge := (r.MaxAge + day - 1) / day * day
	newer := 0
	for i, f := range files {
		if i > 0 && !f.rotatedAt.Equal(files[i-1].rotatedAt) { // a file and its compressed copy count as one
			newer++
		}
		tooMany := r.MaxFiles > 0 && newer >= r.MaxFiles
		tooOld := maxAge > 0 && time.Since(f.rotatedAt) > maxAge
		expired := tooMany || tooOld
		if expired || r.needsCompression(f) {
			errs = append(errs, r.compressOrDeleteFile(f.path, expired))
		}
	}

	return errors.Join(errs...)
}

func (r *rotator) needsCompression(f rotatedFile) bool {
	return !f.compressed && !f.keepUncompressed && r.compressionSuffix() != ""
}

func (r *rotator) compressionSuffix() string {
	switch r.Compress {
	case "zstd":
		return zstdSuffix
	case "gzip":
		return gzipSuffix
	}
	return ""
}

// compressOrDeleteFile removes an old file, after compressing it unless it has expired.
func (r *rotator) compressOrDeleteFile(path string, expired bool) error {
	return r.withExclusiveFileLock(path, func(f *os.File, info fs.FileInfo) error {
		if expired {
			_ = os.Remove(r.tmpCopyPath(path)) // a process may have been killed while it copied the file
		} else if err := r.writeDurableCopy(f, info, f, path+r.compressionSuffix()); err != nil {
			return err
		}
		return removeOpenFile(f)
	})
}

// withExclusiveFileLock calls change for an old file. It leaves a file alone that a process still writes or changes.
func (r *rotator) withExclusiveFileLock(path string, change func(*os.File, fs.FileInfo) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0) // NFS wants a writer for an exclusive lock
	if errors.Is(err, fs.ErrPermission) {
		f, err = os.Open(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()

	if !tryLockExclusive(f) {
		r.unfinished.Store(true)
		return nil
	}

	info, err := f.Stat()
	if err != nil || isUnlinked(info) { // another process was faster
		return err
	}
	return change(f, info)
}

// tmpCopyPath returns the name of a file's compressed copy until that is whole. PATH* does not match it.
func (r *rotator) tmpCopyPath(path string) string {
	dir, name := filepath.Split(path)
	return filepath.Join(dir, "."+name+r.compressionSuffix()+".tmp")
}

// writeDurableCopy writes lines of a file durably under a name, whose suffix says how they are compressed.
func (r *rotator) writeDurableCopy(from *os.File, info fs.FileInfo, lines io.Reader, name string) error {
	tmp, err := os.OpenFile(r.tmpCopyPath(from.Name()), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}

	copyModeAndOwner(tmp, info)
	err = copyCompressed(tmp, lines, filepath.Ext(name))
	if err == nil {
		err = tmp.Sync() // the original is removed next
	}

	err = errors.Join(err, tmp.Close())
	if runtime.GOOS == "windows" && name == from.Name() {
		_ = from.Close() // Windows replaces no open file
	}
	if err == nil {
		err = os.Rename(tmp.Name(), name)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
		return err
	}

	return files.SyncDir(filepath.Dir(name))
}

func copyCompressed(to io.Writer, from io.Reader, suffix string) (err error) {
	var w io.WriteCloser
	switch suffix {
	case gzipSuffix:
		w = gzip.NewWriter(to)
	case zstdSuffix: // a sidecar has little memory, and lines repeat within a small window
		w, err = zstd.NewWriter(to, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(512<<10),
			zstd.WithLowerEncoderMem(true))
	default:
		_, err = io.Copy(to, from)
		return err
	}

	if err != nil {
		return err
	}

	_, err = io.Copy(w, from)
	return errors.Join(err, w.Close())
}
