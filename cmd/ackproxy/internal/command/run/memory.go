package run

import (
	"cmp"
	"runtime/debug"
	"strings"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
)

// applyHeapAndBatchLimits applies the limits that concern the whole process, and says which budgets were lowered.
func applyHeapAndBatchLimits(limit config.MemoryLimit, fitted config.Memory, log zerolog.Logger) {
	if limit.Go == 0 {
		return
	}
	if !limit.Overridden || len(fitted.Stock) > 0 {
		debug.SetMemoryLimit(cmp.Or(fitted.Proxy, limit.Go))
	}

	batch.SetLimits(fitted.LargestBatch, fitted.LargestRecord)
	event := log.Info().Int64("bytes", limit.Go).Str("from", limit.From())
	if limit.Container > 0 {
		event.Int64("container_bytes", limit.Container)
	}
	if len(fitted.Stock) > 0 {
		event.Int64("stock_plugins_bytes", limit.Go-fitted.Proxy)
	}
	if batch.Limit() < batch.MaxSize {
		event.Int("largest_batch_bytes", batch.Limit())
	}
	if len(fitted.Lowered) > 0 {
		event.Str("lowered", strings.Join(fitted.Lowered, ", "))
	}

	event.Msg("memory limit set")
}
