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

// oldName matches what follows the path in the name of an old file. Earlier releases compressed to NAME.tmp.
var oldName = regexp.MustCompile(`^-(\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3})-[a-z]+(\.zst|\.gz)?(\.tmp)?$`)

// oldFile is a rotated file.
type oldFile struct {
	path       string
	rotated    time.Time
	compressed bool
	size       int64
	staysPlain bool // a log shipper may not have read its end yet
}

// oldFiles returns the rotated files, newest first.
func (r *rotator) oldFiles() ([]oldFile, error) {
	dir, base := filepath.Split(r.path)
	entries, err := os.ReadDir(cmp.Or(dir, "."))
	if err != nil {
		return nil, err
	}
	var files []oldFile
	for _, e := range slices.Backward(entries) {
		rest, ours := strings.CutPrefix(e.Name(), base)
		parts := oldName.FindStringSubmatch(rest)
		if !ours || parts == nil || !e.Type().IsRegular() {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if parts[3] != "" {
			if exists(strings.TrimSuffix(path, parts[2]+parts[3])) {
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
			files = append(files, oldFile{path: path, rotated: rotated, compressed: parts[2] != "", size: info.Size()})
		}
	}
	// A file from a time without MaxTotal keeps far more of its lines if it is compressed before it is cut.
	if len(files) > 0 && (r.MaxTotal == 0 || !r.isUnusual(files[0].size)) {
		files[0].staysPlain = !files[0].compressed
	}
	return files, nil
}

func (r *rotator) compressAndExpire() error {
	files, err := r.oldFiles()
	errs := []error{err}
	maxAge := (r.MaxAge + day - 1) / day * day
	newer := 0
	for i, f := range files {
		if i > 0 && !f.rotated.Equal(files[i-1].rotated) { // a file and its compressed copy count as one
			newer++
		}
		tooMany := r.MaxFiles > 0 && newer >= r.MaxFiles
		tooOld := maxAge > 0 && time.Since(f.rotated) > maxAge
		expired := tooMany || tooOld
		if expired || r.needsCompression(f) {
			errs = append(errs, r.retire(f.path, expired))
		}
	}
	return errors.Join(errs...)
}

func (r *rotator) needsCompression(f oldFile) bool {
	return !f.compressed && !f.staysPlain && r.suffix() != ""
}

func (r *rotator) suffix() string {
	switch r.Compress {
	case "zstd":
		return zstdSuffix
	case "gzip":
		return gzipSuffix
	}
	return ""
}

// retire removes an old file, after compressing it unless it has expired.
func (r *rotator) retire(path string, expired bool) error {
	return r.withLock(path, func(f *os.File, info fs.FileInfo) error {
		if expired {
			_ = os.Remove(r.draftOf(path)) // a process may have been killed while it copied the file
		} else if err := r.writeCopy(f, info, f, path+r.suffix()); err != nil {
			return err
		}
		return removeOpen(f)
	})
}

// withLock calls change for an old file. It leaves a file alone that a process still writes or changes.
func (r *rotator) withLock(path string, change func(*os.File, fs.FileInfo) error) error {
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
	if !lockExclusive(f) {
		r.unfinished.Store(true)
		return nil
	}
	info, err := f.Stat()
	if err != nil || unlinked(info) { // another process was faster
		return err
	}
	return change(f, info)
}

// draftOf returns the name of a file's compressed copy until that is whole. PATH* does not match it.
func (r *rotator) draftOf(path string) string {
	dir, name := filepath.Split(path)
	return filepath.Join(dir, "."+name+r.suffix()+".tmp")
}

// writeCopy writes lines of a file durably under a name, whose suffix says how they are compressed.
func (r *rotator) writeCopy(from *os.File, info fs.FileInfo, lines io.Reader, name string) error {
	draft, err := os.OpenFile(r.draftOf(from.Name()), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}
	inherit(draft, info)
	err = copyCompressed(draft, lines, filepath.Ext(name))
	if err == nil {
		err = draft.Sync() // the original is removed next
	}
	err = errors.Join(err, draft.Close())
	if runtime.GOOS == "windows" && name == from.Name() {
		_ = from.Close() // Windows replaces no open file
	}
	if err == nil {
		err = os.Rename(draft.Name(), name)
	}
	if err != nil {
		_ = os.Remove(draft.Name())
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
		w, err = zstd.NewWriter(to, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(512<<10), zstd.WithLowerEncoderMem(true))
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
