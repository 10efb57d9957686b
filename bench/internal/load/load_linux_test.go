package load

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/standin"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Roles of child processes, as in the benchmark. They need their own processes, because raw system calls block
// everything else in a process.
const (
	standinRole = "BENCH_TEST_STANDIN" // value: the port
	tlsRole     = "BENCH_TEST_TLS"     // value: the address behind it
)

// TestMain runs a child process, if a role is set. The child prints its address, and ends when its standard input is
// closed.
func TestMain(m *testing.M) {
	port, upstream := os.Getenv(standinRole), os.Getenv(tlsRole)
	if port == "" && upstream == "" {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	var err error
	if upstream != "" {
		err = terminate(upstream)
	} else {
		var n uint16
		fmt.Sscan(port, &n)
		err = standin.Run([]uint16{n}, func() { fmt.Printf("127.0.0.1:%d\n", n) }, func(err error) { fmt.Fprintln(os.Stderr, err) })
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// terminate accepts TLS connections from clients, and forwards them without TLS.
func terminate(upstream string) error {
	pair := certgen.NewCA("bench").Server([]string{"127.0.0.1"})
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return err
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	for {
		client, err := l.Accept()
		if err != nil {
			return err
		}
		broker, err := net.Dial("tcp", upstream)
		if err != nil {
			return err
		}
		go func() { _, _ = io.Copy(broker, client); broker.Close() }()
		go func() { _, _ = io.Copy(client, broker); client.Close() }()
	}
}

// startBroker starts a broker stand-in. It returns the address, and a function that returns its errors after it has
// ended.
func startBroker(t *testing.T) (addr string, complaints func() string) {
	t.Helper()
	return start(t, fmt.Sprint(standinRole, "=", testkit.Ports(t, 1)))
}

func start(t *testing.T, role string) (addr string, complaints func() string) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), role)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, _ := cmd.StdinPipe()
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("%v: %s", err, stderr.String())
	}
	ended := false
	end := func() string {
		if !ended {
			stdin.Close()
			_ = cmd.Wait()
		}
		ended = true
		return stderr.String()
	}
	t.Cleanup(func() { end() })
	return strings.TrimSpace(addr), end
}

func noGate(string) error { return nil }

func TestEveryKind(t *testing.T) {
	if err := epoll.RaiseDescriptorLimit(); err != nil {
		t.Fatal(err)
	}
	addr, complaints := startBroker(t)
	everyKind(t, Spec{Addr: addr}, [2]int{1, 1}, [2]int{5, 3}, [2]int{20, 32})
	secured, _ := start(t, tlsRole+"="+addr)
	everyKind(t, Spec{Addr: secured, TLS: true}, [2]int{5, 3})
	if c := complaints(); c != "" {
		t.Error(c)
	}
}

// everyKind tests each kind with different numbers of connections and outstanding requests.
func everyKind(t *testing.T, spec Spec, shapes ...[2]int) {
	t.Helper()
	spec.Warm, spec.Run, spec.AtLeast, spec.Watch = time.Millisecond, time.Millisecond, 40, map[string]int{"me": os.Getpid()}
	for _, kind := range frames.Kinds {
		for _, version := range []int16{frames.ShareOldest, frames.ShareVersion} {
			for _, shape := range shapes {
				spec.Kind, spec.ShareVersion, spec.Conns, spec.Depth = kind, version, shape[0], shape[1]
				r, err := Run(spec, noGate)
				if err != nil || r.Requests < 40 || r.Answered < r.Requests || r.P50 <= 0 || r.P50 > r.P99 || r.P99 > r.Max || r.CPU["me"] <= 0 {
					t.Errorf("%s v%d, %v, TLS %v: %+v, %v", kind, version, shape, spec.TLS, r, err)
				}
			}
		}
	}
}

// TestRate: the rate is an upper limit.
func TestRate(t *testing.T) {
	addr, _ := startBroker(t)
	r, err := Run(Spec{Addr: addr, Kind: frames.Ack, Conns: 4, Depth: 8, Rate: 1000, AtLeast: 100}, noGate)
	if err != nil || r.Requests < 100 || float64(r.Requests) > 1000*r.Seconds+32 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestHold(t *testing.T) {
	addr, _ := startBroker(t)
	var words []string
	gate := func(w string) error { words = append(words, w); return nil }
	if _, err := Run(Spec{Addr: addr, Kind: frames.Ack, Hold: []int{3, 150}}, gate); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(words, ", "); got != "held 3, held 150" {
		t.Error(got)
	}
}

// TestBrokerGone: a broker that ends, and a port without a listener, cause errors.
func TestBrokerGone(t *testing.T) {
	addr, end := startBroker(t)
	gate := func(string) error { end(); return nil }
	if r, err := Run(Spec{Addr: addr, Kind: frames.Ack, Hold: []int{2, 4}}, gate); err == nil {
		t.Errorf("%+v", r)
	}
	if r, err := Run(Spec{Addr: addr, Kind: frames.Ack, Conns: 1, Depth: 1}, noGate); err == nil {
		t.Errorf("%+v", r)
	}
}
