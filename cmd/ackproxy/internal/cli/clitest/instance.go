package clitest

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Patience is the maximum time for something that must happen.
const Patience = testkit.Patience

// Instance is a running ackproxy.
type Instance struct {
	T       *testing.T
	Cmd     *exec.Cmd
	log     chan map[string]any // lines of standard error
	Out     io.ReadCloser
	ended   chan struct{}
	Address string // address of the listener bootstrap
	Admin   string

	mu      sync.Mutex
	plugins []int // process ids, from the log
}

// Start runs ackproxy on free ports and waits until it serves.
func Start(t *testing.T, args ...string) *Instance {
	t.Helper()
	return StartAs(t, nil, args...)
}

// StartAs is like start, with attributes for the process.
func StartAs(t *testing.T, as *syscall.SysProcAttr, args ...string) *Instance {
	t.Helper()
	cmd := Command(t, append([]string{"run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"}, args...)...)
	cmd.SysProcAttr = as
	cmd.Env = append(cmd.Env, fmt.Sprint("ACKPROXY_LISTEN_BROKER_PORTS_BASE=", testkit.Ports(t, 4))) // otherwise proxies would wait for each other
	p := &Instance{T: t, Cmd: cmd, log: make(chan map[string]any, 1000), ended: make(chan struct{})}
	errs, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if p.Out, err = cmd.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.log)
		for s := bufio.NewScanner(errs); s.Scan(); {
			line := map[string]any{}
			if json.Unmarshal(s.Bytes(), &line) != nil {
				line["raw"] = s.Text()
			}
			p.notePlugin(line)
			p.log <- line
		}
	}()
	t.Cleanup(p.kill)
	p.Address = p.Line("listener", "bootstrap")["address"].(string)
	if !slices.Contains(args, "--admin") {
		p.Admin = p.Line("listener", "admin")["address"].(string)
	}
	return p
}

// kill also waits for the plugins. Outside Linux they outlive the proxy for a moment, and may still write into the test's directories.
func (p *Instance) kill() {
	p.Cmd.Process.Kill()
	p.Out.Close()
	p.Wait()
	if p.Cmd.SysProcAttr != nil {
		return // the process ids may belong to another namespace
	}
	for _, pid := range p.PluginPIDs(0) {
		testkit.Eventually(p.T, "the plugins to exit", func() bool { return testkit.HasExited(pid) })
	}
}

func (p *Instance) notePlugin(line map[string]any) {
	pid, err := strconv.Atoi(fmt.Sprint(line["pid"]))
	if err != nil || line["message"] != "plugin runs" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.plugins = append(p.plugins, pid)
}

// PluginPIDs waits until n plugin processes have started, and returns the ids of all that have.
func (p *Instance) PluginPIDs(n int) (pids []int) {
	p.T.Helper()
	testkit.Eventually(p.T, fmt.Sprint(n, " plugins to start"), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		pids = slices.Clone(p.plugins)
		return len(pids) >= n
	})
	return pids
}

// Line waits for a log line whose field contains value.
func (p *Instance) Line(field, value string) map[string]any {
	p.T.Helper()
	late := time.After(Patience)
	for {
		select {
		case l, ok := <-p.log:
			if !ok {
				p.T.Fatalf("ended without a line with %s %s", field, value)
			}
			if s, _ := l[field].(string); strings.Contains(s, value) {
				return l
			}
		case <-late:
			p.T.Fatalf("no line with %s %s", field, value)
		}
	}
}

// Wait returns the exit status.
func (p *Instance) Wait() int {
	late := time.AfterFunc(Patience, func() { p.Cmd.Process.Kill() })
	defer late.Stop()
	for range p.log {
	}
	p.Cmd.Wait()
	return p.Cmd.ProcessState.ExitCode()
}

// Signal sends a signal to the process.
func (p *Instance) Signal(s os.Signal) {
	p.T.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.T.Fatal(err)
	}
}

// Get returns the status and body of a path of the admin port.
func (p *Instance) Get(path string) (int, string) {
	p.T.Helper()
	r, err := http.Get("http://" + p.Admin + path)
	if err != nil {
		p.T.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		p.T.Fatal(err)
	}
	return r.StatusCode, string(b)
}

// Answers waits until a path of the admin port returns this status.
func (p *Instance) Answers(path string, want int) {
	p.T.Helper()
	testkit.Eventually(p.T, fmt.Sprint(path, " to be ", want), func() bool {
		status, _ := p.Get(path)
		return status == want
	})
}

// AwaitPlugins waits until all plugins run. After ten seconds, ackproxy serves without one that is still starting.
func (p *Instance) AwaitPlugins() {
	p.T.Helper()
	down := regexp.MustCompile(`(?m)^ackproxy_plugin_up\{.*\} 0$`)
	testkit.Eventually(p.T, "all plugins to run", func() bool {
		status, metrics := p.Get("/metrics")
		return status == http.StatusOK && !down.MatchString(metrics)
	})
}

// Dial connects a client.
func (p *Instance) Dial() net.Conn {
	p.T.Helper()
	c, err := net.Dial("tcp", p.Address)
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(Patience))
	return c
}

// Ask sends a request and reads its response.
func Ask(t *testing.T, c net.Conn, request []byte) []byte {
	t.Helper()
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}
	size := make([]byte, 4)
	if _, err := io.ReadFull(c, size); err != nil {
		t.Fatal(err)
	}
	answer := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(c, answer); err != nil {
		t.Fatal(err)
	}
	return append(size, answer...)
}

// Cluster starts an embedded broker and returns its address.
func Cluster(t *testing.T, options ...kfake.Opt) string {
	t.Helper()
	return testkit.Broker(t, options...).ListenAddrs()[0]
}

// HangsUp returns the address of a broker that closes every connection. Clients give up on it faster than on an address
// without a broker.
func HangsUp(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return l.Addr().String()
}
