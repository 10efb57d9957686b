//go:build !unix

package app

import (
	"os"
)

// ChaosSignals returns a channel that receives nothing, because this system has no SIGUSR1.
func ChaosSignals() chan os.Signal { return make(chan os.Signal) }
