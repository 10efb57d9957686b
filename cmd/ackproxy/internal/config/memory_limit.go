package config

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const memoryVariable = "GOMEMLIMIT"

// MemoryLimit is how much memory the process may use. The zero value is no limit.
type MemoryLimit struct {
	Go         int64 // bytes for all that Go's runtime manages
	Container  int64 // the limit of the cgroup, if Go follows from it; 0 if Go is the value of GOMEMLIMIT
	Overridden bool  // GOMEMLIMIT is set, so the runtime has its limit already

	stockPlugins int // further processes that share the limit
}

// ContainerLimit returns the limit in a cgroup of the given size. It leaves a part to what Go does not count: the
// program's code, the mapped journal, and the buffers of sockets. These need about the same in a small container.
func ContainerLimit(bytes int64) MemoryLimit {
	uncounted := max(bytes/10, min(24<<20, bytes/8*3))
	return MemoryLimit{Go: bytes - uncounted, Container: bytes}
}

// ReadMemoryLimit returns the limit of this process: the limit of its cgroup, in version 1 or 2, or GOMEMLIMIT if that
// is lower. With an error, the result considers only GOMEMLIMIT.
func ReadMemoryLimit() (MemoryLimit, error) {
	var variable int64
	if os.Getenv(memoryVariable) != "" {
		variable = debug.SetMemoryLimit(-1) // the runtime has parsed it
	}
	return memoryLimit(memlimit.FromCgroup, variable)
}

// memoryLimit takes the value of GOMEMLIMIT: 0 if it is not set, and math.MaxInt64 if it is off.
func memoryLimit(cgroup memlimit.Provider, goMemLimit int64) (limit MemoryLimit, err error) {
	bytes, err := cgroup()
	switch {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup),
		errors.Is(err, memlimit.ErrCgroupsNotSupported):
		err = nil
	case err == nil && bytes < math.MaxInt64:
		limit = ContainerLimit(int64(bytes))
	}

	variableIsLimit := goMemLimit > 0 && goMemLimit < math.MaxInt64
	if variableIsLimit && (limit.Go == 0 || goMemLimit < limit.Go) {
		limit = MemoryLimit{Go: goMemLimit}
	}

	limit.Overridden = goMemLimit > 0
	return limit, err
}

// Apply makes the garbage collector aim at a fraction of the container's limit, unless GOMEMLIMIT is set.
func (m MemoryLimit) Apply(fraction float64) {
	if m.Go > 0 && !m.Overridden {
		debug.SetMemoryLimit(int64(float64(m.Go) * fraction))
	}
}

// From returns where the limit comes from.
func (m MemoryLimit) From() string {
	if m.Container == 0 {
		return memoryVariable
	}
	return "cgroup"
}

// String names the limit as the user has set it.
func (m MemoryLimit) String() string {
	if m.Container == 0 {
		return fmt.Sprintf("%s of %d MiB", memoryVariable, m.Go>>20)
	}
	return fmt.Sprintf("the memory limit of %d MiB", m.Container>>20)
}

// bytesForBudgets returns how many bytes the budgets may have together. The rest is for the runtime, connections, the
// audit log and garbage.
func (m MemoryLimit) bytesForBudgets() int64 {
	shared := m.bytesWithoutPluginOverhead()
	return shared - min(64<<20, shared/2)
}
