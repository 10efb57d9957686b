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

// stopConnectedCommandsAtShutdown waits until ctx ends or a command says that its user has gone. It then tells all
// connected commands to stop, and returns when they have ended. The pod's grace period or deadline limits that wait.
func stopConnectedCommandsAtShutdown(ctx context.Context, listener *net.UnixListener) {
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	context.AfterFunc(ctx, func() { listener.Close() })

	var commands sync.WaitGroup
	for {
		conn, err := listener.AcceptUnix()
		if err != nil {
			break
		}
		commands.Go(func() { watchCommand(ctx, conn, shutDown) })
	}
	<-ctx.Done()
	commands.Wait()
}

// watchCommand tells one command to stop when ctx ends, and waits for its end. Errors mean that it has ended already.
func watchCommand(ctx context.Context, conn *net.UnixConn, shutDown func()) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.CloseWrite() })
	defer stop()

	if _, err := conn.Read(make([]byte, 1)); err == nil { // only reportUserGone writes
		shutDown()
	}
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

// reportUserGone ends the operator's pod, because a plugin that has lost its connection cannot delete it.
func (w *shutdownWatch) reportUserGone() {
	if w.conn != nil {
		_, _ = w.conn.Write([]byte{0}) // an error means that the pod ends already
	}
}
