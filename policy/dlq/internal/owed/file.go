package owed

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

const (
	// SnapshotName is the file with all saved entries, as they were at one time.
	SnapshotName = "last-deliveries.json"
	// ChangesName is the file with the changes since then. Its first line names the snapshot.
	ChangesName = "last-deliveries.changes"

	// maxRewrittenRuns is the size up to which each save writes a snapshot. A larger table would make that quadratic.
	maxRewrittenRuns = 500
)

// File keeps the entries of a table for the next process. It has no payloads. It is safe for concurrent use, but only
// one process may use its directory.
type File struct {
	dir   string
	table *Table

	mu           sync.Mutex
	isLoaded     bool   // the files of the previous process were read, and may be replaced
	snapshotID   string // empty: there is no snapshot of this process
	snapshotRuns int
	changeCount  int // lines in ChangesName, without the first
}

// NewFile returns the File of a table in a directory.
func NewFile(dir string, table *Table) *File { return &File{dir: dir, table: table} }

func (f *File) path(name string) string { return filepath.Join(f.dir, name) }

func identifySnapshot(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// Load calls restore for each run that the previous process has saved. A saved entry is Held or Due. After an error,
// the readable runs were restored, and the files are kept as *.damaged. Nothing is saved before Load has returned.
func (f *File) Load(restore func(Run)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isLoaded = true

	snapshot, err := os.ReadFile(f.path(SnapshotName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	saved := savedRuns{}
	if err == nil {
		err = errors.Join(saved.addSnapshot(snapshot), f.loadChanges(saved, identifySnapshot(snapshot)))
	}
	for _, runs := range saved {
		for run := range runs.All() {
			restore(run)
		}
	}
	if err == nil {
		return nil
	}

	for _, name := range []string{SnapshotName, ChangesName} {
		err = errors.Join(err, ignoreNotExist(os.Rename(f.path(name), f.path(name)+".damaged")))
	}
	return fmt.Errorf("%s cannot be read: %w", f.path(SnapshotName), err)
}

func (f *File) loadChanges(saved savedRuns, snapshotID string) error {
	content, err := os.ReadFile(f.path(ChangesName))
	if err != nil {
		return ignoreNotExist(err)
	}
	return saved.addChanges(content, snapshotID)
}

// Save brings the files up to date. It reports whether they now have the table.
func (f *File) Save() (isSaved bool, err error) { return f.save(f.table.Len() <= maxRewrittenRuns) }

// SaveSnapshot is like Save, but leaves only the snapshot.
func (f *File) SaveSnapshot() (isSaved bool, err error) { return f.save(true) }

func (f *File) save(wantsSnapshot bool) (isSaved bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.isLoaded {
		return false, nil
	}

	// A snapshot follows at least as many changes as the one before had runs, so all saves together are linear.
	maxChanges := f.snapshotRuns - f.changeCount
	if wantsSnapshot || f.snapshotID == "" {
		maxChanges = -1
	}

	changes, isWholeTable := f.table.takeChanges(maxChanges)
	if !isWholeTable && f.appendChanges(changes) == nil {
		return true, nil
	}
	if !isWholeTable {
		changes, _ = f.table.takeChanges(-1)
	}
	err = f.writeSnapshot(changes)
	return err == nil, err
}

func (f *File) appendChanges(changes []change) error {
	if len(changes) == 0 {
		return nil
	}

	var content bytes.Buffer
	flags := os.O_WRONLY | os.O_APPEND // if somebody has removed the file, a snapshot follows
	if f.changeCount == 0 {
		flags = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
		encodeChangesHeader(&content, f.snapshotID)
	}
	encodeChanges(&content, changes)

	file, err := os.OpenFile(f.path(ChangesName), flags, 0o600)
	if err != nil {
		return err
	}
	f.changeCount += len(changes)
	_, err = file.Write(content.Bytes())
	return errors.Join(err, file.Sync(), file.Close())
}

// writeSnapshot leaves no file if there are no runs, or after an error: an outdated file would give dead letters to
// records that were accepted since.
func (f *File) writeSnapshot(runs []change) (err error) {
	f.snapshotID = ""
	f.snapshotRuns = len(runs)
	f.changeCount = 0

	if len(runs) > 0 {
		content := encodeSnapshot(runs)
		err = files.Replace(f.path(SnapshotName), content)
		if err == nil {
			f.snapshotID = identifySnapshot(content)
		}
	}
	if f.snapshotID == "" {
		err = errors.Join(err, ignoreNotExist(os.Remove(f.path(SnapshotName))))
	}
	return errors.Join(err, ignoreNotExist(os.Remove(f.path(ChangesName))))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
