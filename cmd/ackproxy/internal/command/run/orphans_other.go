//go:build !linux

package run

import (
	"os"
)

func orphanExitSignals() chan os.Signal { return nil }

func reapOrphans() {}
