//go:build !unix

package run

import (
	"os"
)

func chaosSignals() chan os.Signal { return make(chan os.Signal) }
