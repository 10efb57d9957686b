package kafka

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gofrs/flock"
)

// pom lists the jars of a release. Its property kafka.version selects the release.
//
//go:embed pom.xml
var pom []byte

// Versions has the releases that the end-to-end tests run on, newest first. The Java client has the first one.
var Versions = []string{"4.4.0", "4.2.2", "4.1.2"}

// CacheDir returns the directory for jars, the Python environment and compiled clients: $E2E_CACHE, or e2e/.cache of
// this module.
func CacheDir() (string, error) {
	if d := os.Getenv("E2E_CACHE"); d != "" {
		return filepath.Abs(d)
	}
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	return filepath.Join(root, "e2e", ".cache"), nil
}

// ModuleRoot returns the directory of the nearest go.mod, from the working directory upwards.
func ModuleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if exists(filepath.Join(dir, "go.mod")) {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", errors.New("no go.mod above the working directory")
		}
		dir = up
	}
}

// Need returns an error if a program is missing. The error says what to install.
func Need(program, install string) error {
	if _, err := exec.LookPath(program); err != nil {
		return fmt.Errorf("%s is not installed, and the end-to-end tests cannot run without it: install %s", program, install)
	}
	return nil
}

// Jars returns the directory with the jars of a release. If the cache does not have them, Maven downloads them.
func Jars(ctx context.Context, version string) (string, error) {
	if err := errors.Join(Need("java", "JDK 25"), Need("javac", "JDK 25")); err != nil {
		return "", err
	}
	return Dependencies(ctx, "kafka-"+version, pom, "-Dkafka.version="+version)
}

// Dependencies returns a directory of the cache with the jars that a Maven project needs at run time.
func Dependencies(ctx context.Context, name string, pom []byte, args ...string) (string, error) {
	return Cached(name+"-"+Hash(pom), func(dir string) error {
		if err := Need("mvn", "maven"); err != nil {
			return err
		}
		file := filepath.Join(dir, "pom.xml")
		if err := os.WriteFile(file, pom, 0o644); err != nil {
			return err
		}
		return Run(ctx, "mvn", append(args, "-q", "-B", "-ntp", "-f", file, "dependency:copy-dependencies", "-DoutputDirectory="+dir, "-DincludeScope=runtime")...)
	})
}

// Cached returns a directory of the cache. If it is missing, fill writes its content into a temporary directory, which
// is renamed after fill succeeds. So an interrupted fill leaves no incomplete directory.
func Cached(name string, fill func(dir string) error) (string, error) {
	cache, err := CacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, name)
	if exists(dir) {
		return dir, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	lock := flock.New(dir + ".lock") // tests that run side by side fill it once
	if err := lock.Lock(); err != nil {
		return "", err
	}
	defer lock.Close()
	if exists(dir) {
		return dir, nil
	}
	tmp, err := os.MkdirTemp(cache, "."+name+"-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if err := fill(tmp); err != nil {
		return "", fmt.Errorf("filling %s: %w", dir, err)
	}
	return dir, os.Rename(tmp, dir)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Hash identifies a text in the names of the cache.
func Hash(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:4])
}

// Venv returns the directory of a Python environment with the packages of a requirements file. If the cache does not
// have it, pip downloads them.
func Venv(ctx context.Context, requirements string) (dir string, err error) {
	python, version, err := findPython(ctx, filepath.Dir(requirements))
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(requirements)
	if err != nil {
		return "", err
	}
	cache, err := CacheDir()
	if err != nil {
		return "", err
	}
	name := "python-" + Hash(append(text, version...)) // an environment keeps the Python that has created it
	dir = filepath.Join(cache, name)
	// An environment contains its own path, so it cannot be built elsewhere and renamed. A separate file marks it as
	// complete.
	_, err = Cached(name+"-ready", func(string) error {
		if err := Run(ctx, python, "-m", "venv", "--clear", dir); err != nil {
			return err
		}
		return Run(ctx, filepath.Join(dir, "bin", "python"), "-m", "pip", "install", "-q", "--no-deps", "-r", requirements)
	})
	return dir, err
}

// findPython returns the path and version of python3, or of the Python that a file .python-version in dir names.
func findPython(ctx context.Context, dir string) (path, version string, err error) {
	pinned, err := os.ReadFile(filepath.Join(dir, ".python-version"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", "", err
	}
	name := "python" + cmp.Or(strings.TrimSpace(string(pinned)), "3")

	cmd := exec.CommandContext(ctx, name, "-c", "import sys; print(sys.executable); print(sys.version)")
	cmd.Dir = dir // where pyenv looks for the same file
	out, err := cmd.Output()
	if err != nil {
		return "", "", fmt.Errorf("the packages of %s need %s in PATH: %w", dir, name, err)
	}
	path, version, _ = strings.Cut(string(out), "\n")
	return path, version, nil
}

// Run runs a program to its end. If it fails, the error has its output.
func Run(ctx context.Context, name string, args ...string) error {
	var out bytes.Buffer
	p, err := Start(name, args, ProcessOptions{Output: &out})
	if err != nil {
		return err
	}
	if err := p.Wait(ctx); err != nil {
		return fmt.Errorf("%s %q: %w\n%s", name, args, err, out.Bytes())
	}
	return nil
}
