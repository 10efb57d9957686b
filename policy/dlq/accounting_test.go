package dlq

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/spool"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

// TestEachFailedRecordIsWrittenOrCounted plays a share partition, its members and their faults against the policy. After
// the last start, each record that the broker has archived without an Accept has a dead letter, or was counted as lost.
// Nothing may be lost without a cause.
func TestEachFailedRecordIsWrittenOrCounted(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Rounds(150, 24)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGame(t, seed)
				for range 40 {
					g.step()
				}
				g.finish()
			})
		})
	}
}

const (
	gameRecords   = 240
	gameLimit     = 3
	gameLock      = 30 * time.Second
	gameTableSize = 60
)

// game is one run of the test.
type game struct {
	*rig
	random *rand.Rand
	steps  []string

	hasSpool, infers, isEphemeral bool

	registry  *prometheus.Registry
	endOutage func()       // nil: the topic works
	rival     *spool.Store // another process, which has the lock of the spool

	counts    [gameRecords]int16 // deliveries so far
	available []int64
	leases    []policy.Acquisition
	expired   []policy.Acquisition // their member can still acknowledge them
	failed    map[int64]bool       // archived, and not accepted

	countedLost float64
	mayLose     bool // something has happened that excuses a counted loss
}

func newGame(t *testing.T, seed uint64) *game {
	g := &game{rig: newVirtualRig(t), random: rand.New(rand.NewPCG(seed, 0)), failed: map[int64]bool{}}
	for _, record := range g.fill(gameRecords, kgo.NoCompression()) {
		g.kept[record.Offset] = policy.Record{Offset: record.Offset, Key: record.Key, Value: record.Value}
		g.available = append(g.available, record.Offset)
	}

	g.hasSpool = seed%3 != 0
	g.infers = seed%4 < 2
	g.isEphemeral = g.hasSpool && seed%5 == 2

	g.config["budget"] = "2s"
	g.config["create"] = false
	g.config["source"] = g.address()
	g.config["infer"] = g.infers
	if g.hasSpool {
		g.config["spool"] = map[string]any{"max_age": "1m"} // so the spool fails in a longer outage
	} else {
		g.config["on_failure"] = []string{"release", "withhold"}
	}

	denied := g.random.IntN(2) == 0
	g.describe(func() groupSettings {
		if denied {
			return nil
		}
		return limitedTo(gameLimit)
	})
	g.startProcess()
	return g
}

func (g *game) note(format string, args ...any) {
	g.steps = append(g.steps, time.Now().Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

func (g *game) startProcess() {
	g.registry = prometheus.NewRegistry()
	config, _ := json.Marshal(g.config)
	deps := Deps{
		StateDir:      g.state,
		Metrics:       keptMetrics{g.registry},
		Deliveries:    true,
		Ephemeral:     g.isEphemeral,
		owedTableSize: gameTableSize,
	}
	if !g.infers {
		deps.Wiring.Retried = func(record wiring.RetryRecord) bool { return isRetriedInGame(record.Offset) }
	}

	var err error
	if g.policy, err = New(g.t.Context(), "dlq", config, deps); err != nil {
		g.t.Fatal(err)
	}
	time.Sleep(time.Second)
}

func isRetriedInGame(offset int64) bool { return offset%3 != 1 }

// keptMetrics lets the test read what Close has counted.
type keptMetrics struct{ *prometheus.Registry }

func (keptMetrics) Unregister(prometheus.Collector) bool { return true }

func (g *game) addLosses() {
	families, _ := g.registry.Gather()
	for _, family := range families {
		switch family.GetName() {
		case "ackproxy_dlq_lost_without_dlq_total", "ackproxy_dlq_spool_lost_total", "ackproxy_dlq_uncertain_dropped_total":
			g.countedLost += family.Metric[0].GetCounter().GetValue()
		}
	}
}

func (g *game) step() {
	switch n := g.random.IntN(100); {
	case n < 55:
		g.deliver()
		for range g.random.IntN(4) {
			g.endLease()
		}
	case n < 62:
		g.failMany([]int{1, 1, 3}[g.random.IntN(3)])
	case n < 68:
		g.acknowledgeLate()
	case n < 82:
		g.changeTopic()
	case n < 90:
		g.wait(time.Duration(g.random.ExpFloat64() * float64(25*time.Second)))
	case n < 95 || !g.hasSpool || !g.infers || g.rival != nil: // without a saved table, a kill loses last deliveries
		g.stop()
		g.startAgain()
	default:
		g.kill()
		g.startAgain()
	}
}

// wait lets time pass, and locks expire.
func (g *game) wait(d time.Duration) {
	time.Sleep(d)
	for len(g.leases) > 0 && !time.Now().Before(g.leases[0].LockUntil) {
		g.lapseLease(0, policy.LockExpired)
	}
}

func (g *game) newDelivery(a policy.Acquisition) policy.Delivery {
	return policy.Delivery{Client: &policy.Client{}, Group: "g1", Member: "m1", TopicID: g.topic, Topic: "orders",
		Partition: 1, Records: g.kept, Acquired: []policy.Acquisition{a}}
}

func (g *game) deliver() { g.deliverAtMost(1 + g.random.IntN(6)) }

func (g *game) deliverAtMost(records int) (delivered bool) {
	if _, isHeld := g.policy.HeldGroups()["g1"]; isHeld || len(g.available) == 0 {
		return false
	}

	slices.Sort(g.available)
	first := g.available[0]
	a := policy.Acquisition{First: first, Last: first - 1, DeliveryCount: g.counts[first] + 1, Dense: true,
		Acquired: time.Now(), LockUntil: time.Now().Add(gameLock)}
	for ; records > 0 && len(g.available) > 0 && g.available[0] == a.Last+1; records-- {
		if g.counts[a.Last+1]+1 != a.DeliveryCount {
			break
		}
		a.Last++
		g.counts[a.Last]++
		g.available = g.available[1:]
	}

	g.leases = append(g.leases, a)
	g.policy.Delivered(new(g.newDelivery(a)))
	return true
}

// failMany takes many small batches to their last delivery, which then may fail all at once.
func (g *game) failMany(batchSize int) {
	g.note("many failures")
	for range gameLimit {
		for len(g.leases) > 0 {
			g.lapseLease(0, policy.SessionClosed)
		}
		for len(g.leases)*batchSize < gameTableSize*3/4 {
			if !g.deliverAtMost(batchSize) {
				break
			}
		}
		time.Sleep(200 * time.Millisecond)
	}
	for staysUp := g.random.IntN(2) == 0; !staysUp && len(g.leases) > 0; {
		g.lapseLease(0, policy.ConnectionClosed)
	}
}

func (g *game) endLease() {
	g.wait(time.Duration(110+g.random.IntN(400)) * time.Millisecond)
	if len(g.leases) == 0 {
		return
	}

	i := g.random.IntN(len(g.leases))
	switch n := g.random.IntN(10); {
	case n < 1:
		g.acknowledgeLease(i, policy.Accept)
	case n < 5:
		g.acknowledgeLease(i, policy.Release)
	case n < 7 && (g.leases[i].DeliveryCount == gameLimit || n == 6):
		g.acknowledgeLease(i, policy.Reject)
	default:
		g.lapseLease(i, policy.ConnectionClosed)
	}
}

// failDelivery does what a broker does after a Release, or the end of a lease.
func (g *game) failDelivery(a policy.Acquisition) {
	for offset := a.First; offset <= a.Last; offset++ {
		if a.DeliveryCount >= gameLimit {
			g.failed[offset] = true
		} else {
			g.available = append(g.available, offset)
		}
	}
}

func (g *game) lapseLease(i int, why policy.LapseReason) {
	a := g.leases[i]
	g.leases = slices.Delete(g.leases, i, i+1)
	g.note("lapse of %d-%d, delivery %d", a.First, a.Last, a.DeliveryCount)
	g.policy.Lapsed(&policy.Lapse{Delivery: g.newDelivery(a), Why: why})
	g.failDelivery(a)
	if why == policy.LockExpired {
		g.expired = append(g.expired, a)
	}
}

// send passes an acknowledgement through the policy, and returns the type that the broker gets for each offset. A
// withheld acknowledgement has none.
func (g *game) send(a policy.Acquisition, ackType int8) []policy.Piece {
	req := g.request(0, policy.Range{First: a.First, Last: a.Last, Type: ackType})
	req.Received = time.Now()
	req.Partitions[0].Acquired = []policy.Acquisition{a}
	req.Held = []policy.Held{{TopicID: g.topic, Partition: 1, Acquired: []policy.Acquisition{a}}}
	verdict := g.decide(req)
	g.note("type %d for %d-%d, delivery %d: %s", ackType, a.First, a.Last, a.DeliveryCount, verdict.Reason)

	var pieces []policy.Piece
	for offset := a.First; offset <= a.Last; offset++ {
		piece := policy.Piece{First: offset, Last: offset, Asked: ackType, Forwarded: ackType}
		for _, edit := range verdict.Edits {
			if edit.Action == policy.Withhold {
				return nil
			}
			if edit.First <= offset && offset <= edit.Last {
				piece.Forwarded = edit.Type
			}
		}
		pieces = append(pieces, piece)
	}

	outcome := g.answered(0, ackType, 0, time.Now())
	outcome.Request = *req
	outcome.Decision.Partitions[0].Topic = "orders"
	outcome.Decision.Partitions[0].Pieces = pieces
	_ = g.policy.Intend(outcome)
	g.policy.Observe(outcome)
	return pieces
}

func (g *game) acknowledgeLease(i int, ackType int8) {
	a := g.leases[i]
	pieces := g.send(a, ackType)
	if pieces != nil {
		g.leases = slices.Delete(g.leases, i, i+1)
	}

	for _, piece := range pieces {
		switch piece.Forwarded {
		case policy.Reject:
			g.failed[piece.First] = true
		case policy.Release:
			g.failDelivery(policy.Acquisition{First: piece.First, Last: piece.Last, DeliveryCount: a.DeliveryCount})
		}
	}
}

// acknowledgeLate changes nothing in the broker.
func (g *game) acknowledgeLate() {
	if len(g.expired) > 0 {
		g.send(g.expired[0], []int8{policy.Accept, policy.Release, policy.Reject}[g.random.IntN(3)])
		g.expired = g.expired[1:]
	}
}

func (g *game) repairTopic() {
	if g.endOutage != nil {
		g.endOutage()
		g.endOutage = nil
	}
}

func (g *game) changeTopic() {
	g.repairTopic()
	faults := []*kerr.Error{nil, nil, kerr.TopicAuthorizationFailed, kerr.TopicAuthorizationFailed,
		kerr.NotEnoughReplicas, kerr.InvalidRecord}
	fault := faults[g.random.IntN(len(faults))]
	g.note("the topic responds with %v", fault)
	if fault != nil {
		g.endOutage = g.down(fault)
		g.mayLose = g.mayLose || fault == kerr.InvalidRecord
	}
}

func (g *game) stop() {
	g.note("stop")
	for len(g.leases) > 0 {
		g.lapseLease(0, policy.ProxyStopped)
	}
	g.mayLose = g.mayLose || !g.hasSpool || g.isEphemeral || g.rival != nil

	g.policy.Finish()
	g.policy.Close()
	g.addLosses()
	if g.isEphemeral {
		g.state = g.t.TempDir()
	}
}

// kill keeps the files and the topic as they are now, whatever the policy does in Close.
func (g *game) kill() {
	time.Sleep(500 * time.Millisecond) // the table is saved shortly after a change
	synctest.Wait()
	g.note("kill")

	g.addLosses()
	survivor := g.t.TempDir()
	if err := os.CopyFS(filepath.Join(survivor, "state"), os.DirFS(g.state)); err != nil {
		g.t.Fatal(err)
	}
	g.state = filepath.Join(survivor, "state")

	up := g.down(kerr.TopicAuthorizationFailed)
	g.policy.Close()
	time.Sleep(time.Second)
	up()

	for _, a := range g.leases {
		g.failDelivery(a)
	}
	g.leases = nil
}

func (g *game) endRival() {
	if g.rival != nil {
		g.rival.Close()
		g.rival = nil
	}
}

func (g *game) startAgain() {
	g.expired = nil
	g.endRival()
	if g.hasSpool && !g.isEphemeral && g.random.IntN(6) == 0 {
		g.note("another process has the spool")
		var err error
		if g.rival, err = spool.Open(SpoolDir(g.state, "dlq"), spool.Options{}); err != nil {
			g.t.Fatal(err)
		}
	}
	g.startProcess()
}

func (g *game) finish() {
	g.stop()
	g.endRival()
	g.repairTopic()
	g.startProcess()
	time.Sleep(2 * time.Minute)
	g.policy.Close()
	g.addLosses()

	for _, l := range g.allLetters("dlq.orders") {
		if header(l, "ackproxy.payload") != "unavailable" {
			offset, _ := strconv.ParseInt(header(l, "__dlq.errors.offset"), 10, 64)
			delete(g.failed, offset)
		}
	}

	missing := slices.Sorted(maps.Keys(g.failed))
	needsCause := slices.ContainsFunc(missing, func(offset int64) bool { return g.infers || isRetriedInGame(offset) })
	if len(missing) > int(g.countedLost) || (needsCause && !g.mayLose) {
		steps, _ := json.MarshalIndent(g.steps, "", "")
		g.t.Errorf("the failed records %v have no whole dead letter, and %v were counted as lost; "+
			"a loss has a cause: %v; configuration: %v; steps: %s", missing, g.countedLost, g.mayLose, g.config, steps)
	}
}
