package host

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/internal/wiring/pluginhook"
	"github.com/ackproxy/ackproxy/policy"
)

// Spec says how to run a plugin.
type Spec struct {
	Name   string // name of the policy, unique in a configuration
	Path   string // absolute path of the executable
	SHA256 string // checksum of the executable, 64 hexadecimal digits
	// the executable is the executable of this process, even after an upgrade has replaced its file; Path and SHA256
	// are not used
	Self   bool
	Args   []string // without the program's name
	Files  []File   // other files with code, such as scripts
	Env    []string // environment variables to pass on, in addition to PATH, LANG, LC_ALL, TZ and TMPDIR
	Config []byte   // JSON; empty means {}

	// absolute path of the directory for sockets; empty means os.TempDir, or else the working directory
	SocketDir    string
	StartTimeout time.Duration // time until the process must be healthy; 0 means 10 s
	HostVersion  string        // version of ackproxy, which the plugin receives
	// TopicName returns names of topics for outcomes. It may be nil. It is not called before the first outcome.
	TopicName func(codec.UUID) (string, bool)
	Backoff   Backoff

	// DeliveryLimits gives the limits that come with requests and deliveries. If it is nil, the SDKs assume the default.
	DeliveryLimits *policy.DeliveryLimits

	healthInterval time.Duration // 0 means 5 s

	// Wiring is for the program ackproxy. Other modules leave it empty.
	Wiring pluginhook.Hooks
}

// File is a file whose checksum must match.
type File struct {
	Path   string // absolute path
	SHA256 string // 64 hexadecimal digits
}

// Backoff is the wait before a restart. It doubles from Min to Max, and returns to Min once a process was healthy for a
// minute.
type Backoff struct {
	Min   time.Duration // 0 means 100 ms
	Max   time.Duration // after a process that was healthy; 0 means 1 s
	Break time.Duration // after five consecutive failed starts; 0 means 30 s
}

// Mistake is a validation error in one field of a Spec.
type Mistake struct {
	Field string // key in the configuration, as in "path" or "files[1].sha256"
	Err   error
}

// Error returns the error with its field.
func (m Mistake) Error() string { return m.Field + ": " + m.Err.Error() }

// Unwrap returns Err.
func (m Mistake) Unwrap() error { return m.Err }

// Check returns all errors in s on this machine, without starting anything.
func (s *Spec) Check() (mistakes []Mistake) {
	add := func(field string, err error) {
		if err != nil {
			mistakes = append(mistakes, Mistake{Field: field, Err: err})
		}
	}

	if err := checkPlatformSupported(); err != nil {
		return []Mistake{{"path", err}}
	}
	if s.Name == "" {
		add("name", errors.New("is empty"))
	}
	if !s.Self {
		mistakes = append(mistakes, checkCodeFile("", s.Path, s.SHA256, true)...)
	}

	for i, f := range s.Files {
		mistakes = append(mistakes, checkCodeFile(fmt.Sprintf("files[%d].", i), f.Path, f.SHA256, false)...)
	}

	for i, name := range s.Env {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			add(fmt.Sprintf("env[%d]", i), fmt.Errorf("%q is not the name of an environment variable", name))
		}
	}

	add("socket_dir", checkSocketDir(s.socketDir()))
	return mistakes
}

func (s *Spec) socketDir() string {
	if s.SocketDir != "" {
		return s.SocketDir
	}

	temporary := os.TempDir()
	if isTooLongForSockets(temporary) {
		temporary = "/tmp"
	}

	// The image has no directory for temporary files, and a volume as its working directory.
	if working, _ := os.Getwd(); checkSocketDir(temporary) != nil && checkSocketDir(working) == nil {
		return working
	}
	return temporary
}

func (s *Spec) fillDefaults() {
	set := func(d *time.Duration, value time.Duration) {
		if *d <= 0 {
			*d = value
		}
	}

	if len(s.Config) == 0 {
		s.Config = []byte("{}")
	}

	set(&s.StartTimeout, 10*time.Second)
	set(&s.healthInterval, 5*time.Second)
	set(&s.Backoff.Min, 100*time.Millisecond)
	set(&s.Backoff.Max, time.Second)
	set(&s.Backoff.Break, 30*time.Second)
}

func checkCodeFile(prefix, path, sum string, executable bool) (mistakes []Mistake) {
	add := func(field string, err error) { mistakes = append(mistakes, Mistake{Field: prefix + field, Err: err}) }
	want, err := hex.DecodeString(sum)
	if err != nil || len(want) != sha256.Size {
		add("sha256", fmt.Errorf("%q is not a SHA-256: write 64 hexadecimal digits, as sha256sum prints them", sum))
	}
	if !filepath.IsAbs(path) {
		add("path", fmt.Errorf("%q is not an absolute path", path))
		return mistakes
	}

	got, err := checkPermissionsAndHash(path, executable)
	switch {
	case err != nil:
		add("path", err)
	case len(mistakes) == 0 && got != [sha256.Size]byte(want):
		add("sha256", fmt.Errorf("%s has %x", path, got))
	}
	return mistakes
}

// checkPermissionsAndHash checks the owner and the permissions of a file, and returns its checksum.
func checkPermissionsAndHash(path string, executable bool) (sum [sha256.Size]byte, err error) {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return sum, err
	}

	f, info, err := files.Open(real)
	if err != nil {
		return sum, err
	}
	defer f.Close()

	if executable && info.Mode()&0o111 == 0 {
		return sum, fmt.Errorf("%s is not executable", path)
	}
	if err := checkNotWritableByOthers(real, info); err != nil {
		return sum, err
	}

	for _, file := range []string{path, real} { // a user who can change a link can change its target
		if err := checkParentDirsTrusted(file); err != nil {
			return sum, err
		}
	}

	h := sha256.New()
	_, err = io.Copy(h, f)
	return [sha256.Size]byte(h.Sum(nil)), err
}

func checkParentDirsTrusted(file string) error {
	for dir := filepath.Dir(file); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		if err := checkNotWritableByOthers(dir, info); err != nil {
			return err
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

const (
	maxSocketPath = 103 // on macOS and the BSDs; Linux allows 107
	// maxSocketDir leaves room for the directories of the plugin and of its process, and for the name that go-plugin
	// chooses.
	maxSocketDir = maxSocketPath - len("/ackproxy-4294967295"+"/4294967295"+"/plugin4294967295")
)

// isTooLongForSockets is false on Windows, where plugins use TCP.
func isTooLongForSockets(dir string) bool {
	return runtime.GOOS != "windows" && len(filepath.Clean(dir)) > maxSocketDir
}

func checkSocketDir(dir string) error {
	switch info, err := os.Stat(dir); {
	case !filepath.IsAbs(dir):
		return fmt.Errorf("%q is not an absolute path", dir)
	case isTooLongForSockets(dir):
		return fmt.Errorf("%s is too long for sockets: %d bytes, more than %d", dir, len(dir), maxSocketDir)
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	}

	probe, err := os.MkdirTemp(dir, "ackproxy-")
	if err != nil {
		return fmt.Errorf("plugins need a writable directory for their sockets: %w", err)
	}
	return os.Remove(probe)
}
