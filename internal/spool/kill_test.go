package spool

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

const childDir = "ACKPROXY_SPOOL_TEST_DIR" // set in the process that will be killed

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		child(dir)
	}
	os.Exit(m.Run())
}

// child appends numbers, prints which ones are stored, and delivers some, until it is killed.
func child(dir string) {
	s, err := Open(dir, Options{MaxBytes: 1 << 30, SegmentBytes: 2000})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}

	q, err := s.Queue("q")
	if err != nil {
		os.Exit(1)
	}

	start, _ := strconv.Atoi(os.Args[len(os.Args)-1])
	for i := start; ; i++ {
		if q.Append(context.Background(), fmt.Appendf(nil, "%d %s", i, strings.Repeat("x", i%500))) != nil {
			os.Exit(1)
		}

		fmt.Println("kept", i)
		if entries, err := q.Next(300); err == nil && i%3 == 0 {
			for _, e := range entries {
				fmt.Println("delivered", number(e))
			}
			if q.Done(entries) != nil {
				os.Exit(1)
			}
		}
	}
}

func number(e Entry) (n int) {
	fmt.Sscan(string(e.Data), &n)
	return n
}

// last returns the last stored number. The process may have been killed before it could print it.
func last(t *testing.T, dir string, said int) int {
	t.Helper()
	err := Read(dir, func(_ string, e Entry) error { said = max(said, number(e)); return nil })
	// it may have been killed before it created the spool
	if err != nil && (said > 0 || !errors.Is(err, fs.ErrNotExist)) {
		t.Fatal(err)
	}
	return said
}

// TestKill repeatedly kills a process that appends and delivers. Every entry that it reported as stored is delivered,
// in order, and some of them twice.
func TestKill(t *testing.T) {
	t.Parallel()
	dir, next := t.TempDir(), 1
	delivered := 0
	longestLife := 40 * time.Millisecond
	for round := 0; round < 15 || delivered == 0; round++ {
		if round > 0 && delivered == 0 { // on a busy machine, a process needs longer to deliver anything
			longestLife = min(longestLife*3/2, 10*time.Second)
		}

		cmd := exec.Command(os.Args[0], strconv.Itoa(next))
		cmd.Env = append(os.Environ(), childDir+"="+dir)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}

		kill := time.AfterFunc(5*time.Millisecond+rand.N(longestLife), func() { cmd.Process.Kill() })
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var n int
			if _, err := fmt.Sscanf(lines.Text(), "kept %d", &n); err == nil {
				next = n + 1
			} else if _, err := fmt.Sscanf(lines.Text(), "delivered %d", &n); err == nil {
				if n > delivered+1 {
					t.Fatalf("entry %d follows entry %d, want no gap", n, delivered)
				}
				delivered = max(delivered, n)
			} else {
				t.Fatalf("unexpected output of the child process: %s", lines.Text())
			}
		}

		kill.Stop()
		cmd.Wait() // returns an error, because the process was killed
		next = last(t, dir, next-1) + 1
	}

	s := open(t, dir, Options{})
	entries, err := queue(t, s, "q").Next(1 << 30)
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range entries {
		if n := number(e); n > delivered+1 {
			t.Fatalf("entry %d follows entry %d, want no gap", n, delivered)
		} else {
			delivered = max(delivered, n)
		}
	}

	if delivered != next-1 {
		t.Errorf("last delivered entry: got %d, want %d", delivered, next-1)
	}
}
