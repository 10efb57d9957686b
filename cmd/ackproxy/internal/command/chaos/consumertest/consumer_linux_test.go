package consumertest

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
)

func TestSocketOwnerIsNamedWhileItIsConnected(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	socket := findSocket(conn.LocalAddr().(*net.TCPAddr).Port, listener.Addr().(*net.TCPAddr).Port)

	want := fmt.Sprintf("process %d (", os.Getpid())
	if got := describeSocketOwner(socket); !strings.HasPrefix(got, want) {
		t.Errorf("owner of the open socket %q: got %q, want %q and a name", socket, got, want)
	}

	conn.Close()
	if got := describeSocketOwner(socket); got != "a process" {
		t.Errorf("owner of the closed socket: got %q, want %q", got, "a process")
	}
}
