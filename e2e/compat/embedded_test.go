package compat

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestEmbedWithTLS runs the proxy in another module, with TLS on both sides.
func TestEmbedWithTLS(t *testing.T) {
	t.Parallel()
	testenv.Track(t)
	dir := otherModule(t, read(t, "embedded/main.go"))
	writeCredentials(t, dir)
	if got := output(t, dir, "go", "run", ".", strconv.Itoa(testkit.Ports(t, 1))); got != "produced offset 0\n" {
		t.Error(got)
	}
}

// otherModule returns the directory of a new module with one file, which imports the checkout.
func otherModule(t *testing.T, program string) string {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "main.go"), program)
	output(t, dir, "go", "mod", "init", "example.com/user")
	// A workspace finds the checkout's packages in the build cache. With a replace directive, Go compiles them again.
	output(t, dir, "go", "work", "init", ".", root(t))
	return dir
}

func writeCredentials(t *testing.T, dir string) {
	ca := certgen.NewCA("test")
	pairs := map[string]certgen.Pair{
		"ca":     ca.Pair,
		"server": ca.Server([]string{"127.0.0.1"}),
		"client": ca.Client("alice"),
	}
	for name, pair := range pairs {
		check(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		check(t, pair.Write(filepath.Join(dir, name)))
	}
}
