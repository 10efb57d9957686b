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
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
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
		expired := r.MaxFiles > 0 && newer >= r.MaxFiles || maxAge > 0 && time.Since(f.rotated) > maxAge
		if expired || !f.compressed && r.suffix() != "" {
			errs = append(errs, r.retire(f.path, expired))
		}
	}
	return errors.Join(errs...)
}

// expireBySize removes the oldest files beyond MaxTotal. It leaves room for the current file, and for one that is being
// compressed.
func (r *rotator) expireBySize() error {
	if r.MaxTotal == 0 {
		return nil
	}
	files, err := r.oldFiles()
	errs := []error{err}
	total := 2 * r.MaxBytes
	for _, f := range files {
		// A file that was rotated a moment ago must not cost many compressed ones. Its turn comes next.
		awaitsCompression := !f.compressed && r.suffix() != "" && (len(r.work) > 0 || time.Since(f.rotated) < renameAgainAfter)
		if !awaitsCompression {
			total += f.size
		}
		if total > r.MaxTotal {
			errs = append(errs, r.retire(f.path, true))
		}
	}
	return errors.Join(errs...)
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

// retire removes an old file, after compressing it unless it has expired. It leaves a file alone that a process still
// writes or compresses.
func (r *rotator) retire(path string, expired bool) error {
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
	if expired {
		_ = os.Remove(r.draftOf(path)) // a process may have been killed while it compressed the file
	} else if err := r.compress(f, info); err != nil {
		return err
	}
	return removeOpen(f)
}

// draftOf returns the name of a file's compressed copy until that is whole. PATH* does not match it.
func (r *rotator) draftOf(path string) string {
	dir, name := filepath.Split(path)
	return filepath.Join(dir, "."+name+r.suffix()+".tmp")
}

// compress writes the compressed copy of a file.
func (r *rotator) compress(from *os.File, info fs.FileInfo) error {
	draft, err := os.OpenFile(r.draftOf(from.Name()), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}
	inherit(draft, info)
	err = r.copyCompressed(draft, from)
	if err == nil {
		err = draft.Sync() // the original is removed next
	}
	err = errors.Join(err, draft.Close())
	if err == nil {
		err = os.Rename(draft.Name(), from.Name()+r.suffix())
	}
	if err != nil {
		_ = os.Remove(draft.Name())
	}
	return err
}

func (r *rotator) copyCompressed(to io.Writer, from io.Reader) (err error) {
	var w io.WriteCloser
	if r.suffix() == gzipSuffix {
		w = gzip.NewWriter(to)
	} else { // a sidecar has little memory, and lines repeat within a small window
		w, err = zstd.NewWriter(to, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(512<<10), zstd.WithLowerEncoderMem(true))
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(w, from)
	return errors.Join(err, w.Close())
}
