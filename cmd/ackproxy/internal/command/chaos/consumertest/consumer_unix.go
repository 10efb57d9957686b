//go:build unix

package consumertest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// This file tells the consumer from the wrappers around it: the consumer is the process that holds a connection to the
// proxy. It needs the /proc of Linux. Elsewhere the consumer stays unknown.

// filterPrograms are programs that only pass output on.
var filterPrograms = []string{"tee", "cat", "grep", "egrep", "rg", "sed", "awk", "gawk", "mawk", "cut", "tr", "jq",
	"ts", "tail", "sort", "uniq"}

func (p procStat) isFilter() bool { return slices.Contains(filterPrograms, p.name) }

// identifyClientProcess finds the process that has connected from one port to another. If the command has not started
// that process, identify returns a description of it.
func (g *group) identifyClientProcess(clientPort, proxyPort int) (outsider string) {
	socket := findSocket(clientPort, proxyPort)
	if socket == "" {
		return ""
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	members := g.livingProcesses()
	holders := map[int]bool{}
	hidden := false
	for _, p := range members {
		holds, err := hasFileOpen(p.id, socket)
		holders[p.id] = holds
		hidden = hidden || os.IsPermission(err)
	}

	found := false
	for _, p := range members {
		if holders[p.id] && !holders[p.parent] { // a forked worker inherits the socket
			g.clients[p.id] = p.start
			found = true
		}
	}

	if found || hidden || findSocket(clientPort, proxyPort) != socket {
		return ""
	}
	return describeSocketOwner(socket)
}

// findSocket returns the name that /proc has for the socket of an open connection, or "".
func findSocket(localPort, remotePort int) string {
	const established = "01"
	local := fmt.Sprintf(":%04X", localPort)
	remote := fmt.Sprintf(":%04X", remotePort)

	// Java connects to IPv4 addresses through IPv6 sockets. A table can skip a line while other sockets come and go.
	for _, table := range slices.Repeat([]string{"tcp", "tcp6"}, 3) {
		text, _ := os.ReadFile("/proc/net/" + table)
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, local) {
				continue
			}
			f := strings.Fields(line)
			portsMatch := len(f) > 9 && strings.HasSuffix(f[1], local) && strings.HasSuffix(f[2], remote)
			if portsMatch && f[3] == established {
				return "socket:[" + f[9] + "]"
			}
		}
	}

	return ""
}

func hasFileOpen(id int, file string) (bool, error) {
	dir := fmt.Sprintf("/proc/%d/fd", id)
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name, err := os.Readlink(filepath.Join(dir, e.Name()))
		if name == file || os.IsPermission(err) {
			return name == file, err
		}
	}
	return false, err
}

// describeSocketOwner names the process that holds a socket, as far as this user may know it.
func describeSocketOwner(socket string) string {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		id, _ := strconv.Atoi(e.Name())
		if holds, _ := hasFileOpen(id, socket); holds {
			p, _ := readProcStat(id)
			return fmt.Sprintf("process %d (%s)", id, p.name)
		}
	}
	return "a process"
}

func (g *group) isClient(p procStat) bool {
	start, known := g.clients[p.id]
	return known && start == p.start
}

// livingClients returns the consumer's own processes. The caller holds g.mu.
func (g *group) livingClients() (found []procStat) {
	for id := range g.clients {
		if p, alive := readProcStat(id); alive && g.isClient(p) {
			found = append(found, p)
		}
	}
	return found
}

func signalAll(processes []procStat, s syscall.Signal) {
	for _, p := range processes {
		_ = syscall.Kill(p.id, s) // it may have ended
	}
}

// killConsumer kills the consumer and its helpers. Wrappers and filters live on, because they may hold keys that the
// consumer has printed. With spareReaders, so do other programs that read its output, and their names are returned.
// If the consumer is not known, killConsumer does nothing.
func (g *group) killConsumer(spareReaders bool) (readers []string, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	clients := g.livingClients()
	if len(clients) == 0 {
		return nil, false
	}

	signalAll(clients, syscall.SIGSTOP) // so that it gets no further while the others are looked up
	members := g.livingProcesses()
	parents := map[int]int{}
	outputs := map[string]bool{}
	for _, p := range members {
		parents[p.id] = p.parent
		outputs[fileNameOfFD(p.id, 1)] = true
	}

	wrappers := map[int]bool{}
	for _, p := range clients {
		for id := p.parent; id != 0 && !wrappers[id]; id = parents[id] {
			wrappers[id] = true
		}
	}

	doomed := clients
	for _, p := range members {
		input := fileNameOfFD(p.id, 0)
		switch {
		case g.isClient(p), wrappers[p.id], p.isFilter():
		case spareReaders && strings.HasPrefix(input, "pipe:") && outputs[input]:
			readers = append(readers, p.name)
		default:
			doomed = append(doomed, p)
		}
	}

	signalAll(doomed, syscall.SIGKILL)
	return readers, true
}

// terminateConsumer sends SIGTERM to the consumer alone, as Kubernetes does if it is the main process of its container.
// It does nothing if the consumer is not known, or leaves that signal to its parent.
func (g *group) terminateConsumer() (known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	clients := g.livingClients()
	if len(clients) == 0 || slices.ContainsFunc(clients, func(p procStat) bool { return p.ignoresTerm }) {
		return false
	}
	g.livingProcesses() // children are easy to find only while their parent lives
	signalAll(clients, syscall.SIGTERM)
	return true
}

// awaitFrozen follows freeze. On a busy machine, the threads of a process run on for a while after SIGSTOP.
func (g *group) awaitFrozen() {
	g.mu.Lock()
	defer g.mu.Unlock()
	deadline := time.Now().Add(time.Second)
	for _, p := range g.livingClients() {
		for hasRunningThread(p.id) && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
	}
}

func hasRunningThread(id int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", id))
	return slices.ContainsFunc(threads, func(path string) bool {
		text, _ := os.ReadFile(path)
		state := text[bytes.LastIndexByte(text, ')')+1:]
		return bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" S"))
	})
}

func (g *group) consumerRunning() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.livingClients()) > 0
}

func (g *group) filterRunning() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.livingProcesses(), procStat.isFilter)
}

// printsDirectly reports whether the consumer's standard output reaches the test without another program in between.
func (g *group) printsDirectly() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.livingClients(), func(p procStat) bool { return fileNameOfFD(p.id, 1) == g.stdout })
}
