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
	// minWriteBytes keeps a tiny MaxBytes from making a file of each line, under load. It is longer than any line.
	minWriteBytes = 64 << 10
	// rotationRetryInterval is the pause after a rotation has failed.
	rotationRetryInterval = 10 * time.Second
	// blockedCleanupInterval is how often old files are checked while the current one takes no lines.
	blockedCleanupInterval = time.Minute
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
	path      string
	report    func(error)
	startedAt time.Time

	failedAt         time.Time // when a rotation last failed; only for the sink's goroutine
	blockedCleanupAt time.Time // when cleanUpWhileBlocked last requested a cleanup; only for the sink's goroutine

	cleanupRequests chan struct{} // one token, for the background goroutine
	unfinished      atomic.Bool   // it has left a file that was in use
	stop, done      chan struct{}
}

func newRotator(path string, rotation Rotation, report func(error)) (*rotator, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New(
			"only a regular file can be rotated, not a link, pipe or device (name the file itself, or remove rotate)")
	}
	if err := CheckRotation(path); err != nil {
		report(err)
	}
	if maxBytes := rotation.MaxTotal / 8; maxBytes > 0 && (rotation.MaxBytes == 0 || rotation.MaxBytes > maxBytes) {
		rotation.MaxBytes = maxBytes
	}

	r := &rotator{
		Rotation:        rotation,
		path:            path,
		report:          report,
		startedAt:       time.Now(),
		cleanupRequests: make(chan struct{}, 1),
		stop:            make(chan struct{}),
		done:            make(chan struct{}),
	}

	r.requestCleanup() // what an earlier run has left
	go r.runCleanupLoop()
	return r, nil
}

// CheckRotation returns an error if this process could write a file but not rename it. It changes nothing.
func CheckRotation(path string) error {
	if reason := reasonNotRenamable(path); reason != "" {
		return fmt.Errorf("%s cannot be rotated, because %s, so it will grow without a limit", path, reason)
	}
	return nil
}

// limitToMaxFileSize returns the first lines that fit in a file, and at least one.
func (r *rotator) limitToMaxFileSize(lines []byte) []byte {
	maxBytes := max(r.MaxBytes, minWriteBytes)
	if r.MaxBytes == 0 || int64(len(lines)) <= maxBytes {
		return lines
	}
	return lines[:bytes.LastIndexByte(lines[:maxBytes], '\n')+1]
}

// rotationReason returns why a file must be rotated before a write of nextBytes, or "".
func (r *rotator) rotationReason(info fs.FileInfo, nextBytes int) string {
	switch {
	case info.Size() == 0:
	case r.MaxBytes > 0 && info.Size()+int64(nextBytes) > r.MaxBytes:
		return "size"
	case r.Every > 0 && info.ModTime().Before(time.Now().Truncate(r.Every)):
		return "time"
	}
	return ""
}

// renameIfRotationDue gives the open file the name of an old one if that is due, and reports whether the path must be
// opened again.
func (r *rotator) renameIfRotationDue(openInfo fs.FileInfo, nextBytes int) (mustReopen bool) {
	reason := r.rotationReason(openInfo, nextBytes)
	if reason == "" || time.Since(r.failedAt) < rotationRetryInterval {
		return false
	}

	name, err := r.reserveRotatedName(reason)
	if err == nil {
		// Another process may have rotated the file by now.
		if pathInfo, statErr := os.Stat(r.path); statErr != nil || !os.SameFile(pathInfo, openInfo) {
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

	r.failedAt = time.Now()
	r.report(fmt.Errorf("the file cannot be rotated, and keeps growing: %w (give it a directory that ackproxy may write, or remove rotate)", err))
	return false
}

// reserveRotatedName creates an empty file with a new name, because a rename would silently replace another process's
// file.
func (r *rotator) reserveRotatedName(reason string) (string, error) {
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
		if !pathExists(name+zstdSuffix) && !pathExists(name+gzipSuffix) {
			return name, nil
		}

		_ = os.Remove(name)
	}
}

func pathExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// requestCleanup makes the background goroutine compress and expire old files.
func (r *rotator) requestCleanup() {
	select {
	case r.cleanupRequests <- struct{}{}:
	default:
	}
}

// retryUnfinishedCleanup requests another cleanup if a file was in use the last time.
func (r *rotator) retryUnfinishedCleanup() {
	if r.unfinished.Swap(false) {
		r.requestCleanup()
	}
}

// cleanUpWhileBlocked is for a file that takes no lines. No rotation comes then, and yet old files must expire.
func (r *rotator) cleanUpWhileBlocked() {
	r.retryUnfinishedCleanup()
	if time.Since(r.blockedCleanupAt) >= blockedCleanupInterval {
		r.blockedCleanupAt = time.Now()
		r.requestCleanup()
	}
}

func (r *rotator) runCleanupLoop() {
	defer close(r.done)
	for {
		select {
		case <-r.cleanupRequests:
			r.cleanUpRotatedFiles()
		case <-r.stop:
			if len(r.cleanupRequests) > 0 || r.unfinished.Load() {
				r.cleanUpRotatedFiles()
			}
			return
		}
	}
}

func (r *rotator) cleanUpRotatedFiles() {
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
