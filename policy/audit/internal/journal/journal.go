// Package journal keeps the parts of an audit log that must survive the end of the process. A journal is a directory:
//
//	version    "1\n"; covers all files below
//	lock       locked by the process that uses the journal
//	intents    acknowledgements whose lines are not written yet (Intents)
//	head       the hashes of the lines that no digest covers yet (Head)
//	kafka-*/   lines that wait for a Kafka sink (Backlog)
//
// Nothing is synced to disk, because a sync takes milliseconds and intents are written on the request path. So the
// journal survives kill -9, but not a power failure. That is also why it does not use the spool of dead letters.
package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gofrs/flock"
)

const (
	version  = "1"
	dirMode  = 0o700
	fileMode = 0o600
	// maxProcesses limits the processes that share a state directory.
	maxProcesses = 64
)

// ErrFull means that there is no room.
var ErrFull = errors.New("the journal is full")

var errLocked = errors.New("other processes use the journal")

// Dir is an open journal.
type Dir struct {
	Path string
	lock *flock.Flock
}

// Open opens or creates a journal. If another process uses it, Open takes path.1, path.2 and so on, because proxies
// that are started in one directory share the default state directory.
// A free one with unfinished work comes first, or it would wait until as many processes run again.
func Open(path string) (d *Dir, err error) {
	paths := []string{path}
	for i := 1; i < maxProcesses; i++ {
		paths = append(paths, path+"."+strconv.Itoa(i))
	}
	for _, path := range paths {
		if unfinished(path) {
			if d, err = open(path); err == nil {
				return d, nil
			}
		}
	}
	for _, path := range paths {
		if d, err = open(path); !errors.Is(err, errLocked) {
			break
		}
	}
	return d, err
}

// unfinished reports whether a journal may have open intents, or has a backlog.
func unfinished(path string) bool {
	entries, _ := os.ReadDir(path) // open reports errors
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		info, err := e.Info()
		return e.IsDir() || err == nil && e.Name() == "intents" && info.Size() > 0
	})
}

func open(path string) (*Dir, error) {
	name := filepath.Join(path, "version")
	text, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	found := strings.TrimSpace(string(text))
	if found != "" && found != version {
		return nil, fmt.Errorf("%s has version %.20q and is left untouched: this release reads version %s (run the newer release, or move the directory away)", path, found, version)
	}
	if err := os.MkdirAll(path, dirMode); err != nil {
		return nil, err
	}
	d := &Dir{Path: path, lock: flock.New(filepath.Join(path, "lock"))}
	if locked, err := d.lock.TryLock(); err != nil {
		return nil, err
	} else if !locked {
		return nil, errLocked
	}
	if found == "" {
		if err := os.WriteFile(name, []byte(version+"\n"), fileMode); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	return d, nil
}

// Close unlocks the journal.
func (d *Dir) Close() error { return d.lock.Unlock() }

func openFile(dir, name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_RDWR, fileMode)
}
