package sink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
)

const (
	// stampFormat is the time in the name of an old file: PATH-TIME-REASON, so that PATH* matches the whole log.
	stampFormat = "2006-01-02T15-04-05.000"
	// leastWrite keeps a tiny MaxBytes from making a file of each line, under load. It is longer than any line.
	leastWrite = 64 << 10
	// renameAgainAfter is the pause after a rotation has failed.
	renameAgainAfter = 10 * time.Second
)

// Rotation says when a file is rotated, and how long old files are kept. Zero values mean no limit.
type Rotation struct {
	MaxBytes int64
	Every    time.Duration
	MaxAge   time.Duration
	MaxFiles int
	Compress string
	MaxTotal int64
}

// rotator renames a file, and tidies the old ones in the background. The usual libraries assume one process for each
// file: they compress a file that another still writes, and truncate the new one. Here, whoever has a file open holds a
// shared lock on it, and an old file is touched only with an exclusive lock.
type rotator struct {
	Rotation
	path    string
	report  func(error)
	started time.Time

	failed time.Time // when a rotation last failed; only for the sink's goroutine

	work       chan struct{} // one token, for the background goroutine
	unfinished atomic.Bool   // it has left a file that was in use
	stop, done chan struct{}
}

func newRotator(path string, rotation Rotation, report func(error)) (*rotator, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("only a regular file can be rotated, not a link, pipe or device (name the file itself, or remove rotate)")
	}
	if err := CheckRotation(path); err != nil {
		report(err)
	}
	if most := rotation.MaxTotal / 8; most > 0 && (rotation.MaxBytes == 0 || rotation.MaxBytes > most) {
		rotation.MaxBytes = most
	}
	r := &rotator{Rotation: rotation, path: path, report: report, started: time.Now(), work: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	r.tidy() // what an earlier run has left
	go r.run()
	return r, nil
}

// CheckRotation returns an error if this process could write a file but not rename it. It changes nothing.
func CheckRotation(path string) error {
	if why := whyNotRenamable(path); why != "" {
		return fmt.Errorf("%s cannot be rotated, because %s, so it will grow without a limit", path, why)
	}
	return nil
}

// limit returns the first lines that fit in a file, and at least one.
func (r *rotator) limit(lines []byte) []byte {
	most := max(r.MaxBytes, leastWrite)
	if r.MaxBytes == 0 || int64(len(lines)) <= most {
		return lines
	}
	return lines[:bytes.LastIndexByte(lines[:most], '\n')+1]
}

// due returns why a file must be rotated before a write of nextBytes, or "".
func (r *rotator) due(info fs.FileInfo, n int) string {
	switch {
	case info.Size() == 0:
	case r.MaxBytes > 0 && info.Size()+int64(n) > r.MaxBytes:
		return "size"
	case r.Every > 0 && info.ModTime().Before(time.Now().Truncate(r.Every)):
		return "time"
	}
	return ""
}

// rename gives the open file the name of an old one if that is due, and reports whether the path must be opened again.
func (r *rotator) rename(own fs.FileInfo, n int) bool {
	reason := r.due(own, n)
	if reason == "" || time.Since(r.failed) < renameAgainAfter {
		return false
	}
	name, err := r.reserveName(reason)
	if err == nil {
		// Another process may have rotated the file by now.
		if named, statErr := os.Stat(r.path); statErr != nil || !os.SameFile(named, own) {
			_ = os.Remove(name) // the cleanup ignores an empty file
			return true
		}
		err = os.Rename(r.path, name)
		if err != nil {
			_ = os.Remove(name)
		}
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return true
	}
	r.failed = time.Now()
	r.report(fmt.Errorf("the file cannot be rotated, and keeps growing: %w (give it a directory that ackproxy may write, or remove rotate)", err))
	return false
}

// reserveName creates an empty file with a new name, because a rename would silently replace another process's file.
func (r *rotator) reserveName(reason string) (string, error) {
	for at := time.Now().UTC(); ; at = at.Add(time.Millisecond) {
		name := r.path + "-" + at.Format(stampFormat) + "-" + reason
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
		if errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return "", err
		}
		if err := f.Close(); err != nil {
			return "", err
		}
		if !exists(name+zstdSuffix) && !exists(name+gzipSuffix) {
			return name, nil
		}
		_ = os.Remove(name)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// tidy makes the background goroutine compress and expire old files.
func (r *rotator) tidy() {
	select {
	case r.work <- struct{}{}:
	default:
	}
}

// retry requests another cleanup if a file was in use the last time.
func (r *rotator) retry() {
	if r.unfinished.Swap(false) {
		r.tidy()
	}
}

func (r *rotator) run() {
	defer close(r.done)
	for {
		select {
		case <-r.work:
			r.tidyNow()
		case <-r.stop:
			if len(r.work) > 0 || r.unfinished.Load() {
				r.tidyNow()
			}
			return
		}
	}
}

func (r *rotator) tidyNow() {
	if err := errors.Join(r.compressAndExpire(), r.expireBySize()); err != nil {
		r.report(fmt.Errorf("old files in %s: %w", filepath.Dir(r.path), err))
	}
}

// close waits for the background goroutine until ctx ends. The next run does what is left.
func (r *rotator) close(ctx context.Context) {
	close(r.stop)
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}
