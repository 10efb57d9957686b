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

// Timeout is the maximum time for something that must happen.
const Timeout = testkit.Patience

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

	// otherwise proxies would wait for each other
	cmd.Env = append(cmd.Env, fmt.Sprint("ACKPROXY_LISTEN_BROKER_PORTS_BASE=", testkit.Ports(t, 4)))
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
			p.recordPluginPID(line)
			p.log <- line
		}
	}()

	t.Cleanup(p.kill)
	p.Address = p.AwaitLogLine("listener", "bootstrap")["address"].(string)
	if !slices.Contains(args, "--admin") {
		p.Admin = p.AwaitLogLine("listener", "admin")["address"].(string)
	}
	return p
}

// kill also waits for the plugins. Outside Linux they outlive the proxy for a moment, and may still write into the
// test's directories.
func (i *Instance) kill() {
	i.Cmd.Process.Kill()
	i.Out.Close()
	i.Wait()
	if i.Cmd.SysProcAttr != nil {
		return // the process ids may belong to another namespace
	}
	for _, pid := range i.PluginPIDs(0) {
		testkit.Eventually(i.T, "the plugins to exit", func() bool { return testkit.HasExited(pid) })
	}
}

func (i *Instance) recordPluginPID(line map[string]any) {
	pid, err := strconv.Atoi(fmt.Sprint(line["pid"]))
	if err != nil || line["message"] != "plugin runs" {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.plugins = append(i.plugins, pid)
}

// PluginPIDs waits until n plugin processes have started, and returns the ids of all that have.
func (i *Instance) PluginPIDs(n int) (pids []int) {
	i.T.Helper()
	testkit.Eventually(i.T, fmt.Sprint(n, " plugins to start"), func() bool {
		i.mu.Lock()
		defer i.mu.Unlock()
		pids = slices.Clone(i.plugins)
		return len(pids) >= n
	})
	return pids
}

// AwaitLogLine waits for a log line whose field contains value.
func (i *Instance) AwaitLogLine(field, value string) map[string]any {
	i.T.Helper()
	timeout := time.After(Timeout)
	for {
		select {
		case l, ok := <-i.log:
			if !ok {
				i.T.Fatalf("ended without a line with %s %s", field, value)
			}
			if s, _ := l[field].(string); strings.Contains(s, value) {
				return l
			}
		case <-timeout:
			i.T.Fatalf("no line with %s %s", field, value)
		}
	}
}

// Wait returns the exit status.
func (i *Instance) Wait() int {
	timeout := time.AfterFunc(Timeout, func() { i.Cmd.Process.Kill() })
	defer timeout.Stop()
	for range i.log {
	}
	i.Cmd.Wait()
	return i.Cmd.ProcessState.ExitCode()
}

// Signal sends a signal to the process.
func (i *Instance) Signal(s os.Signal) {
	i.T.Helper()
	if err := i.Cmd.Process.Signal(s); err != nil {
		i.T.Fatal(err)
	}
}

// Get returns the status and body of a path of the admin port.
func (i *Instance) Get(path string) (int, string) {
	i.T.Helper()
	r, err := http.Get("http://" + i.Admin + path)
	if err != nil {
		i.T.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		i.T.Fatal(err)
	}
	return r.StatusCode, string(b)
}

// AwaitHTTPStatus waits until a path of the admin port returns this status.
func (i *Instance) AwaitHTTPStatus(path string, want int) {
	i.T.Helper()
	testkit.Eventually(i.T, fmt.Sprint(path, " to be ", want), func() bool {
		status, _ := i.Get(path)
		return status == want
	})
}

// AwaitPlugins waits until all plugins run. After ten seconds, ackproxy serves without one that is still starting.
func (i *Instance) AwaitPlugins() {
	i.T.Helper()
	down := regexp.MustCompile(`(?m)^ackproxy_plugin_up\{.*\} 0$`)
	testkit.Eventually(i.T, "all plugins to run", func() bool {
		status, metrics := i.Get("/metrics")
		return status == http.StatusOK && !down.MatchString(metrics)
	})
}

// Dial connects a client.
func (i *Instance) Dial() net.Conn {
	i.T.Helper()
	c, err := net.Dial("tcp", i.Address)
	if err != nil {
		i.T.Fatal(err)
	}
	i.T.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(Timeout))
	return c
}

// RoundTrip sends a request and reads its response.
func RoundTrip(t *testing.T, c net.Conn, request []byte) []byte {
	t.Helper()
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}

	size := make([]byte, 4)
	if _, err := io.ReadFull(c, size); err != nil {
		t.Fatal(err)
	}

	response := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(c, response); err != nil {
		t.Fatal(err)
	}
	return append(size, response...)
}

// Cluster starts an embedded broker and returns its address.
func Cluster(t *testing.T, options ...kfake.Opt) string {
	t.Helper()
	return testkit.Broker(t, options...).ListenAddrs()[0]
}

// DisconnectingBroker returns the address of a broker that closes every connection. Clients give up on it faster than
// on an address without a broker.
func DisconnectingBroker(t *testing.T) string {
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
