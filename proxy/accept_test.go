package proxy

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// Go reports the time-out of a dial with either of two errors, by chance. So this test makes the errors itself.
func TestFailedDialsAreLogged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		op    string
		err   error
		lines int
	}{
		"the socket's deadline":  {"dial", os.ErrDeadlineExceeded, 1},
		"the context's deadline": {"dial", context.DeadlineExceeded, 1},
		"refused":                {"dial", syscall.ECONNREFUSED, 1},
		"reset":                  {"dial", syscall.ECONNRESET, 1},
		"ackproxy stops":         {"dial", context.Canceled, 0},
		"the client has left":    {"read", syscall.ECONNRESET, 0},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(heard)
			s := start(t, Config{Upstream: []string{script(t, answering(echo))}, Log: zerolog.New(log)}, nil)
			for range 3 { // clients that try again must not fill the log
				socket, _ := pair(t)
				client, err := s.admission.Admit(t.Context(), socket)
				if err != nil {
					t.Fatal(err)
				}
				s.refuseClient(client, &topology.Route{Name: "broker 1"},
					errors.Join(&net.OpError{Op: c.op, Net: "tcp", Err: c.err}))
			}

			if got := strings.Count(log.String(), "upstream not reached: clients are refused"); got != c.lines {
				t.Errorf("%d lines, want %d:\n%s", got, c.lines, log)
			}
		})
	}
}
