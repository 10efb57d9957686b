// Package gateway builds and runs ackproxy as users do: the program, its flags, its audit file. It imports no package
// of the proxy.
package gateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofrs/flock"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// Host is the address of gateways. On Linux no broker uses it, so a leaked broker address is visible.
var Host = testkit.LoopbackHost("127.0.0.2")

// drain is the time that a gateway has to shut down. It is longer than the gateway's own limit.
const drain = 45 * time.Second

// Options say how to run a gateway.
type Options struct {
	Upstream  string // brokers, host:port, separated by commas; "": Args name them
	Advertise string // host that clients get; "": Host
	Brokers   int    // number of brokers; their ids are 1 to this
	Dir       string // directory for its files; the caller keeps it
	Program   string // path of ackproxy; "": built from the checkout
	Args      []string
	Env       []string // added to the environment of the test

	MayBeUnready bool // Start waits only until the gateway listens
}

// Gateway is a running ackproxy. The caller must call Stop or Kill.
type Gateway struct {
	Options
	Port  int    // of the bootstrap listener; broker n is at Port + 1 + n
	Admin string // address of the metrics
	Audit string // path of the audit file

	process *kafka.Process
	log     *os.File
}

// Direct reports whether tests go straight to the brokers, without ackproxy: $E2E_DIRECT is set. A test that still
// fails then does not fail because of the proxy. There is no audit and nothing to compare.
func Direct() bool { return os.Getenv("E2E_DIRECT") != "" }

// The program is built once for each test binary.
var (
	build      = sync.OnceValues(func() (string, error) { return compile(testenv.Race) })
	buildPlain = sync.OnceValues(func() (string, error) { return compile(false) })
)

// compile builds the program, unless $E2E_ACKPROXY names an existing one.
func compile(race bool) (string, error) {
	if bin := os.Getenv("E2E_ACKPROXY"); bin != "" {
		return bin, nil
	}
	root, err := testenv.Root()
	if err = errors.Join(err, testenv.TrackSources()); err != nil {
		return "", err
	}
	// The program is not in $E2E_CACHE, because several checkouts may share that directory.
	mode, build := "plain", []string{"go", "build"}
	if race {
		mode, build = "race", []string{"CGO_ENABLED=1", "go", "build", "-race"}
	}
	bin := filepath.Join(root, "e2e", ".cache", mode, "ackproxy")
	// Packages are tested at the same time, and one must not replace the program while another starts it.
	lock := flock.New(bin + ".lock")
	if err := errors.Join(os.MkdirAll(filepath.Dir(bin), 0o755), lock.Lock()); err != nil {
		return "", err
	}
	defer lock.Close()
	// Without debug information, linking is much quicker. Stack traces keep their lines.
	build = append(build, "-ldflags=-w", "-o", bin, "github.com/ackproxy/ackproxy/cmd/ackproxy")
	return bin, kafka.Run(context.Background(), "env", build...)
}

// Program returns the path of the program, for its other commands.
func Program() (string, error) { return build() }

// PlainProgram is like Program, but never has the race detector. It is for tests that start the program many times.
func PlainProgram() (string, error) { return buildPlain() }

// Plugin builds the example plugin in Go. It returns its path and its SHA-256, as the configuration needs them.
func Plugin(dir string) (path, sha string, err error) {
	path = filepath.Join(dir, "plugin-go")
	if err := testenv.Build("examples/plugin-go", path); err != nil {
		return "", "", err
	}
	content, err := os.ReadFile(path)
	return path, fmt.Sprintf("%x", sha256.Sum256(content)), err
}

// Start starts a gateway and waits until it is ready.
func Start(ctx context.Context, o Options) (*Gateway, error) {
	if Direct() {
		return &Gateway{Options: o}, nil
	}
	if o.Advertise == "" {
		o.Advertise = Host
	}
	port, err := testkit.ReservePorts(o.Brokers + 3) // an embedded broker has the id 0
	if err != nil {
		return nil, err
	}
	g := &Gateway{Options: o, Port: port, Audit: filepath.Join(o.Dir, "audit.jsonl"), Admin: fmt.Sprintf("%s:%d", Host, port+o.Brokers+2)}
	return g, g.Restart(ctx)
}

// Restart starts a stopped gateway again, with the same addresses and files.
func (g *Gateway) Restart(ctx context.Context) (err error) {
	bin := g.Program
	if bin == "" {
		if bin, err = build(); err != nil {
			return err
		}
	}
	args := append([]string{"run", "--listen", g.listen(), "--advertise", g.Advertise, "--broker-ports", fmt.Sprint(g.Port + 1),
		"--audit", "file:" + g.Audit, "--admin", g.Admin, "--state", filepath.Join(g.Dir, "state")}, g.Args...)
	if g.Upstream != "" {
		args = slices.Insert(args, 1, "--upstream", g.Upstream)
	}
	if g.log, err = os.OpenFile(g.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err != nil {
		return err
	}
	if g.process, err = kafka.Start(bin, args, kafka.ProcessOptions{Output: g.log, Env: g.Env}); err != nil {
		return errors.Join(err, g.log.Close())
	}
	if err := g.ready(ctx); err != nil {
		return errors.Join(fmt.Errorf("ackproxy: %w\n%s", err, g.Logs(40)), g.Kill())
	}
	return nil
}

func (g *Gateway) listen() string { return fmt.Sprintf("%s:%d", Host, g.Port) }

func (g *Gateway) logPath() string { return filepath.Join(g.Dir, "ackproxy.log") }

// Bootstrap returns the bootstrap address for clients.
func (g *Gateway) Bootstrap() string {
	if g.process == nil {
		return g.Upstream
	}
	return fmt.Sprintf("%s:%d", g.Advertise, g.Port)
}

// PID returns the process id.
func (g *Gateway) PID() int { return g.process.PID() }

// Running reports whether the process is still running.
func (g *Gateway) Running() bool { return g.process.Running() }

// Until is like testkit.Until, but fails as soon as the gateway has ended.
func (g *Gateway) Until(ctx context.Context, what string, ok func(context.Context) bool) error {
	return g.process.Until(ctx, what, ok)
}

// Logs returns the last lines of the gateway's log.
func (g *Gateway) Logs(lines int) string { return kafka.Tail(g.logPath(), lines) }

func (g *Gateway) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	route := "/readyz"
	if g.MayBeUnready {
		route = "/livez"
	}
	return g.Until(ctx, route+" of "+g.Admin, func(ctx context.Context) bool {
		_, err := get(ctx, g.Admin, route)
		return err == nil
	})
}

// Metrics returns the text of /metrics.
func (g *Gateway) Metrics(ctx context.Context) (string, error) {
	body, err := get(ctx, g.Admin, "/metrics")
	return string(body), err
}

func get(ctx context.Context, admin, path string) ([]byte, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+path, nil)
	if err != nil {
		return nil, err
	}
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", path, r.Status)
	}
	return body, err
}

// Kill ends the gateway with SIGKILL.
func (g *Gateway) Kill() error { return errors.Join(g.process.Kill(), g.log.Close()) }

// Stop shuts the gateway down, which writes the last audit lines. It returns an error if the exit status is not 0 or
// the race detector found something.
func (g *Gateway) Stop() error {
	if g.process == nil {
		return nil
	}
	if !g.Running() {
		return fmt.Errorf("ackproxy ended by itself: %w\n%s", g.process.Wait(context.Background()), g.Logs(40))
	}
	err := g.process.Stop(drain)
	log, readErr := os.ReadFile(g.logPath())
	if bytes.Contains(log, []byte("DATA RACE")) || bytes.Contains(log, []byte("panic: ")) {
		err = errors.Join(err, fmt.Errorf("race or panic in ackproxy:\n%s", log))
	}
	if err = errors.Join(err, readErr, g.log.Close()); err != nil {
		return fmt.Errorf("stop ackproxy: %w\n%s", err, g.Logs(40))
	}
	return nil
}
