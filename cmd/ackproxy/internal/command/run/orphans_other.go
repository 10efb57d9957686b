//go:build !linux

package run

import (
	"os"
)

func orphans() chan os.Signal { return nil }

func reapOrphans() {}
