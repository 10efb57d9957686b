//go:build !unix

package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// SpeaksTLS is not supported here: it could not look at the first byte without consuming it.
func SpeaksTLS(context.Context, net.Conn) (bool, error) {
	return false, fmt.Errorf("listen.tls.optional: %w on this system", errors.ErrUnsupported)
}
