package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

func TestDecidesAsInProcess(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", &tried{Budget: 70 * time.Millisecond}))
	got, err := decide(p, "g", testkit.Patience)
	if want := release(request("g")); err != nil || !reflect.DeepEqual(got, want) || len(want.Edits) != 1 {
		t.Errorf("Decide() = %+v, %v, want %+v as in process", got, err, want)
	}
	if p.Traits() != (policy.Traits{Waits: true, Prompt: true, Budget: 70 * time.Millisecond}) || !p.Decides() ||
		!p.Observes() || p.Name() != t.Name() {
		t.Errorf("got traits %+v, decides %v, observes %v, want a budget of 70ms and both",
			p.Traits(), p.Decides(), p.Observes())
	}
}

func TestFailuresAreIndependent(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", nil))
	pid := p.session.Load().process.ID()

	var asleep sync.WaitGroup
	for range 50 {
		asleep.Go(func() {
			if _, err := decide(p, "sleep", 50*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("sleeping decision: got %v, want DeadlineExceeded", err)
			}
		})
	}

	for order, want := range map[string]string{"fail": "no mood", "panic": "at the disco", "deadline": "deadline"} {
		within := testkit.Patience
		if order == "deadline" { // only this one waits for it
			within = 200 * time.Millisecond
		}
		if _, err := decide(p, order, within); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", order, err, want)
		}
	}

	if v, err := decide(p, "g", testkit.Patience); err != nil || len(v.Edits) != 1 {
		t.Errorf("decision beside the failures: got %+v, %v, want one edit", v, err)
	}

	asleep.Wait()
	if now := p.session.Load().process.ID(); now != pid {
		t.Errorf("pid: got %s, want still %s", now, pid)
	}
}

func TestNoDeadlineIsTheBudget(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", &tried{Budget: 20 * time.Millisecond}))
	if _, err := p.Decide(context.Background(), request("sleep")); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

func TestOutcomesArriveInOrder(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", nil))
	const n = 3000
	for i := range n {
		o := policy.NewOutcome(policy.Acknowledgement, []byte("frame"))
		o.Request.CorrelationID = int32(i + 1)
		p.Observe(o)
		o.Release()
	}

	testkit.Eventually(t, "all observed", func() bool { return p.Stats().Observed == n })
	if v, err := decide(p, "seen", testkit.Patience); err != nil ||
		v.Reason != fmt.Sprintf("seen=%d dropped=0 disorder=0", n) {
		t.Errorf("got %q, %v, want all outcomes seen in order", v.Reason, err)
	}
	if s := p.Stats(); s.Dropped != 0 || s.Queued != 0 || p.outcomes.bytes.Load() != 0 {
		t.Errorf("got stats %+v and %d queued bytes, want nothing dropped or queued", s, p.outcomes.bytes.Load())
	}
}

func TestObserverThatHangs(t *testing.T) {
	t.Parallel()
	p, err := Start(context.Background(), spec(t, "sdk", nil), logTo(t))
	if err != nil {
		t.Fatal(err)
	}

	o := policy.NewOutcome(policy.Acknowledgement, make([]byte, 32<<10))
	o.Note = "block"
	const n = 4 * maxOutcomeBytes / (32 << 10)
	for range n {
		p.Observe(o) // must not block
	}

	o.Release()
	if _, err := decide(p, "g", testkit.Patience); err != nil {
		t.Errorf("a decision meanwhile: %v", err)
	}
	if s := p.Stats(); s.Dropped < n/2 || p.outcomes.bytes.Load() > maxOutcomeBytes {
		t.Errorf("got stats %+v and %d queued bytes, want at least half dropped and the limit kept",
			s, p.outcomes.bytes.Load())
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	if s := p.Stats(); s.Dropped+s.Observed != n || p.outcomes.bytes.Load() != 0 {
		t.Errorf("want all %d outcomes dropped or observed, got %+v and %d queued bytes", n, s, p.outcomes.bytes.Load())
	}
}

func TestObserverThatHangsShowsInStats(t *testing.T) {
	t.Parallel()
	s := spec(t, "sdk", nil)
	s.healthInterval = time.Second

	p, err := Start(t.Context(), s, logTo(t))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()

	if p.Stats().HandlesNoOutcomes {
		t.Error("a plugin that has got no outcome yet counts as failing, want it to count as healthy")
	}

	o := policy.NewOutcome(policy.Acknowledgement, nil)
	defer o.Release()

	o.Note = "block"
	testkit.Eventually(t, "the stats to say that it handles no outcomes", func() bool {
		p.Observe(o)
		return p.Stats().HandlesNoOutcomes
	})
}

func TestDroppedOutcomesAreReported(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", nil))
	p.outcomes.dropped.Add(2)
	o := policy.NewOutcome(policy.Acknowledgement, nil)
	o.Request.CorrelationID = 3
	p.Observe(o)
	o.Release()
	testkit.Eventually(t, "observed", func() bool { return p.Stats().Observed == 1 })
	if v, err := decide(p, "seen", testkit.Patience); err != nil || v.Reason != "seen=1 dropped=2 disorder=0" {
		t.Errorf("got %q, %v, want seen=1 dropped=2 disorder=0", v.Reason, err)
	}
}

func TestCloseLetsThePluginFinish(t *testing.T) {
	t.Parallel()
	mark := filepath.Join(t.TempDir(), "closed")
	p, err := Start(context.Background(), spec(t, "sdk", &tried{Closed: mark}), logTo(t))
	if err != nil {
		t.Fatal(err)
	}

	for i := range 100 {
		o := policy.NewOutcome(policy.Acknowledgement, nil)
		o.Request.CorrelationID = int32(i + 1)
		p.Observe(o)
		o.Release()
	}

	if err := p.Close(); err != nil {
		t.Error(err)
	}
	if s := p.Stats(); s.Observed != 100 {
		t.Errorf("stats: got %+v, want 100 observed", s)
	}
	if _, err := os.Stat(mark); err != nil {
		t.Error("the policy was not closed: ", err)
	}
	if _, err := decide(p, "g", time.Second); !errors.Is(err, ErrDown) || p.Ready() == nil {
		t.Errorf("after Close: got error %v and Ready() = %v, want ErrDown and an error", err, p.Ready())
	}

	p.Observe(&policy.Outcome{})
	if err := p.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

func TestEnvironmentIsAllowed(t *testing.T) {
	t.Setenv("ACKPROXY_TEST_SECRET", "hush")
	t.Setenv("ACKPROXY_TEST_NAMED", "told")
	t.Setenv("LANG", "C")
	s := spec(t, "sdk", nil)
	s.Env = []string{"ACKPROXY_TEST_NAMED"}

	process := newProcess(&s, buildPluginEnv(s.Env), nil)
	for _, v := range process.cmd.Env {
		switch name, _, _ := strings.Cut(v, "="); name {
		case "PATH", "LANG", "LC_ALL", "TZ", "TMPDIR", "ACKPROXY_TEST_NAMED":
		default:
			t.Errorf("the plugin gets %s, want only allowed variables", v)
		}
	}

	v, err := decide(start(t, s), "environment", testkit.Patience)
	if err != nil || strings.Contains(v.Reason, "hush") || !strings.Contains(v.Reason, "LANG=C") {
		t.Errorf("environment: got %q, %v, want LANG=C and no secret", v.Reason, err)
	}
}

func TestTooLarge(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "sdk", nil))
	r := request("g")
	r.Partitions[0].Ranges = make([]policy.Range, 1<<18)
	if _, err := p.Decide(t.Context(), r); !errors.Is(err, ErrTooLarge) || !errors.Is(err, policy.ErrTooMuch) {
		t.Error(err)
	}
	if _, err := decide(p, "g", testkit.Patience); err != nil {
		t.Errorf("decision after the oversized request: %v", err)
	}
}

func init() { plugins["observer"] = func() { sdk.ServeObserver("watcher", openWatcher) } }

type watcher struct{}

func (watcher) Observe(*policy.Outcome) {}

func openWatcher([]byte) (policy.Observer, error) { return watcher{}, nil }

func TestObserverOnly(t *testing.T) {
	t.Parallel()
	p := start(t, spec(t, "observer", nil))
	if p.Decides() || !p.Observes() {
		t.Errorf("got decides %v, observes %v, want false, true", p.Decides(), p.Observes())
	}
	if v, err := decide(p, "g", testkit.Patience); err != nil || !reflect.DeepEqual(v, policy.Verdict{}) {
		t.Errorf("Decide() = %+v, %v, want an empty verdict", v, err)
	}
	p.Observe(&policy.Outcome{})
	testkit.Eventually(t, "observed", func() bool { return p.Stats().Observed == 1 })
}

// The queue counts the memory of decisions, because each byte of a request can become a piece.
func TestDecisionsCountInTheQueue(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	q := newOutcomeQueue()
	for range 1 << 10 {
		o := &policy.Outcome{
			Decision: &policy.Decision{Partitions: []policy.Decided{{Pieces: make([]policy.Piece, 60_000)}}},
		}
		q.enqueueOrDrop(o)
	}

	if n := len(q.queue); n == 0 || n > 64 || q.dropped.Load() == 0 {
		t.Errorf("queued outcomes of 3 MiB: got %d, want 1 to 64 and the rest dropped", n)
	}
}
