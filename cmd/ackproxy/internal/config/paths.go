package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit"
)

var shellVariable = regexp.MustCompile(`\$[A-Za-z_(]`)

var windowsPath = regexp.MustCompile(`^([A-Za-z]:[\\/]|\.{0,2}\\)`)

func isForeignWindowsPath(path string) bool {
	return runtime.GOOS != "windows" && windowsPath.MatchString(path)
}

// describeShellSyntax says what only a shell would have removed from a path, or returns "". In a file, ${ is left only
// where the user has escaped it.
func describeShellSyntax(path string, from origin) string {
	isFromFile := from.file != FromEnvironment && from.file != FromFlags
	switch {
	case strings.HasPrefix(path, "~"):
		return "begins with ~"
	case strings.HasPrefix(path, `"`), strings.HasPrefix(path, "'"):
		return "has quotes"
	case shellVariable.MatchString(path), !isFromFile && strings.Contains(path, "${"):
		return "has a variable"
	}
	return ""
}

// refuseShellSyntax keeps a proxy from creating a directory or file named ~, in which nobody would look for its data.
// A path that exists stays in use, because it can hold the only copy of a dead letter.
func (l *loader) refuseShellSyntax(setting, path string) {
	from := l.nearestOrigin(setting)
	syntax := describeShellSyntax(path, from)
	if _, err := os.Stat(path); err == nil || !l.createsFiles {
		return
	}
	if isForeignWindowsPath(path) {
		l.addProblem(from, setting, fmt.Sprintf("%s is a path of Windows, and would be one name here", path),
			"write a path of this system; in WSL, C:\\ is /mnt/c/")
	}
	if syntax == "" {
		return
	}
	l.addProblem(from, setting,
		fmt.Sprintf("the path %s %s, which no shell has replaced, so it would be taken literally", path, syntax),
		"write the whole path, without quotes; the YAML file can use ${HOME}. If you mean this name, create it first")
}

// refuseShellSyntaxInSink accepts a new file in a directory that exists.
func (l *loader) refuseShellSyntaxInSink(setting string, s audit.Sink) {
	if s.Type != audit.File {
		return
	}

	dir := filepath.Dir(s.Path)
	_, err := os.Stat(dir)
	isOddDirectory := describeShellSyntax(dir, l.nearestOrigin(setting)) != "" || isForeignWindowsPath(dir)
	if err != nil || !isOddDirectory {
		l.refuseShellSyntax(setting, s.Path)
	}
}
