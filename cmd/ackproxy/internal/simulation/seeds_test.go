//go:build simulation

package simulation

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"
)

var (
	firstSeed      = flag.Uint64("first", 0, "the first `SEED`; 0 chooses one at random")
	seedCount      = flag.Uint64("runs", 0, "play this `NUMBER` of seeds from the first on, instead of the fixed seeds")
	onlyKinds      = flag.String("kinds", "", "draw these `KINDS` of steps, separated by commas")
	saveDir        = flag.String("save", "", "save the logs and the truth of each violation in this `DIR`")
	printsProxyLog = flag.Bool("proxy-log", false, "print what the proxies log")
)

// seedVariable tells a child process which seed to play.
const seedVariable = "SIMULATION_SEED"

func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv(seedVariable) != "" {
		check(flag.Set("test.run", "^TestSeeds$"))
	}
	os.Exit(m.Run())
}

// TestSeeds gives each seed a process. The product has state in package variables, and a bubble that hangs cannot be
// ended from inside.
func TestSeeds(t *testing.T) {
	var seed uint64
	if _, err := fmt.Sscan(os.Getenv(seedVariable), &seed); err == nil {
		playInBubble(t, seed)
		return
	}

	for _, seed := range chooseSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.timeout=5m", "-kinds="+*onlyKinds,
				"-save="+*saveDir, fmt.Sprint("-proxy-log=", *printsProxyLog))
			child.Env = append(os.Environ(), fmt.Sprint(seedVariable, "=", seed), "GOMAXPROCS=1", "GOGC=800", "TZ=UTC")
			output, err := child.CombinedOutput()
			t.Logf("%v of CPU time\n%s", child.ProcessState.UserTime()+child.ProcessState.SystemTime(), output)
			if err != nil {
				t.Fail()
			}
		})
	}
}

// mendedSeeds have each found a fault. Add a seed once its fault is mended.
var mendedSeeds = []uint64{
	441064918, // --since counted earlier dead letters
	441064942, // BROKER stayed ongoing after its outage
}

// chooseSeeds returns the seeds that the flags ask for, or else the fixed ones, which a release must pass.
func chooseSeeds() []uint64 {
	if *seedCount == 0 {
		return append(seedRange(1, 40), mendedSeeds...)
	}

	first := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9))
	fmt.Printf("Playing the seeds %d to %d.\n", first, first+*seedCount-1)
	return seedRange(first, *seedCount)
}

func seedRange(first, count uint64) (seeds []uint64) {
	for i := range count {
		seeds = append(seeds, first+i)
	}
	return seeds
}

func playInBubble(t *testing.T, seed uint64) {
	var kinds []stepKind
	for name := range strings.FieldsFuncSeq(*onlyKinds, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(stepKinds, stepKind(name)) {
			t.Fatalf("-kinds has %q, want some of %v", name, stepKinds)
		}
		kinds = append(kinds, stepKind(name))
	}

	cryptotest.SetGlobalRandom(t, seed)
	p := newPlan(seed, kinds)
	r := &run{t: t, random: rand.New(rand.NewPCG(seed, 3)), isReported: map[string]bool{}}
	dir := t.TempDir()
	done, never := make(chan struct{}), make(chan struct{})
	go synctest.Test(t, func(*testing.T) {
		r.world = startWorld(&p, dir)
		r.playAndJudge()
		close(done)
		<-never // a channel from outside stops the clock, so nothing needs to be shut down
	})
	<-done
}

// run judges a world while it plays.
type run struct {
	*world
	t          *testing.T
	random     *rand.Rand
	isReported map[string]bool // the classes of violations
}

func (r *run) playAndJudge() {
	fmt.Printf("%+v\n", r.plan.setup)
	for r.sleepUntil(warmUp / 3); r.now() < warmUp; time.Sleep(between(r.random, 0, 4*time.Second)) {
		r.look("logs", r.copyAuditFiles(filepath.Join(r.dir, "copies")), query{}, false) // short logs cost little
	}
	for r.unfinishedSteps.Load() > 0 {
		time.Sleep(between(r.random, 20*time.Second, 100*time.Second))
		r.lookInEachWay(false)
	}

	r.isProducing.Store(false)
	r.lookInEachWay(r.waitUntilAllIsSettled())
	for _, s := range r.truth().Steps {
		fmt.Println(s)
	}
}

func (r *run) waitUntilAllIsSettled() (isSettled bool) {
	for deadline := r.now() + 10*time.Minute; r.now() < deadline; time.Sleep(logDelay / 2) {
		t := r.truth()
		isBusy := func(one *record) bool { return !one.isSettled() || one.ChangedAt > t.At-2*logDelay }
		if t.countRecords(isBusy) == 0 {
			return true
		}
	}
	r.t.Errorf("records are still unsettled, ten minutes after the last step")
	return false
}

// lookInEachWay runs report with and without the brokers, for the whole time and for a part.
func (r *run) lookInEachWay(isFinal bool) {
	copies := r.copyAuditFiles(filepath.Join(r.dir, "copies"))
	r.look("logs", copies, query{}, isFinal)
	r.look("logs", copies, query{Since: r.drawSince()}, isFinal)

	broker := brokerAddress(operatorSite, 0).String()
	for _, since := range []time.Duration{0, r.drawSince()} {
		if files := r.auditFiles(); files != nil && (isFinal || r.random.IntN(3) > 0) {
			r.look("brokers", files, query{Since: since, BrokerFlags: []string{"--upstream", broker}}, isFinal)
		}
	}
	if isFinal && r.plan.HasAuditTopic {
		r.look("topic", copies, query{BrokerFlags: []string{"--from", "kafka://" + broker + "/" + auditTopic}}, isFinal)
	}
}

// drawSince prefers the moments after the start and the end of a step, which separate a cause from its effects.
func (r *run) drawSince() time.Duration {
	since := between(r.random, 0, r.now())
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.begunSteps) > 0 {
		s := pick(r.random, r.begunSteps...)
		since = pick(r.random, since, s.From, s.end()) + between(r.random, 0, 5*time.Second)
	}
	return min(since, r.now()-logDelay).Truncate(time.Second)
}

func (r *run) look(source string, files []string, q query, isFinal bool) {
	q.At = r.now()
	v, err := runReport(files, q, r.start)
	l := &look{Query: q, Verdicts: v, Truth: r.truth()}
	l.Truth.IsFinal = isFinal
	if source == "brokers" && l.Truth.hasKillSince(q.At) {
		return
	}
	check(err)

	name := fmt.Sprintf("%d-at-%.0f-since-%.0f-%s", r.plan.Seed, q.At.Seconds(), q.Since.Seconds(), source)
	for _, v := range judgeLook(l, files, r.dir) {
		if !r.isReported[source+v.class] {
			r.isReported[source+v.class] = true
			r.t.Errorf("%s | %s | %s", name, v.class, v.detail)
			r.save(name, l)
		}
	}
}

func (r *run) save(name string, l *look) {
	if *saveDir == "" {
		return
	}

	dir := filepath.Join(*saveDir, name)
	encoder := must(zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)))
	check(os.MkdirAll(dir, 0o755))
	check(os.WriteFile(filepath.Join(dir, lookFile), encoder.EncodeAll(must(json.Marshal(l)), nil), 0o644))
	for _, file := range r.copyAuditFiles(filepath.Join(r.dir, "saved")) {
		text := strings.ReplaceAll(string(readFile(file)), r.dir, "")
		check(os.WriteFile(filepath.Join(dir, filepath.Base(file)+".zst"), encoder.EncodeAll([]byte(text), nil), 0o644))
	}
}
