package app

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// This file finds what a run as root has left behind, and what the service's own user then cannot use.

// stateEntries match what ackproxy creates in state.dir. The directory may have other files, such as lost+found.
var stateEntries = []string{"nodes.json*", "audit", "dlq-*", "plugins-v1", "rules-v1"}

// UnwritableFileWarning names the files of an earlier run that this user cannot write, and the command that gives them
// to this user if they are root's. It changes no owner: the other user's proxy may still need them.
func UnwritableFileWarning(c config.Config, file string) (warning config.Problem, found bool) {
	var paths []string
	for _, s := range c.AllSinks() {
		paths = append(paths, findUnwritableAuditFiles(s)...)
	}
	paths = append(paths, findUnwritableState(c.State.Dir)...)
	if len(paths) == 0 {
		return warning, false
	}

	warning = config.Problem{
		File:    cmp.Or(file, "defaults and environment"),
		Problem: strings.Join(paths, ", ") + " cannot be written by this user",
		Hint:    "ackproxy then stops, or has no spool or journal; check the permissions",
	}
	if slices.ContainsFunc(paths, hasFileOfThirdUser) { // a chown would take them from the service
		warning.Hint = "another user owns these files; if that is the user of the service, run this command as that user"
		return warning, true
	}

	if ofRoot := slices.DeleteFunc(paths, lacksFileOfRoot); len(ofRoot) > 0 {
		command := []string{"-R", strconv.Itoa(os.Geteuid()) + ":" + strconv.Itoa(os.Getegid())}
		for _, path := range ofRoot {
			absolute, _ := filepath.Abs(path) // the administrator's shell has another working directory
			command = append(command, cmp.Or(absolute, path))
		}
		warning.Hint = "root owns these files, as after a run as root; to use them, run as root: " +
			suggest.Program("chown").Command(command...)
	}
	return warning, true
}

// findUnwritableState returns the state directory or its entries. It leaves out a directory of the system that was
// named by mistake, such as /var/lib, which nobody should give to ackproxy.
func findUnwritableState(dir string) (paths []string) {
	if _, err := os.Stat(dir); err != nil {
		return nil
	}

	var own []string
	for _, pattern := range stateEntries {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // it fails only for a malformed pattern
		for _, name := range names {
			own = append(own, filepath.Join(dir, name))
		}
	}

	if entries, _ := os.ReadDir(dir); isUnwritable(dir) && (len(own) > 0 || len(entries) == 0) {
		return []string{dir}
	}
	return slices.DeleteFunc(own, func(path string) bool { return !hasFile(path, isUnwritable) })
}

// findUnwritableAuditFiles includes the rotated files only beside an unwritable current file, because they may be
// read-only on purpose.
func findUnwritableAuditFiles(s audit.Sink) (paths []string) {
	info, err := os.Stat(s.Path)
	if s.Type != audit.File || err != nil || !info.Mode().IsRegular() || !isUnwritable(s.Path) {
		return nil
	}

	paths = []string{s.Path}
	entries, _ := os.ReadDir(filepath.Dir(s.Path)) // the current file alone is still worth naming
	for _, e := range entries {
		path := filepath.Join(filepath.Dir(s.Path), e.Name())
		if strings.HasPrefix(e.Name(), filepath.Base(s.Path)+".") && e.Type().IsRegular() && isUnwritable(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

func isUnwritable(path string) bool {
	return audit.Sink{Type: audit.File, Path: path}.CheckFile() != nil
}

func lacksFileOfRoot(top string) bool {
	return !hasFile(top, func(path string) bool {
		uid, isForeign := foreignOwner(path)
		return isForeign && uid == 0
	})
}

// hasFileOfThirdUser reports whether a file belongs neither to this user nor to root.
func hasFileOfThirdUser(top string) bool {
	return hasFile(top, func(path string) bool {
		uid, isForeign := foreignOwner(path)
		return isForeign && uid != 0
	})
}

// hasFile reports whether root, or a file or directory below it, meets a condition.
func hasFile(root string, condition func(path string) bool) (found bool) {
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { // the function returns no error
		if condition(path) {
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}
