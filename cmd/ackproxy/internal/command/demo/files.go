package demo

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
)

const firstRules = `# The demo reads this file again whenever it changes.
rules:
  # Each rejected refund gets a second delivery.
  - {name: retry-refunds, match: {topic: refunds, type: reject, delivery_count: 1}, do: {change: release}}
`

// tempFiles is the temporary directory of a demo that runs on. The zero value has no files.
type tempFiles struct {
	dir     string
	program suggest.Program // how another terminal starts this program
}

// createTempFiles writes the rules. The caller must remove dir, even after an error.
func createTempFiles() (f tempFiles, err error) {
	if f.dir, err = os.MkdirTemp("", suggest.DemoDir); err != nil {
		return f, err
	}
	f.program = f.findOrLinkExecutable()
	return f, f.resetRules()
}

func (f *tempFiles) rulesPath() string { return filepath.Join(f.dir, "rules.yaml") }

// resetRules ends whatever the user has added.
func (f *tempFiles) resetRules() error {
	next := f.rulesPath() + ".new"
	if err := errors.Join(os.MkdirAll(f.dir, 0o700), os.WriteFile(next, []byte(firstRules), 0o600)); err != nil {
		return err
	}
	return os.Rename(next, f.rulesPath())
}

// findOrLinkExecutable makes a link with a short path, unless PATH has this very program. After "go run", it has none,
// or an older one.
func (f *tempFiles) findOrLinkExecutable() suggest.Program {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	if installed, err := exec.LookPath("ackproxy"); err == nil && isSameFile(installed, self) {
		return ""
	}

	link := filepath.Join(f.dir, "ackproxy"+filepath.Ext(self))
	if os.Symlink(self, link) != nil && os.Link(self, link) != nil { // Windows allows only the latter to all users
		return suggest.ProgramAt(self)
	}
	return suggest.ProgramAt(link)
}

func isSameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// writeTLSConfig returns a configuration with which other commands trust the brokers.
func (f *tempFiles) writeTLSConfig(broker, ca string) (path string, err error) {
	path = filepath.Join(f.dir, "ackproxy.yaml")
	return path, os.WriteFile(path,
		fmt.Appendf(nil, "upstream: {bootstrap: [%q], tls: {enabled: true, ca: %q}}\n", broker, ca), 0o600)
}
