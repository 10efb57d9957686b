//go:build unix

package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

func (p *Plugin) pid(t testing.TB) int {
	t.Helper()
	s := p.session.Load()
	if s == nil {
		t.Fatalf("the plugin has no session: %v", p.Ready())
		return 0 // staticcheck does not know that Fatal of an interface ends the test
	}
	pid, err := strconv.Atoi(s.process.ID())
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func descriptors(t testing.TB) int {
	entries, err := os.ReadDir("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

// kills kills the process n times while several connections use it, and returns the number of failed calls.
func kills(t *testing.T, p *Plugin, n int) (failed int64) {
	var failures, calls atomic.Int64
	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	for range 4 {
		load.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				if _, err := decide(p, "g", time.Second); err != nil {
					failures.Add(1)
					if !errors.Is(err, ErrDown) && !errors.Is(err, context.DeadlineExceeded) {
						t.Error(err)
					}
				}
				if took := time.Since(began); took > 20*time.Second {
					t.Errorf("a call took %v, its deadline was 1 s", took)
				}

				calls.Add(1)
				time.Sleep(500 * time.Microsecond)
			}
		})
	}

	for i := range n {
		testkit.Eventually(t, "healthy", func() bool { return p.session.Load() != nil })
		seen := calls.Load()
		testkit.Eventually(t, "calls", func() bool { return calls.Load() > seen+8 })
		starts := p.Stats().Starts
		syscall.Kill(p.pid(t), syscall.SIGKILL)
		testkit.Eventually(t, fmt.Sprintf("start after kill %d", i+1), func() bool { return p.Stats().Starts > starts })
	}

	cancel()
	load.Wait()
	testkit.Eventually(t, "healthy at last", func() bool { return p.session.Load() != nil })
	return failures.Load()
}

func TestHundredKills(t *testing.T) {
	p := start(t, spec(t, "sdk", nil))
	kills(t, p, 3)
	goroutines, fds := runtime.NumGoroutine(), descriptors(t)
	more := testenv.Rounds(97, 12)

	failed := kills(t, p, more)
	if failed == 0 {
		t.Error("no call failed, want the kills to hit some")
	}

	testkit.Eventually(t, "goroutines as before", func() bool { return runtime.NumGoroutine() <= goroutines })
	testkit.Eventually(t, "descriptors as before", func() bool { return descriptors(t) <= fds })
	if s := p.Stats(); s.FailedStarts != 0 || int(s.Starts) != 4+more {
		t.Errorf("%+v, want %d starts, and none that failed", s, 4+more)
	}
	if v, err := decide(p, "g", testkit.Patience); err != nil || len(v.Edits) != 1 {
		t.Errorf("Decide() = %+v, %v, want one edit", v, err)
	}
	if left, err := os.ReadDir(p.socketDir.dir); err != nil || len(left) != 1 {
		t.Errorf("socket directory: got %v, %v, want one entry", left, err)
	}
}

func TestBreaker(t *testing.T) {
	t.Parallel()
	exists := filepath.Join(t.TempDir(), "go")
	s := spec(t, "sdk", &tried{Exists: exists})
	p := start(t, s)

	if err := os.WriteFile(exists, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	syscall.Kill(p.pid(t), syscall.SIGKILL)
	for n := range breakerThreshold { // each start takes its time
		testkit.Eventually(t, "another failed start", func() bool { return int(p.Stats().FailedStarts) > n })
	}

	testkit.Eventually(t, "the breaker opens", func() bool {
		err := p.Ready()
		return err != nil && strings.Contains(err.Error(), "failed to start 5 times")
	})

	_, err := decide(p, "g", time.Second)
	if !errors.Is(err, ErrDown) || !strings.Contains(err.Error(), `told to go`) {
		t.Error(err)
	}
	if s := p.Stats(); s.Starts != 6 || s.FailedStarts != 5 {
		t.Errorf("stats: got %+v, want 6 starts, 5 of them failed", s)
	}
}

func TestOutcomesThatAPluginMissesAreCounted(t *testing.T) {
	t.Parallel()
	exists := filepath.Join(t.TempDir(), "go")
	s := spec(t, "sdk", &tried{Exists: exists})
	s.Backoff.Break = time.Millisecond
	p := start(t, s)
	observe := func(n int) {
		for range n {
			o := policy.NewOutcome(policy.Acknowledgement, nil)
			p.Observe(o)
			o.Release()
		}
	}

	if err := os.WriteFile(exists, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	syscall.Kill(p.pid(t), syscall.SIGKILL)
	for n := range uint64(breakerThreshold + 1) { // each start takes its time
		testkit.Eventually(t, "another failed start", func() bool { return p.Stats().FailedStarts > n })
		observe(5)
	}

	testkit.EventuallyAll(t, func(try *testkit.Attempt) { // a failed start is counted before the queue is emptied
		if got, want := p.Stats(), uint64(5*(breakerThreshold+1)); got.Dropped != want || got.Queued != 0 {
			try.Errorf("%+v, want %d dropped outcomes, and none that wait", got, want)
		}
	})

	if err := os.Remove(exists); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "healthy again", func() bool { return p.Ready() == nil })
	observe(1)
	testkit.Eventually(t, "it observes again", func() bool { return p.Stats().Observed == 1 })
}

func TestRecoveryAfterFailedStarts(t *testing.T) {
	t.Parallel()
	exists := filepath.Join(t.TempDir(), "go")
	s := spec(t, "sdk", &tried{Exists: exists})
	s.Backoff.Break = time.Millisecond
	p := start(t, s)

	if err := os.WriteFile(exists, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	syscall.Kill(p.pid(t), syscall.SIGKILL)
	for n := range uint64(testenv.Rounds(20, 2*breakerThreshold)) { // each start takes its time
		testkit.Eventually(t, "another failed start", func() bool { return uint64(p.Stats().FailedStarts) > n })
	}

	if err := os.Remove(exists); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "healthy again", func() bool { return p.Ready() == nil })
}

func TestRhythm(t *testing.T) {
	t.Parallel()
	r := restartSchedule{Backoff: Backoff{Min: 1, Max: 6, Break: 100}}
	var got []time.Duration
	for _, c := range []struct {
		healthy bool
		lived   time.Duration
	}{
		{true, 0}, {true, 0}, {true, 0}, {true, 0}, {true, time.Hour}, {false, 0}, {false, 0}, {false, 0}, {false, 0},
		{false, 0}, {false, 0}, {true, 0},
	} {
		got = append(got, r.nextDelay(c.healthy, c.lived))
	}

	if want := "[1ns 2ns 4ns 6ns 1ns 2ns 4ns 6ns 6ns 100ns 100ns 6ns]"; fmt.Sprint(got) != want {
		t.Errorf("restart delays: got %v, want %v", got, want)
	}
}

func TestStoppedProcessIsReplaced(t *testing.T) {
	t.Parallel()
	s := spec(t, "sdk", nil)
	s.healthInterval = 100 * time.Millisecond
	p := start(t, s)
	stopped := p.pid(t)
	syscall.Kill(stopped, syscall.SIGSTOP)
	testkit.Eventually(t, "no answer", func() bool { // the signal takes a moment
		_, err := decide(p, "g", 50*time.Millisecond)
		return err != nil
	})

	testkit.Eventually(t, "another process", func() bool {
		_, err := decide(p, "g", time.Second)
		return err == nil && testkit.HasExited(stopped)
	})
}

func TestChangedFileIsNotStarted(t *testing.T) {
	t.Parallel()
	own, err := copySelf(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	os.Chmod(filepath.Dir(own.Path), 0o700)
	s := spec(t, "sdk", nil)
	s.Path = own.Path
	p := start(t, s)

	if err := errors.Join(os.Remove(own.Path), os.WriteFile(own.Path, []byte("#!/bin/sh\n"), 0o700)); err != nil {
		t.Fatal(err)
	}

	syscall.Kill(p.pid(t), syscall.SIGKILL)
	testkit.Eventually(t, "the checksum stops it", func() bool {
		err := p.Ready()
		return err != nil && strings.Contains(err.Error(), "sha256: "+own.Path+" has ")
	})
}

// lines collects log lines.
type lines struct {
	mu   sync.Mutex
	text []string
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, string(b))
	return len(b), nil
}

func (l *lines) has(s string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(strings.Join(l.text, ""), s)
}

func TestFlood(t *testing.T) {
	t.Parallel()
	var log lines
	p, err := Start(t.Context(), spec(t, "sdk", &tried{Floods: true}), zerolog.New(&log))
	if err != nil {
		t.Fatal(err)
	}

	for range 20 {
		if _, err := decide(p, "g", testkit.Patience); err != nil {
			t.Error(err)
		}
	}

	testkit.Eventually(t, "it is said", func() bool { return log.has("some output of the plugin was not logged") })
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func TestUnusualOutput(t *testing.T) {
	t.Parallel()
	for _, line := range []string{`{"@message":1}`, `{"@message":"m","@level":{}}`, `{"@timestamp":7}`, "\x1b[2J",
		strings.Repeat("x", 1<<17)} {
		var log lines
		p, err := Start(t.Context(), spec(t, "sdk", &tried{Says: line}), zerolog.New(&log))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decide(p, "g", testkit.Patience); err != nil {
			t.Error(err)
		}

		testkit.Eventually(t, "logged", func() bool { log.mu.Lock(); defer log.mu.Unlock(); return len(log.text) >= 2 })
		if err := p.Close(); err != nil || log.has("\x1b") {
			t.Errorf("got error %v and log %q, want nil and no escape character", err, log.text)
		}
	}
}

func init() { plugins["host"] = serveAsHost }

// serveAsHost runs a plugin until it is killed.
func serveAsHost() {
	s := Spec{
		Name:         "child",
		Path:         os.Args[2],
		SHA256:       os.Args[3],
		Args:         []string{"plugin=sdk"},
		SocketDir:    os.Args[4],
		StartTimeout: testkit.Patience,
	}

	p, err := Start(context.Background(), s, zerolog.Nop())
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}

	fmt.Println(p.session.Load().process.ID())
	time.Sleep(time.Minute)
}

func TestPluginDiesWithTheHost(t *testing.T) {
	t.Parallel()
	cmd := exec.Command(self.Path, "plugin=host", self.Path, self.SHA256, testkit.ShortTempDir(t))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	line, _ := bufio.NewReader(out).ReadString('\n')
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil || testkit.HasExited(pid) {
		t.Fatalf("got line %q and error %v, want the pid of a running plugin", line, err)
	}

	cmd.Process.Kill()
	cmd.Wait()
	testkit.Eventually(t, "the plugin is gone", func() bool { return testkit.HasExited(pid) })
}

// A cleanup of /tmp removes the directory of the sockets. The plugin can still be started again.
func TestRestartWithoutSocketDirectory(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", nil))
	if err := os.RemoveAll(p.socketDir.dir); err != nil {
		t.Fatal(err)
	}
	kills(t, p, 1)
	if v, err := decide(p, "g", testkit.Patience); err != nil || len(v.Edits) != 1 {
		t.Errorf("Decide() = %+v, %v, want one edit", v, err)
	}
}
