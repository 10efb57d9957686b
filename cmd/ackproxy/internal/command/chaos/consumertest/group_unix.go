//go:build unix

package consumertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// HasSignals says whether a process can be frozen, or asked to stop.
const HasSignals = true

// group is a process group, so that signals also reach the children of a shell or of "go run". On Linux it includes
// descendants that have left the process group.
type group struct {
	id       int
	pipe     string // the pipe that its processes inherit, as /proc names it
	stdout   string // the pipe for its standard output
	since    uint64 // start time of the first process
	watchdog *exec.Cmd

	mu         sync.Mutex
	startTimes map[int]uint64 // start times by process id, because ids are reused
	ended      bool           // id may belong to somebody else now
	// clients are the processes that have connected to the proxy, with their start times. The others are wrappers such
	// as a shell or a build tool, or helpers.
	clients map[int]uint64
}

// startGroup starts cmd, whose output goes to the given pipes. The caller must call stopWatchdog.
func startGroup(cmd *exec.Cmd, stdout, stderr *os.File) (*group, error) {
	outName, outErr := pipeName(stdout)
	errName, errErr := pipeName(stderr)
	if err := errors.Join(outErr, errErr); err != nil {
		return nil, err
	}

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.ExtraFiles = []*os.File{stderr} // identifies a daemon even if it redirects its output
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	g := &group{
		id:         cmd.Process.Pid,
		pipe:       errName,
		stdout:     outName,
		startTimes: map[int]uint64{},
		clients:    map[int]uint64{},
	}

	first, _ := readProcStat(g.id)
	g.since = first.start

	// If ackproxy itself is killed, the watchdog's input ends, and it kills the group.
	g.watchdog = exec.Command("/bin/sh", "-c", fmt.Sprintf("read line; kill -s KILL -- -%d", g.id))
	g.watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if _, err := g.watchdog.StdinPipe(); err != nil || g.watchdog.Start() != nil {
		g.watchdog = nil // an image without a shell
	}
	return g, nil
}

func shellArgs(command string) []string { return []string{"/bin/sh", "-c", command} }

func (g *group) kill()   { g.signalWithDescendants(syscall.SIGKILL) }
func (g *group) freeze() { g.signalWithDescendants(syscall.SIGSTOP) }
func (g *group) resume() { g.signalWithDescendants(syscall.SIGCONT) }

// terminate sends SIGCONT first, because stopped processes get SIGHUP when the leader of their group ends.
func (g *group) terminate() { g.signalWithDescendants(syscall.SIGCONT, syscall.SIGTERM) }

// signalWithDescendants first stops the group. So the consumer gets no further while its descendants are looked up, and
// no parent ends before its children are known.
func (g *group) signalWithDescendants(signals ...syscall.Signal) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.signalGroup(syscall.SIGSTOP)
	members := g.livingProcesses()
	for _, s := range signals {
		for _, p := range members {
			if p.group != g.id {
				_ = syscall.Kill(p.id, s) // it may have ended
			}
		}
		g.signalGroup(s)
	}
}

func (g *group) signalGroup(s syscall.Signal) { g.ended = g.ended || syscall.Kill(-g.id, s) != nil }

func (g *group) isRunning() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.signalGroup(0)
	if runtime.GOOS == "linux" {
		return len(g.livingProcesses()) > 0 // without zombies, which nobody reaps in many containers
	}
	return !g.ended
}

func (g *group) stopWatchdog() {
	if g.watchdog != nil {
		_ = g.watchdog.Process.Kill()
		_ = g.watchdog.Wait()
	}
}

// livingProcesses returns the living processes of the group. It needs the /proc of Linux. The caller holds g.mu.
func (g *group) livingProcesses() (found []procStat) {
	entries, _ := os.ReadDir("/proc")
	children := map[int][]procStat{}
	for _, e := range entries {
		id, _ := strconv.Atoi(e.Name())
		p, alive := readProcStat(id)
		switch start, known := g.startTimes[id]; {
		case !alive || p.start < g.since || id == os.Getpid():
		case p.group == g.id && !g.ended, known && start == p.start, p.parent != os.Getpid() && g.hasInheritedPipe(id):
			found = append(found, p)
		default:
			children[p.parent] = append(children[p.parent], p)
		}
	}

	for i := 0; i < len(found); i++ {
		g.startTimes[found[i].id] = found[i].start
		found = append(found, children[found[i].id]...)
	}
	return found
}

func (g *group) hasInheritedPipe(id int) bool {
	return fileNameOfFD(id, 2) == g.pipe || fileNameOfFD(id, 3) == g.pipe
}

// fileNameOfFD returns the name of a file that a process has open, or "".
func fileNameOfFD(id, fd int) string {
	file, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", id, fd))
	return file
}

// pipeName returns the name that /proc has for a pipe.
func pipeName(pipe *os.File) (string, error) {
	info, err := pipe.Stat()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("pipe:[%d]", info.Sys().(*syscall.Stat_t).Ino), nil
}

// procStat is a part of /proc/PID/stat.
type procStat struct {
	id, parent, group int
	start             uint64
	name              string
	ignoresTerm       bool
}

func readProcStat(id int) (p procStat, alive bool) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", id))
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 31 {
		return p, false
	}

	p.id = id
	p.parent, _ = strconv.Atoi(fields[1])
	p.group, _ = strconv.Atoi(fields[2])
	p.start, _ = strconv.ParseUint(fields[19], 10, 64)
	p.name = string(text[bytes.IndexByte(text, '(')+1 : bytes.LastIndexByte(text, ')')])
	ignored, _ := strconv.ParseUint(fields[30], 10, 64)
	p.ignoresTerm = ignored&(1<<(syscall.SIGTERM-1)) != 0
	return p, fields[0] != "Z"
}
