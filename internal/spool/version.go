package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// ErrNewerFormat means that a newer program has written to the spool. Open and Read then leave all of it untouched:
// delivering the known part could move the position past entries that this program does not see.
var ErrNewerFormat = errors.New(
	"a newer ackproxy has written it, so the spool is left untouched (run that ackproxy to deliver it)")

const (
	versionFile = "version"
	// layoutVersion covers the names of files and the position. Version 1 had no markers. A spool without a version
	// file has version 1 or 2.
	layoutVersion = 2
	// A segment begins with magicPrefix and two digits, its version.
	magicPrefix    = "ackspl"
	segmentVersion = 1
)

// checkVersions returns an error that wraps ErrNewerFormat if the spool or one of its segments has a higher version.
func checkVersions(dir string) error {
	version, err := readLayoutVersion(dir)
	if err != nil {
		return err
	}
	if version > layoutVersion {
		return newerFormatError(dir, version, layoutVersion)
	}

	queues, err := listQueueNames(dir)
	if err != nil {
		return err
	}

	for _, name := range queues {
		files, err := os.ReadDir(queueDir(dir, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // a store may just have removed an empty queue
			return err
		}

		for _, f := range files {
			if !strings.HasSuffix(f.Name(), segmentExtension) {
				continue
			}
			path := filepath.Join(queueDir(dir, name), f.Name())
			if version := readSegmentVersion(path); version > segmentVersion {
				return newerFormatError(path, version, segmentVersion)
			}
		}
	}

	return nil
}

func newerFormatError(path string, found, known int) error {
	return fmt.Errorf("%s has format version %d, and this program knows %d: %w", path, found, known, ErrNewerFormat)
}

// readLayoutVersion returns 0 if the file is missing, or has no number because a write was interrupted.
func readLayoutVersion(dir string) (int, error) {
	text, err := os.ReadFile(filepath.Join(dir, versionFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	version, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return version, err
}

// writeLayoutVersion ignores errors: a missing file means the same, and a spool on a full disk must still be delivered.
func writeLayoutVersion(dir string) {
	if version, _ := readLayoutVersion(dir); version < layoutVersion {
		_ = os.WriteFile(filepath.Join(dir, versionFile), fmt.Appendln(nil, layoutVersion), fileMode)
	}
}

// readSegmentVersion returns 0 if the header cannot be read. scanSegmentAtPath reports that.
func readSegmentVersion(path string) int {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()

	header := make([]byte, len(magic))
	if _, err := io.ReadFull(f, header); err != nil || !strings.HasPrefix(string(header), magicPrefix) {
		return 0
	}

	// One flipped bit before intact entries is damage. A newer program would also have changed the version file.
	if bits.OnesCount64(binary.BigEndian.Uint64(header)^binary.BigEndian.Uint64([]byte(magic))) == 1 &&
		segmentHasEntries(path) {
		return 0
	}

	version, _ := strconv.Atoi(string(header[len(magicPrefix):]))
	return version
}

func segmentHasEntries(path string) (found bool) {
	n, _ := parseSegmentName(filepath.Base(path))
	_, err := scanSegmentAtPath(path, n.marker, true, func(Entry, int64) { found = true })
	return found && err == nil
}
