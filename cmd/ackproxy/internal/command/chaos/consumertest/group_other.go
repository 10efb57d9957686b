//go:build !unix

package consumertest

import (
	"os"
	"os/exec"
)

// HasSignals says whether a process can be frozen, or asked to stop.
const HasSignals = false

// group is only the process itself on this system.
type group struct{ leader *os.Process }

func startGroup(cmd *exec.Cmd, _, _ *os.File) (*group, error) {
	err := cmd.Start()
	return &group{cmd.Process}, err
}

func shellArgs(command string) []string { return []string{"cmd", "/C", command} }

func (g *group) kill()         { _ = g.leader.Kill() }
func (g *group) terminate()    { g.kill() }
func (*group) freeze()         {}
func (*group) resume()         {}
func (*group) stopWatchdog()   {}
func (*group) isRunning() bool { return false }

func (*group) identifyClientProcess(int, int) (outsider string) { return "" }
func (*group) killConsumer(bool) (readers []string, known bool) { return nil, false }
func (*group) terminateConsumer() (known bool)                  { return false }
func (*group) awaitFrozen()                                     {}
func (*group) consumerRunning() bool                            { return false }
func (*group) filterRunning() bool                              { return false }
func (*group) printsDirectly() bool                             { return false }
