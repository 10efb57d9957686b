package dlq

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// A limit on the size of files makes the kernel refuse writes as on a full disk, and needs no privileges. It applies to
// a whole process, so the test runs in its own.
func TestFullDisk(t *testing.T) {
	if os.Getenv("TEST_FULL_DISK") == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFullDisk$")
		cmd.Env = append(os.Environ(), "TEST_FULL_DISK=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("the test's child process failed: %v\n%s", err, out)
		}
		return
	}

	limit := func(bytes uint64) {
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: bytes, Max: 1 << 30}); err != nil {
			t.Fatal(err)
		}
	}

	r := newRig(t)
	usable := func() bool {
		text, _ := testutil.CollectAndFormat(r.policy.metrics.registry, expfmt.TypeTextPlain,
			"ackproxy_dlq_spool_usable")
		return strings.HasSuffix(string(text), "} 1\n")
	}

	r.down(kerr.TopicAuthorizationFailed)
	r.start(nil)
	r.kept[0] = policy.Record{Value: incompressible(10_000)}
	limit(4096)

	const disk = "the disk of the spool cannot be written"
	if v := r.decide(r.request(1, reject(0, 0))); results(v) != "1 released" ||
		!strings.Contains(v.Reason, "TOPIC_AUTHORIZATION_FAILED; "+disk) || !r.notices.has(disk) || usable() {
		t.Errorf("full disk: got verdict %+v, usable %v; want 1 released with both causes, a notice, and an unusable spool",
			v, usable())
	}

	limit(1 << 30)
	testkit.Eventually(t, "the spool is usable", usable)
	if v := r.decide(r.request(2, reject(0, 0))); !hasSpooled(v, 1) {
		t.Errorf("verdict with free space: got %+v, want 1 spooled dead letter", v)
	}

	// Somebody removes the spool, and there is no room to save it again.
	limit(4096)
	if err := os.Rename(SpoolDir(r.state, "dlq"), filepath.Join(t.TempDir(), "removed")); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a notice", func() bool { return r.notices.has("cannot be written again") && !usable() })
	limit(1 << 30)
	testkit.Eventually(t, "the spool is usable", usable)

	if waiting := Spools(r.state); len(waiting) != 1 {
		t.Errorf("spools with dead letters: got %v, want one", waiting)
	}
}
