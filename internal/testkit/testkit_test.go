package testkit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const claimVariable = "TESTKIT_CLAIM_PORT"

// TestMain can be the other process of TestPortsOfTwoProcesses. That exits with 3 if it cannot get a port.
func TestMain(m *testing.M) {
	port, err := strconv.Atoi(os.Getenv(claimVariable))
	if err != nil {
		os.Exit(m.Run())
	}
	if (&reservation{first: port}).claimPorts(1) != nil {
		os.Exit(3)
	}
}

func TestPortsOfTwoProcesses(t *testing.T) {
	first := Ports(t, 3)
	for port := first; port < first+3; port++ {
		other := exec.Command(os.Args[0])
		other.Env = append(os.Environ(), fmt.Sprint(claimVariable, "=", port))
		if err := other.Run(); other.ProcessState.ExitCode() != 3 {
			t.Errorf("another process was not refused port %d: %v", port, err)
		}
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Fatal(err)
		}
		listener.Close()
	}
}

func TestPortOfAnotherProgram(t *testing.T) {
	port := Ports(t, 1)
	if err := checkUnused(port); err != nil {
		t.Fatal(err)
	}

	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	if checkUnused(port) == nil {
		t.Error("a port with a listener counts as unused")
	}
}

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		Eventually(t, "the third call", func() bool {
			calls++
			return calls == 3
		})
		if calls != 3 {
			t.Errorf("calls of the condition: got %d, want 3", calls)
		}

		ctx, cancel := context.WithTimeout(t.Context(), Patience)
		defer cancel()
		err := Until(ctx, "a miracle", func(context.Context) bool { return false })
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "waiting for a miracle") {
			t.Error(err)
		}
	})
}

func TestEventuallyAllNeedsAllFactsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		EventuallyAll(t, func(try *Attempt) {
			calls++
			if calls%2 != 0 {
				try.Errorf("no multiple of 2")
			}
			if calls%3 != 0 {
				try.Errorf("no multiple of 3")
			}
		})

		if calls != 6 {
			t.Errorf("%d calls, want 6, the first without a mismatch", calls)
		}
	})
}

// doomed is a test that is meant to fail.
type doomed struct {
	testing.TB
	message string
}

func (d *doomed) Fatalf(format string, args ...any) { d.message = fmt.Sprintf(format, args...) }

func TestEventuallyAllFailsWithTheLastMismatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		test := &doomed{TB: t}
		began := time.Now()
		calls := 0
		EventuallyAll(test, func(try *Attempt) {
			calls++
			try.Errorf("no line in call %d", calls)
			try.Errorf("no metric")
		})

		if want := fmt.Sprintf("still after 1m0s:\nno line in call %d\nno metric", calls); test.message != want {
			t.Errorf("the test fails with %q, want %q", test.message, want)
		}
		if waited := time.Since(began); waited != Patience {
			t.Errorf("it has waited %v, want %v", waited, Patience)
		}
	})
}
