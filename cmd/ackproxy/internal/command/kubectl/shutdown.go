package kubectl

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Kubernetes signals only the first process of a container, and kills the others when that one ends. A killed redrive
// leaves its transaction open, for which the topic's consumers wait a minute. So the first process passes the signal
// on.

// shutdownSocket is an abstract socket, which needs no writable directory and exists only inside the pod.
const shutdownSocket = "@ackproxy-operator-shutdown"

// stopConnectedCommandsAtShutdown waits for ctx, tells all connected commands to stop, and returns when they have
// ended. The pod's grace period limits that wait.
func stopConnectedCommandsAtShutdown(ctx context.Context, listener *net.UnixListener) {
	context.AfterFunc(ctx, func() { listener.Close() })

	var commands sync.WaitGroup
	for {
		conn, err := listener.AcceptUnix()
		if err != nil {
			break
		}
		commands.Go(func() { stopCommand(ctx, conn) })
	}
	<-ctx.Done()
	commands.Wait()
}

// stopCommand waits for ctx, tells one command to stop, and waits for its end. Errors mean that it has ended already.
func stopCommand(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()

	<-ctx.Done()
	_ = conn.CloseWrite()
	_, _ = io.Copy(io.Discard, conn)
}

// shutdownWatch connects a command to the first process, which waits until the connection ends.
type shutdownWatch struct {
	conn     net.Conn
	hasBegun atomic.Bool
}

// podShutdown is global, so that its connection lasts until the process has its exit code.
var podShutdown shutdownWatch

// start arranges for a call of stop when the pod shuts down.
func (w *shutdownWatch) start(socket string, stop func()) {
	conn, err := net.Dial("unix", socket)
	if err != nil { // the web UI's pod has no such socket
		return
	}
	w.conn = conn

	go func() {
		_, _ = io.Copy(io.Discard, conn) // an error also means that the first process ends
		w.hasBegun.Store(true)
		stop()
	}()
}
