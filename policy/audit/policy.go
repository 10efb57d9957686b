package audit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
)

// Further is an additional audit log, separate from the log of the proxy. It runs in the proxy's process or in a
// plugin.
type Further struct{ *Auditor }

var _ policy.Observer = Further{}

// OpenFiles opens an additional audit log. config is its configuration for ReadConfig. The sinks from there replace
// those in cfg. They must be files, or Kafka topics with a cluster: standard output already belongs to the caller.
func OpenFiles(config []byte, cfg Config) (Further, error) {
	parsed, mistakes := settings.Read[LogConfig](config)
	if err := mistakes.Err(); err != nil {
		return Further{}, err
	}

	var errs []error
	if parsed.Deliveries && cfg.AcksOnly {
		errs = append(errs, &policy.ConfigError{
			Key:     "deliveries",
			Problem: "this plugin logs only acknowledgements",
			Hint:    "write plugin: {stock: audit}, or remove the key",
		})
	}
	for i, s := range parsed.Sinks {
		if s.Type == Stdout {
			errs = append(errs, &policy.ConfigError{
				Key:     fmt.Sprintf("sinks[%d].type", i),
				Problem: "a plugin cannot write to standard output",
				Hint:    "write {type: file, path: …}",
			})
		}
	}

	if len(errs) > 0 {
		return Further{}, errors.Join(errs...)
	}

	cfg.Sinks = parsed.Sinks
	a, err := New(cfg)
	return Further{a}, err
}

// Close writes what is queued. It waits at most 5 seconds for the sinks.
func (f Further) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return f.Auditor.Close(ctx)
}

// Dropped logs that n outcomes were lost before they reached this log.
func (f Further) Dropped(n uint64) { f.Control("missed", Field{Name: "outcomes", Value: n}) }
