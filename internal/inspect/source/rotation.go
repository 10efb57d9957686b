package source

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// recentRotationWindow is how long after the last change of a directory a list of its files may be out of date.
const recentRotationWindow = time.Minute

// compressedEndings are what a rotated file may get added to its name.
var compressedEndings = []string{".zst", ".gz", ".bz2", ".lz4", ".xz"}

// rotatedPattern matches the names that rotation gives to old files.
var rotatedPattern = regexp.MustCompile(`^(.+?)(?:` +
	`(-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}-[\w-]+` + // ackproxy
	`|-\d{8,10}(?:-\d+)?|-\d{4}-\d\d-\d\d(?:-\d+)?)` + // logrotate with dateext
	`|\.(\d{1,4}))` + // logrotate
	`((?:\.(?:zst|gz|bz2|lz4|xz)(?:\.tmp)?)*)$`)

// fileName is the path of a file, taken apart.
type fileName struct {
	path   string
	log    string // the path to which proxies write
	stem   string // the path before the file was compressed
	date   string // in the name of a rotated file
	number int    // in the name of a rotated file without a date; it grows with each rotation
}

func parseFileName(path string) fileName {
	parts := rotatedPattern.FindStringSubmatch(path)
	if parts == nil {
		return fileName{path: path, log: path, stem: path}
	}
	n := fileName{path: path, log: parts[1], date: parts[2], stem: strings.TrimSuffix(path, parts[4])}
	n.number, _ = strconv.Atoi(parts[3]) // 0 if there is a date
	return n
}

func (n fileName) isRotated() bool { return n.stem != n.log }

// absoluteStem is the same for ./LOG.1 and LOG.1.gz.
func (n fileName) absoluteStem() string {
	stem, err := filepath.Abs(n.stem)
	if err != nil {
		return n.stem
	}
	return stem
}

// isTemporary reports whether ackproxy is still writing this compressed copy, or has crashed while it did. Some
// releases then compress what the crash has left, as LOG-DATE.zst.tmp.zst.
func (n fileName) isTemporary() bool { return strings.Contains(n.path[len(n.stem):], ".tmp") }

// compareNewestFirst orders the files of one log. A plain file comes before its compressed copy.
func compareNewestFirst(a, b fileName) int {
	if a.isRotated() != b.isRotated() {
		return cmp.Compare(len(a.stem), len(b.stem))
	}
	return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(b.date, a.date), cmp.Compare(a.path, b.path))
}

// dirListingCache has the listings of directories by path. To list one for each of its logs would take quadratic time.
type dirListingCache map[string]*dirListing

type dirListing struct {
	rotated  map[string][]fileName // by log
	modified time.Time             // the directory's modification time
	noticed  time.Time             // when that was first seen
	settled  bool                  // a change after the listing would have given the directory another time
}

// rotatedFiles returns the rotated files that a log has now, if its directory has changed lately.
func (d dirListingCache) rotatedFiles(log string) []fileName {
	dir, _ := filepath.Split(log)
	info, err := os.Stat(cmp.Or(dir, "."))
	if err != nil || time.Since(info.ModTime()) > recentRotationWindow {
		return nil
	}

	l := d[dir]
	if l == nil || !l.modified.Equal(info.ModTime()) {
		l = &dirListing{modified: info.ModTime(), noticed: time.Now()}
		d[dir] = l
	}

	if !l.settled {
		resolution := 20 * time.Millisecond
		if l.modified.Nanosecond() == 0 { // the file system has only seconds
			resolution = 2 * time.Second
		}
		l.settled = time.Since(l.noticed) > resolution
		l.rotated = listRotatedFiles(dir)
	}
	return l.rotated[log]
}

// listRotatedInSameDirs returns the rotated files in the directories of some names, by the current file of their log.
func listRotatedInSameDirs(names []string) map[string][]fileName {
	beside := map[string][]fileName{}
	listed := map[string]bool{}
	for _, name := range names {
		dir, _ := filepath.Split(name)
		if name != "-" && !listed[dir] {
			listed[dir] = true
			maps.Copy(beside, listRotatedFiles(dir))
		}
	}
	return beside
}

// listRotatedFiles returns the rotated files that a directory has now, by log. dir is empty, or ends with a separator.
func listRotatedFiles(dir string) map[string][]fileName {
	all := map[string][]fileName{}
	entries, _ := os.ReadDir(cmp.Or(dir, ".")) // without the permission to list it, no shell has listed it either
	for _, e := range entries {
		n := parseFileName(dir + e.Name())
		if n.isRotated() && !n.isTemporary() {
			all[n.log] = append(all[n.log], n)
		}
	}
	return all
}

// filesRotatedSinceGlob returns the files that rotation has added to a log since a shell expanded LOG* to these names.
// It returns none if the names are a choice: LOG* begins with LOG, and leaves out no old file.
func filesRotatedSinceGlob(named, present []fileName) (added []fileName) {
	if named[0].isRotated() {
		return nil
	}

	stems := map[string]bool{}
	newestDate := ""
	highestNumber := 0
	for _, n := range named {
		stems[n.stem] = true
		newestDate = max(newestDate, n.date)
		highestNumber = max(highestNumber, n.number)
	}

	for _, n := range present {
		switch {
		case stems[n.stem]:
		case n.date != "" && n.date > newestDate, n.date == "" && n.number <= highestNumber+1:
			added = append(added, n)
		default:
			return nil
		}
	}

	slices.SortFunc(added, compareNewestFirst)
	return added
}
