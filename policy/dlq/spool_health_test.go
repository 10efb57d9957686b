//go:build unix

package dlq

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// outageRig has a policy whose topic is down. The dead letters of the offsets 0 to 2 wait in the spool.
type outageRig struct {
	*rig
	up func()

	mu      sync.Mutex
	reports []policy.DeadLetterReport
}

func newOutageRig(t *testing.T, options ...kfake.Opt) *outageRig {
	r := &outageRig{rig: newRig(t, options...)}
	r.state = filepath.Join(r.state, "state")
	r.keep(5)
	r.up = r.deny()
	r.restart()
	r.wantResults(reject(0, 2), "3 spooled")
	return r
}

func (r *outageRig) restart() {
	if r.policy != nil {
		r.check(r.policy.Close())
	}

	config, err := json.Marshal(r.config)
	r.check(err)
	p, err := New(r.t.Context(), "dlq", config, Deps{
		StateDir: r.state,
		Notify:   r.notices.add,
		DeadLettered: func(report policy.DeadLetterReport) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if report.Lost {
				r.reports = append(r.reports, report)
			}
		},
	})

	r.check(err)
	r.policy = p
	r.t.Cleanup(func() { p.Close() })
}

func (r *outageRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *outageRig) wantResults(asked policy.Range, want string, parts ...string) {
	r.t.Helper()
	v := r.decide(r.request(1, asked))
	if results(v) != want {
		r.t.Fatalf("the verdict is %q, want %q: %+v", results(v), want, v)
	}
	for _, part := range parts {
		if !strings.Contains(v.Reason, part) {
			r.t.Fatalf("the reason lacks %q: %+v", part, v)
		}
	}
}

func (r *outageRig) dir() string { return SpoolDir(r.state, "dlq") }

// removeState takes the directory away in one step. os.RemoveAll could fail, because the policy creates files again.
func (r *outageRig) removeState() {
	trash := filepath.Join(r.t.TempDir(), "trash")
	r.check(os.Rename(r.state, trash))
	r.check(os.RemoveAll(trash))
}

// replaceState puts a link to target in the place of the state directory.
func (r *outageRig) replaceState(target string) {
	// the policy can create the directory between the two steps
	testkit.Eventually(r.t, "the link is in place", func() bool {
		r.removeState()
		return os.Symlink(target, r.state) == nil
	})
}

// blockState makes the state directory a file.
func (r *outageRig) blockState() {
	file := filepath.Join(r.t.TempDir(), "file")
	r.check(os.WriteFile(file, nil, 0o600))
	r.replaceState(file)
}

func (r *outageRig) onDisk() (n int) {
	_, _ = ReadSpool(r.dir(), func(*Waiting) { n++ }) // the directory may be missing
	return n
}

func (r *outageRig) wantLost(first, last int64) {
	r.t.Helper()
	want := policy.DeadLetterReport{Group: "g1", Member: "m1", SourceTopic: "orders", DeadLetter: policy.DeadLetter{
		TopicID: r.topic, Partition: 1, First: first, Last: last, Topic: "dlq.orders", Spooled: true, Lost: true,
		Policy: "dlq"}}
	testkit.Eventually(r.t, "a report", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.reports) > 0
	})

	if !slices.Equal(r.reports, []policy.DeadLetterReport{want}) {
		r.t.Errorf("reports: got %+v, want only %+v", r.reports, want)
	}
	if n := testutil.ToFloat64(r.policy.metrics.spoolLost); n != float64(last-first+1) ||
		!r.notices.has("dead letters are lost from the spool") {
		r.t.Errorf("lost dead letters: got %v, want %d and a notice", n, last-first+1)
	}
}

// No Reject follows the removal, so only the regular check can notice it.
func TestStateRemovedWhileIdle(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t)
	r.removeState()
	testkit.Eventually(t, "the repair", func() bool { return r.notices.has("saved again: 3") })

	if n := r.onDisk(); n != 3 {
		t.Errorf("%d on disk, want the 3 that the notice names", n)
	}

	testkit.EventuallyAll(t, func(try *testkit.Attempt) { // the repair goes on after its notice
		if _, err := os.Stat(filepath.Join(r.dir(), "clusters.json")); err != nil {
			try.Errorf("want the cluster's id to be saved again: %v", err)
		}
		if !r.policy.outbox.IsUsable() {
			try.Errorf("the spool is not usable")
		}
	})

	r.restart()
	r.up()
	r.letters("dlq.orders", 3)
}

func TestStateCannotBeCreatedAgain(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t)
	r.blockState()
	r.wantResults(reject(3, 3), "1 released", "files of the spool were removed or replaced")
	if r.policy.outbox.IsUsable() {
		t.Error("the spool counts as usable, although its directory is blocked")
	}
	testkit.Eventually(t, "a notice", func() bool { return r.notices.has("may be lost if ackproxy stops") })

	r.check(os.Remove(r.state))
	testkit.Eventually(t, "the repair", func() bool {
		return r.notices.has("takes dead letters again") && r.policy.outbox.IsUsable()
	})
	testkit.Eventually(t, "the dead letter in memory is spooled", func() bool { return r.onDisk() == 4 })
	r.wantResults(reject(3, 3), "1 spooled")
	if r.onDisk() != 5 {
		t.Errorf("dead letters on disk: got %d, want 5", r.onDisk())
	}
}

func TestDeliveryFromRemovedFiles(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t)
	r.blockState()
	r.up()
	r.letters("dlq.orders", 3)
	testkit.Eventually(t, "the spool is empty", func() bool { bytes, _, _ := r.policy.Waiting(); return bytes == 0 })
	r.check(r.policy.Close())
	if len(r.reports) > 0 {
		t.Errorf("reports: got %+v, want none", r.reports)
	}
}

func TestStopWithRemovedFiles(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t)
	r.restart() // the labels now come from the files
	r.blockState()
	r.check(r.policy.Close())
	r.wantLost(0, 2)
}

func TestSegmentEmptied(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t)
	files, err := filepath.Glob(filepath.Join(r.dir(), "*", "*.spool"))
	r.check(err)
	r.check(os.Truncate(files[0], 0))
	r.wantResults(reject(3, 4), "2 spooled")
	r.wantLost(0, 2)
	r.up()
	if all := r.letters("dlq.orders", 2); string(all[0].Value) != "d" {
		t.Errorf("value of the first dead letter: got %q, want d", all[0].Value)
	}
}

// The directory is replaced by that of another ackproxy, which has left a dead letter.
func TestSpoolOfAnotherProxy(t *testing.T) {
	t.Parallel()
	leave := func(other *rig) {
		other.keep(5)
		other.start(nil)
		other.decide(other.request(1, reject(4, 4)))
		if err := other.policy.Close(); err != nil {
			other.t.Fatal(err)
		}
	}

	t.Run("same cluster", func(t *testing.T) {
		t.Parallel()
		r := newOutageRig(t)
		other := &rig{
			t:       t,
			cluster: r.cluster,
			state:   t.TempDir(),
			config:  r.config,
			kept:    records{},
			topic:   r.topic,
			limit:   r.limit,
		}

		leave(other)
		r.replaceState(other.state)
		testkit.Eventually(t, "all are on disk", func() bool { return r.onDisk() == 4 })
		r.up()
		r.letters("dlq.orders", 4)
	})

	t.Run("another cluster", func(t *testing.T) {
		t.Parallel()
		r := newOutageRig(t, kfake.ClusterID("own"))
		other := newRig(t, kfake.ClusterID("other"))
		other.down(kerr.TopicAuthorizationFailed)
		leave(other)
		r.replaceState(other.state)
		testkit.Eventually(t, "a notice", func() bool { return r.notices.has("dead letters for another cluster") })
		r.up()
		r.letters("dlq.orders", 3)

		if r.onDisk() != 1 || r.policy.outbox.IsUsable() {
			t.Errorf("got %d dead letters on disk and usable=%v, want 1 and false",
				r.onDisk(), r.policy.outbox.IsUsable())
		}
	})
}

func TestDamagedClustersFile(t *testing.T) {
	t.Parallel()
	for name, content := range map[string]string{
		"empty":  "",
		"zeroed": strings.Repeat("\x00", 90),
		"cut":    `{"version":1,"clus`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newOutageRig(t)
			r.check(r.policy.Close())
			r.check(os.WriteFile(filepath.Join(r.dir(), "clusters.json"), []byte(content), 0o600))
			r.up()
			r.restart()
			r.letters("dlq.orders", 3)
			if !r.notices.has("clusters.json is damaged") {
				t.Error("no notice says that clusters.json is damaged")
			}
		})
	}
}

func TestClustersFileRemoved(t *testing.T) {
	t.Parallel()
	r := newOutageRig(t, kfake.ClusterID("own"))
	path := filepath.Join(r.dir(), "clusters.json")
	hasID := func() bool {
		text, _ := os.ReadFile(path)
		return strings.Contains(string(text), `"own"`)
	}

	testkit.Eventually(t, "the cluster's id is saved", hasID)
	r.check(os.Remove(path))
	testkit.Eventually(t, "it is saved again", func() bool {
		return hasID() && r.notices.has("clusters.json was removed")
	})
}
