package kubectl

import (
	"context"
	"net"
	"testing"
	"time"
)

func TestPodStopsItsCommandAndWaits(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: "socket"})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	var command shutdownWatch
	interrupted := make(chan struct{})
	command.start("socket", func() { close(interrupted) })
	conn, err := listener.AcceptUnix()
	if err != nil {
		t.Fatal(err)
	}

	ctx, deletePod := context.WithCancel(t.Context())
	podEnded := make(chan struct{})
	go func() {
		stopCommand(ctx, conn)
		close(podEnded)
	}()
	deletePod()
	<-interrupted

	select {
	case <-podEnded:
		t.Error("the pod has ended, want it to wait for its command")
	case <-time.After(50 * time.Millisecond):
	}
	command.conn.Close()
	<-podEnded
}
