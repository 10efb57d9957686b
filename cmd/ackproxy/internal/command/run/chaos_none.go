//go:build nochaos

package run

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func addChaosFlags(*cobra.Command) (readFlags func() (config.Chaos, error)) {
	return func() (config.Chaos, error) { return config.Chaos{}, nil }
}
