package source

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// It changes the transport, so it must not run in parallel.
func TestFrozenProxyEndsTheRead(t *testing.T) {
	usual := adminTransport
	defer func() { adminTransport = usual }()
	adminTransport = usual.Clone()
	adminTransport.ResponseHeaderTimeout /= 100

	listener, err := net.Listen("tcp", "127.0.0.1:0") // only the kernel accepts its connections
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()

	_, err = Admin(ctx, "http://"+listener.Addr().String(), nil).Next()
	if ctx.Err() != nil || err == nil || !strings.Contains(err.Error(), "no ackproxy responds") {
		t.Errorf("got %v, want the source to give up by itself", err)
	}
}
