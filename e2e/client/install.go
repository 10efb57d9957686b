package client

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// prepared caches the command of each client library.
var prepared = struct {
	sync.Mutex
	commands map[Kind][]string
}{commands: map[Kind][]string{}}

// command prepares a client library and returns its command without arguments.
func command(ctx context.Context, k Kind) ([]string, error) {
	prepared.Lock()
	defer prepared.Unlock()
	if c := prepared.commands[k]; c != nil {
		return slices.Clone(c), nil
	}
	prepare := map[Kind]func(context.Context) ([]string, error){Java: java, Python: python, Kgo: goProgram, Kafkats: kafkats}[k]
	c, err := prepare(ctx)
	if err != nil {
		return nil, err
	}
	prepared.commands[k] = c
	return slices.Clone(c), nil
}

// Install prepares all client libraries and DuckDB.
func Install(ctx context.Context) error {
	for _, k := range slices.Concat(Kinds, []Kind{Kafkats}) {
		if _, err := command(ctx, k); err != nil {
			return err
		}
	}
	_, err := DuckDB(ctx)
	return err
}

// Interpreter returns the path of a Python that has confluent-kafka.
func Interpreter(ctx context.Context) (string, error) {
	c, err := command(ctx, Python)
	if err != nil {
		return "", err
	}
	return c[0], nil
}

// source returns the path of a file in e2e/clients.
func source(file string) (string, error) {
	root, err := kafka.ModuleRoot()
	return filepath.Join(root, "e2e", "clients", file), err
}

func java(ctx context.Context) ([]string, error) {
	jars, err := kafka.Jars(ctx, kafka.Versions[0])
	if err != nil {
		return nil, err
	}
	file, err := source("java/ShareClient.java")
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	classes, err := kafka.Cached("java-client-"+kafka.Hash(text)+"-"+filepath.Base(jars), func(dir string) error {
		return kafka.Run(ctx, "javac", "-Xlint:all", "-Werror", "-proc:none", "-cp", jars+"/*", "-d", dir, file)
	})
	log4j := filepath.Join(filepath.Dir(file), "log4j2.yaml")
	own := []string{"-Xmx128m", "-Dlog4j2.configurationFile=" + log4j, "-cp", classes + ":" + jars + "/*", "ShareClient"}
	return slices.Concat([]string{"java"}, kafka.QuickStart, own), err
}

func python(ctx context.Context) ([]string, error) {
	script, err := source("python/share_client.py")
	if err != nil {
		return nil, err
	}
	dir, err := kafka.Venv(ctx, filepath.Join(filepath.Dir(script), "requirements.txt"))
	return []string{filepath.Join(dir, "bin", "python"), script}, err
}

// kafkats copies the client into the cache, because Node looks for a library beside the script that imports it.
func kafkats(ctx context.Context) ([]string, error) {
	const script = "share_client.mjs"
	if err := kafka.Need("node", "nodejs"); err != nil {
		return nil, err
	}
	from, err := source("kafkats")
	if err != nil {
		return nil, err
	}
	names := []string{script, "package.json", "package-lock.json"}
	texts := make([][]byte, len(names))
	for i, name := range names {
		if texts[i], err = os.ReadFile(filepath.Join(from, name)); err != nil {
			return nil, err
		}
	}
	dir, err := kafka.Cached("kafkats-client-"+kafka.Hash(slices.Concat(texts...)), func(dir string) error {
		if err := kafka.Need("npm", "npm"); err != nil {
			return err
		}
		for i, name := range names {
			if err := os.WriteFile(filepath.Join(dir, name), texts[i], 0o644); err != nil {
				return err
			}
		}
		return kafka.Run(ctx, "npm", "ci", "--prefix", dir, "--omit", "dev", "--loglevel", "error", "--no-audit", "--no-fund", "--ignore-scripts")
	})
	return []string{"node", filepath.Join(dir, script)}, err
}

// DuckDB returns the path of the duckdb program. The queries of the documentation run on it.
func DuckDB(ctx context.Context) (string, error) {
	requirements, err := source("duckdb/requirements.txt")
	if err != nil {
		return "", err
	}
	dir, err := kafka.Venv(ctx, requirements)
	return filepath.Join(dir, "bin", "duckdb"), err
}

// goProgram builds the kgo client. Go's build cache makes this fast.
func goProgram(ctx context.Context) ([]string, error) {
	cache, err := kafka.CacheDir()
	if err != nil {
		return nil, err
	}
	program := filepath.Join(cache, "kgo-client")
	// Only with cgo does the client look up names through the C library, where a test can give it hosts of its own.
	return []string{program}, kafka.Run(ctx, "env", "CGO_ENABLED=1", "go", "build", "-ldflags=-w", "-o", program, "github.com/ackproxy/ackproxy/e2e/clients/kgo")
}
