package run

import (
	"bytes"
	"math"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
)

func TestLimitMemory(t *testing.T) {
	for name, c := range map[string]struct {
		limit config.MemoryLimit
		want  int64
		says  string // expected in the log; empty for nothing
	}{
		"cgroup":   {config.ContainerLimit(1000 << 20), 900 << 20, `"bytes":943718400,"from":"cgroup"`},
		"no limit": {config.MemoryLimit{}, math.MaxInt64, ""},
		"GOMEMLIMIT": {
			config.MemoryLimit{Go: 700 << 20, Overridden: true},
			math.MaxInt64,
			`"bytes":734003200,"from":"GOMEMLIMIT"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
			defer batch.SetLimit(batch.MaxSize)
			var log bytes.Buffer
			applyHeapAndBatchLimits(c.limit, config.Memory{LargestBatch: 64 << 20}, zerolog.New(&log))
			if got := debug.SetMemoryLimit(-1); got != c.want || (batch.Limit() == batch.MaxSize) != (c.says == "") {
				t.Errorf("the limit is %d, want %d; that of a batch is %d", got, c.want, batch.Limit())
			}
			if !strings.Contains(log.String(), c.says) || (c.says == "") != (log.Len() == 0) {
				t.Errorf("log: got %q, want %q", log.String(), c.says)
			}
		})
	}
}

// The budgets reach the parts that they limit.
func TestBudgetsFollowTheLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "100MiB")
	file := clitest.ConfigFile(t, "policies: [{name: letters, builtin: dlq, config: {create: {}}}]")
	p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir())
	rejectOne(t, p.Address, 6<<20)
	p.AwaitLogLine("message", "too large for max_record")
}
