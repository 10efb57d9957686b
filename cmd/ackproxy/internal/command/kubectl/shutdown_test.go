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
		watchCommand(ctx, conn, deletePod)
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

func TestPodEndsWhenItsUserHasGone(t *testing.T) {
	t.Chdir(t.TempDir())
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: "socket"})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	podEnded := make(chan struct{})
	go func() {
		stopConnectedCommandsAtShutdown(t.Context(), listener)
		close(podEnded)
	}()

	var command shutdownWatch
	command.start("socket", func() {})
	command.reportUserGone()
	command.conn.Close()

	select {
	case <-podEnded:
	case <-time.After(time.Minute):
		t.Error("the pod still runs, want it to end with its command")
	}
}
