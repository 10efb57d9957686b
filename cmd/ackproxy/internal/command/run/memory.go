package run

import (
	"errors"
	"math"
	"os"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/rs/zerolog"
)

const (
	memoryShare    = 0.9 // of the limit of the cgroup; the rest is for memory that Go does not count
	memoryVariable = "GOMEMLIMIT"
)

// limitMemory sets Go's soft memory limit below the limit of the cgroup, so that the kernel does not kill the process.
// GOMEMLIMIT overrides it.
func limitMemory(cgroup memlimit.Provider, log zerolog.Logger) {
	from := "cgroup"
	if os.Getenv(memoryVariable) != "" {
		from = memoryVariable
	}
	limit, err := memlimit.Set(memlimit.WithProvider(cgroup), memlimit.WithRatio(memoryShare))
	switch {
	case errors.Is(err, memlimit.ErrCgroupsNotSupported), errors.Is(err, memlimit.ErrNoCgroup):
	case err != nil:
		log.Warn().Err(err).Msg("cannot read the memory limit of the cgroup")
	case limit != math.MaxInt64:
		log.Info().Int64("bytes", limit).Str("from", from).Msg("memory limit set")
	}
}
