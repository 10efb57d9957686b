//go:build linux

package auditfaults

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/inspect/verify"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit"
)

const (
	topic           = "audit"
	topicPartitions = 3
	// patience only has to catch what hangs.
	patience = 90 * time.Second
)

var (
	seeds   = flag.Int("seeds", 8, "how many seeds to run")
	skipped = flag.Uint64("skip", 0, "how many seeds to leave out at the start")
	oneSeed = flag.Uint64("seed", 0, "run only this seed, as often as -seeds says")
	workers = flag.Int("workers", 8, "how many seeds run at a time; they mostly wait")
)

func TestMain(m *testing.M) {
	if text := os.Getenv(settingsVariable); text != "" {
		if err := runProxy(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestFaults(t *testing.T) {
	var next atomic.Uint64
	var running sync.WaitGroup
	seen := &tally{counts: map[string]int{}}
	for range *workers {
		running.Go(func() {
			for n := next.Add(1); n <= uint64(*seeds); n = next.Add(1) {
				seed := *skipped + n
				if *oneSeed != 0 {
					seed = *oneSeed
				}
				t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) { simulate(t, seed, seen) })
			}
		})
	}
	running.Wait()
	t.Log(seen)
}

// tally counts what the seeds have covered.
type tally struct {
	sync.Mutex
	counts map[string]int
}

func (t *tally) add(what string, n int) {
	t.Lock()
	defer t.Unlock()
	t.counts[what] += n
}

func (t *tally) String() string {
	var all []string
	for what, n := range t.counts {
		all = append(all, fmt.Sprint(what, "=", n))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// world is one simulation.
type world struct {
	t     *testing.T
	seed  uint64
	seen  *tally
	dir   string
	story bytes.Buffer
	// steps chooses what happens. picks is for choices that depend on what the processes have done, so that steps does not.
	steps, picks *rand.Rand

	keys       []ed25519.PublicKey
	pods       []*pod
	broker     *kfake.Cluster // nil if no pod has a Kafka sink
	brokerDown atomic.Bool

	ledger   []*ack
	nextID   int64
	calm     bool // nothing has happened that could leave a doubt
	vanished bool // a journal has gone

	missedEarlier map[string][]verify.Problem // by log: what was missing while the proxies ran
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.fatalf("%v", err)
	}
}

func (w *world) fatalf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d: %s", w.seed, fmt.Sprintf(format, args...))
}

func (w *world) tellStory(format string, args ...any) {
	fmt.Fprintf(&w.story, "%s %s\n", time.Now().Format("05.000000"), fmt.Sprintf(format, args...))
}

func (w *world) chance(percent int) bool { return w.steps.IntN(100) < percent }

func choose[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func simulate(t *testing.T, seed uint64, seen *tally) {
	w := &world{t: t, seed: seed, seen: seen, steps: rand.New(rand.NewPCG(seed, 1)), picks: rand.New(rand.NewPCG(seed, 2)), nextID: 1, calm: true}
	w.missedEarlier = map[string][]verify.Problem{}
	var err error
	w.dir, err = os.MkdirTemp("", fmt.Sprint("ackproxy-faults-", seed, "-"))
	w.must(err)
	defer w.cleanUp()
	w.build()
	for _, p := range w.pods {
		w.start(p)
	}
	faults := choose(w.steps, 0, 30, 50, 50, 70)
	for range 4 + w.steps.IntN(16) {
		p := choose(w.steps, w.pods...)
		if w.chance(faults) {
			w.fault(p)
		} else {
			w.ordinaryStep(p)
		}
		time.Sleep(choose(w.steps, 0, 0, time.Millisecond, 6*time.Millisecond, 25*time.Millisecond))
	}
	w.finish()
	for _, l := range w.logs() {
		w.judge(l)
	}
}

func (w *world) cleanUp() {
	for _, p := range w.pods {
		if p.process != nil {
			w.kill(p)
		}
	}
	if w.broker != nil {
		w.broker.Close()
	}
	if !w.t.Failed() {
		os.RemoveAll(w.dir)
		return
	}
	for _, p := range w.pods {
		fmt.Fprintf(&w.story, "%s has said:\n%s", p.name, &p.errors)
	}
	os.WriteFile(filepath.Join(w.dir, "story.txt"), w.story.Bytes(), 0o600)
	w.t.Logf("the files are kept in %s, with story.txt; repeat it: make audit-faults SEED=%d RUNS=20", w.dir, w.seed)
}

// build chooses the pods.
func (w *world) build() {
	public, private, err := ed25519.GenerateKey(nil)
	w.must(err)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	w.must(err)
	keyFile := filepath.Join(w.dir, "audit.key")
	w.must(os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	w.keys = []ed25519.PublicKey{public}
	w.must(os.Mkdir(filepath.Join(w.dir, "expired"), 0o700))

	oneHost := w.chance(50)
	for i := range choose(w.steps, 1, 1, 2, 3) {
		name := fmt.Sprint("pod-", i)
		p := &pod{name: name, output: filepath.Join(w.dir, name+".stdout"), settings: settings{
			Instance: name, StateDir: filepath.Join(w.dir, name+".state"),
			QueueBytes:  choose[int64](w.steps, 0, 0, 64<<10),
			RecentBytes: choose(w.steps, 0, 64<<10),
			Journal:     audit.Journal{MaxBytes: choose[int64](w.steps, 1<<20, 1<<20, 0), Intents: choose(w.steps, "required", "required", "best_effort")},
			Digest:      audit.Digest{Every: choose(w.steps, 5*time.Millisecond, 30*time.Millisecond, time.Minute), KeyFile: keyFile},
		}}
		if oneHost {
			p.Instance = "host"
		}
		for range choose(w.steps, 1, 1, 2, 3) {
			w.addSink(p)
		}
		w.pods = append(w.pods, p)
		w.tellStory("%s: %+v, rotate %+v", name, p.settings, p.Rotate)
	}
}

func (w *world) addSink(p *pod) {
	switch w.steps.IntN(8) {
	case 0, 1:
		p.File = filepath.Join(w.dir, p.name+".jsonl")
	case 2, 3:
		p.File = filepath.Join(w.dir, p.name+".jsonl")
		p.Rotate = &audit.Rotate{MaxBytes: choose[int64](w.steps, 8<<10, 200<<10), Compress: choose(w.steps, "zstd", "gzip", "none")}
	case 4:
		p.Stdout = p.Writer == "" // nobody could tell the two logs apart, and no configuration has a writer
	case 5:
		if !p.Stdout {
			p.Writer = filepath.Join(w.dir, p.name+".writer")
		}
	default:
		p.Broker = w.startBroker()
	}
}

func (w *world) startBroker() string {
	if w.broker == nil {
		var err error
		w.broker, err = testkit.NewBroker()
		w.must(err)
		w.broker.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			w.broker.KeepControl()
			if w.brokerDown.Load() {
				return nil, errors.New("the broker is down"), true
			}
			return nil, nil, false
		})
	}
	return w.broker.ListenAddrs()[0]
}

func (w *world) traffic(n int) order {
	o := order{Do: "acknowledge", First: w.nextID, N: int64(n), Connection: w.steps.IntN(3), Claimed: w.chance(20)}
	o.Wait = n < 100 && w.chance(30)
	w.nextID += o.N
	return o
}

func (w *world) did(p *pod, what string) {
	w.tellStory("%s: %s", p.name, what)
	w.seen.add(strings.Fields(what)[0], 1)
}

func (w *world) ordinaryStep(p *pod) {
	switch n := w.steps.IntN(20); {
	case n < 11:
		o := w.traffic(1 + w.steps.IntN(30))
		if p.troubled && w.chance(30) || w.brokerDown.Load() && w.chance(30) || w.chance(3) {
			o = w.traffic(1000 + w.steps.IntN(1500))
			w.calm = false
		}
		w.did(p, fmt.Sprintf("traffic %+v", o))
		w.tell(p, o)
	case n < 13:
		w.did(p, "answers")
		w.tell(p, order{Do: "answer"})
	case n < 15:
		w.did(p, "restart")
		w.stop(p)
		w.start(p)
	case n < 17 && p.File != "" && p.Rotate == nil:
		w.logrotate(p)
	case n < 18:
		w.did(p, "heal")
		w.heal(p)
	default:
		w.did(p, "verify while the proxies run")
		for _, l := range w.logs() {
			w.judgeRunning(l)
		}
	}
}

func (w *world) fault(p *pod) {
	w.calm = false
	switch n := w.steps.IntN(20); {
	case n < 6:
		o := w.traffic(choose(w.steps, 1, 10, 30, 200))
		after := w.steps.Int64N(o.N + 1)
		w.did(p, fmt.Sprintf("kill after %d of %+v", after, o))
		w.must(p.orders.Encode(o))
		w.await(p, after)
		time.Sleep(time.Duration(w.steps.IntN(2) * w.steps.IntN(8e6)))
		w.kill(p)
		w.start(p)
	case n < 8:
		w.did(p, "kill, and kill again while the next run recovers")
		w.kill(p)
		w.start(p)
		time.Sleep(time.Duration(w.steps.IntN(3e6)))
		w.kill(p)
		w.start(p)
	case n < 9 && w.chance(40):
		w.did(p, "vanish with the disk")
		w.kill(p)
		w.must(os.RemoveAll(p.StateDir))
		w.excuseAll(p, "the pod has vanished with its disk")
		w.start(p)
	case n < 11 && p.Rotate != nil:
		w.did(p, "expire the oldest file")
		w.expireFile(p)
	default:
		w.troubleSink(p)
	}
}

func (w *world) troubleSink(p *pod) {
	var troubles []func()
	room := w.steps.Int64N(3000)
	if p.File != "" {
		troubles = append(troubles, func() {
			w.did(p, "full disk")
			if info, err := os.Stat(p.File); err == nil {
				room += info.Size()
			}
			w.tell(p, order{Do: "fill", N: room})
			p.troubled = true
		})
	}
	if p.Stdout {
		troubles = append(troubles, func() {
			w.did(p, "stall standard output")
			p.stalled.Store(true)
			p.troubled = true
		})
	}
	if p.Writer != "" {
		troubles = append(troubles, func() {
			w.did(p, "fail the writer")
			w.tell(p, order{Do: "fail", N: room})
			p.troubled = true
		})
	}
	if p.Broker != "" {
		troubles = append(troubles, func() {
			w.did(p, "outage of the broker")
			w.brokerDown.Store(true)
		})
	}
	choose(w.steps, troubles...)()
}

func (w *world) heal(p *pod) {
	w.brokerDown.Store(false)
	p.stalled.Store(false)
	w.tell(p, order{Do: "heal"})
	p.troubled = false
}

// logrotate does what the configuration in docs/reference/audit-storage.md does: missingok, nocreate, compress and delaycompress.
func (w *world) logrotate(p *pod) {
	w.did(p, "logrotate")
	if info, err := os.Stat(p.File); err != nil || info.Size() == 0 {
		return
	}
	if text, err := os.ReadFile(p.File + ".1"); err == nil {
		var packed bytes.Buffer
		z, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
		z.Write(text)
		z.Close()
		w.must(os.WriteFile(p.File+".1.gz", packed.Bytes(), 0o600))
		w.must(os.Remove(p.File + ".1"))
	}
	for n := 20; n > 0; n-- {
		os.Rename(fmt.Sprintf("%s.%d.gz", p.File, n), fmt.Sprintf("%s.%d.gz", p.File, n+1)) // most do not exist
	}
	w.must(os.Rename(p.File, p.File+".1"))
	w.tell(p, order{Do: "reopen"})
}

// expireFile moves the oldest rotated file to where only the ledger's check looks.
func (w *world) expireFile(p *pod) {
	names, _ := filepath.Glob(p.File + "-*")
	compressing := len(names) > 1 && strings.HasPrefix(names[1], names[0])
	if len(names) == 0 || compressing || p.Rotate.Compress != "none" && !strings.HasSuffix(names[0], ".zst") && !strings.HasSuffix(names[0], ".gz") {
		return
	}
	w.must(os.Rename(names[0], filepath.Join(w.dir, "expired", filepath.Base(names[0]))))
}

// finish lets all sinks work, and gives each journal a healthy run.
func (w *world) finish() {
	for _, p := range w.pods {
		w.did(p, "finish")
		w.heal(p)
		w.tell(p, order{Do: "answer"})
		w.stop(p)
	}
}
