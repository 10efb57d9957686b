package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	// jobsPerFault fail before each run that gets a signal, so that it has something to send.
	jobsPerFault = 60
	// maxLanes is how many dead-letter topics are replayed side by side, because a run mostly waits for an intent to age.
	maxLanes = 6
	// maxSignalDelay lets a signal miss the copies, and hit what follows them.
	maxSignalDelay   = 40 * time.Millisecond
	leaderMovesPause = 2 * time.Second
)

// unpacedFlags let four groups read the target, although the jobs have failed in none of them.
var unpacedFlags = []string{"--ignore-groups", "--rate", "100000"}

// redriveFaultRig disturbs the redrives of one target.
type redriveFaultRig struct {
	*redriveRig
	relay *lossyRelay

	killsWhileSending, freezesWhileSending atomic.Int64
}

// redriveFault is a signal for one run.
type redriveFault struct {
	signal syscall.Signal
	// number counts the faults with this signal. It chooses among their variants, so that few faults have them all.
	number int
}

// TestRedriveUnderFaults kills and freezes redrives while they send, loses responses, and moves the leaders of the target
// and the history. The target must get each job once, and no marker. So must Java and librdkafka, under both isolation
// levels. The seed repeats the faults, but not their timing.
func TestRedriveUnderFaults(t *testing.T) {
	kills, freezes := number(t, "E2E_REDRIVE_KILLS", 3), number(t, "E2E_REDRIVE_FREEZES", 3)
	seed := uint64(number(t, "E2E_REDRIVE_SEED", 1))
	c := sharedCluster(t, threeBrokers) // no other parallel test uses its listener RELAYED
	r := &redriveFaultRig{redriveRig: newRedriveRig(t, c), relay: startLossyRelay(t, c, seed)}
	members := r.startMembers()
	r.createHistory()
	r.brokers = c.RelayedBootstrap()

	stopMoves := r.moveLeaders(rand.New(rand.NewPCG(seed, 1)))
	var lanes sync.WaitGroup
	for lane, faults := range planRedriveFaults(kills, freezes, rand.New(rand.NewPCG(seed, 2))) {
		dlq := r.createDLQ(fmt.Sprint(lane))
		lanes.Go(func() { r.runLane(dlq, faults, rand.New(rand.NewPCG(seed, uint64(3+lane)))) })
	}
	lanes.Wait()
	moves := stopMoves()

	lostForCopies, lostForHistory := r.relay.countLosses()
	t.Logf("seed=%d kills=%d kills_while_sending=%d freezes=%d freezes_while_sending=%d", seed,
		kills, r.killsWhileSending.Load(), freezes, r.freezesWhileSending.Load())
	t.Logf("lost responses: target=%d history=%d; leader moves: target=%d history=%d",
		lostForCopies, lostForHistory, moves, moves)
	if r.killsWhileSending.Load() == 0 || r.freezesWhileSending.Load() == 0 || lostForCopies+lostForHistory == 0 {
		t.Error("a kind of fault has never hit, so the test shows nothing about it")
	}

	jobs := r.checkLog()
	for _, member := range members {
		r.checkReceived(member, jobs)
	}
}

// planRedriveFaults returns the faults of each lane.
func planRedriveFaults(kills, freezes int, random *rand.Rand) [][]redriveFault {
	var faults []redriveFault
	for number := range kills {
		faults = append(faults, redriveFault{signal: syscall.SIGKILL, number: number})
	}
	for number := range freezes {
		faults = append(faults, redriveFault{signal: syscall.SIGSTOP, number: number})
	}

	lanes := make([][]redriveFault, min(len(faults), maxLanes))
	for i, index := range random.Perm(len(faults)) {
		lanes[i%len(lanes)] = append(lanes[i%len(lanes)], faults[index])
	}
	return lanes
}

func (r *redriveFaultRig) startMembers() (members []*client.Client) {
	for _, kind := range []client.Kind{client.Java, client.Python} {
		for _, isolation := range []string{"read_uncommitted", "read_committed"} {
			id := string(kind) + "-" + isolation
			members = append(members, start(r.T, client.Spec{
				Kind: kind, ID: id, Bootstrap: r.cluster.Bootstrap(), Topic: r.topic,
				Group: group(r.T, r.cluster, id, map[string]string{"share.isolation.level": isolation}),
				Mode:  client.ExplicitSync, Work: time.Millisecond, PollErrors: true,
			}))
		}
	}
	return members
}

// createHistory leaves that to a redrive. The first move then gives the topic a replica on each broker.
func (r *redriveFaultRig) createHistory() {
	dlq := r.createDLQ("first")
	r.failJobs(dlq, "billing", 1)
	r.awaitSuccess(r.startRedrive(dlq, unpacedFlags...))
}

// moveLeaders goes on until stop is called, and moves each kind of leader at least once.
func (r *redriveFaultRig) moveLeaders(random *rand.Rand) (stop func() (movesOfEach int)) {
	move := func(topic string, partition int32) {
		leader, err := r.cluster.Leader(r.ctx, topic, partition)
		if err == nil {
			err = r.cluster.MoveLeader(r.ctx, topic, partition, leader%3+1)
		}
		if err != nil {
			r.Errorf("move the leader of %s: %v", topic, err)
		}
	}

	ctx, cancel := context.WithCancel(r.ctx)
	var moving sync.WaitGroup
	rounds := 0
	moving.Go(func() {
		for ctx.Err() == nil {
			move(r.topic, random.Int32N(partitions))
			move(redriveHistory, 0)
			rounds++
			_ = kafka.Sleep(ctx, leaderMovesPause) // the loop looks at the context
		}
	})
	return func() int {
		cancel()
		moving.Wait()
		return rounds
	}
}

// runLane replays one dead-letter topic. What a killed run has left is the work of the next ones, which get signals too.
func (r *redriveFaultRig) runLane(dlq string, faults []redriveFault, random *rand.Rand) {
	for _, fault := range faults {
		r.failJobs(dlq, "billing", jobsPerFault)
		run, wasSending := r.startAndSignal(dlq, fault, random)

		hits := &r.killsWhileSending
		if fault.signal == syscall.SIGSTOP {
			hits = &r.freezesWhileSending
			r.thawBesideRival(dlq, run, fault, random)
		} else {
			noError(r, run.Kill())
		}
		if wasSending {
			hits.Add(1)
		}
	}
	r.awaitSuccess(r.startRedrive(dlq, unpacedFlags...))
}

// startAndSignal signals a run at a random copy, or for each fourth fault a little later. The first three are not late,
// because a signal inside a transaction stops all lanes for up to 20 s.
func (r *redriveFaultRig) startAndSignal(dlq string, fault redriveFault, random *rand.Rand) (run redriveRun, wasSending bool) {
	reached, signalled := make(chan struct{}), make(chan struct{})
	isLate := fault.number%4 == 3
	isSending := r.relay.watchCopies(dlq, 1+random.IntN(jobsPerFault), func() {
		close(reached)
		if !isLate {
			<-signalled
		}
	})
	defer close(signalled)

	run = r.startRedrive(dlq, unpacedFlags...)
	ended := make(chan error, 1)
	go func() { ended <- run.Wait(r.ctx) }()
	select {
	case <-reached:
	case err := <-ended:
		if err != nil {
			r.Errorf("a redrive has failed before its signal: %v\n%s", err, run.output())
		}
		return run, false
	}

	if isLate {
		time.Sleep(time.Duration(random.Int64N(int64(maxSignalDelay))))
	}
	wasSending = isSending()
	noError(r, run.Signal(fault.signal))
	return run, wasSending
}

// thawBesideRival lets a second run take over from a frozen one. Both must succeed.
func (r *redriveFaultRig) thawBesideRival(dlq string, frozen redriveRun, fault redriveFault, random *rand.Rand) {
	thaw := func() {
		if err := frozen.Signal(syscall.SIGCONT); err != nil {
			r.Error(err)
		}
	}

	flags := unpacedFlags
	switch fault.number % 3 {
	case 0: // the frozen run wakes up when all is done
	case 1: // both send the same copies at once
		r.relay.watchCopies(dlq, 1+random.IntN(jobsPerFault/2), thaw)
	case 2: // the rival wants only some of the copies, so it must revoke the intents
		flags = slices.Concat(flags, []string{"--filter", "key!=*0"})
	}
	r.awaitSuccess(r.startRedrive(dlq, flags...))

	thaw()
	r.awaitSuccess(frozen)
}

// checkReceived does not blame the redrive if Kafka delivers an offset again, as it does after a leader has moved.
func (r *redriveFaultRig) checkReceived(member *client.Client, jobs map[client.Record]string) {
	testkit.Within(r.T, 2*time.Minute, member.ID+" to receive all records", func() bool {
		return len(countDeliveries(member)) >= len(jobs)
	})

	received := map[string]bool{}
	records := countDeliveries(member)
	for record := range records {
		if job, isCopy := jobs[record]; isCopy {
			received[job] = true
		}
	}
	r.Logf("%s: jobs=%d records=%d redelivered_by_kafka=%d", member.ID, len(received), len(records), countRepeats(member))
	if want := int(r.jobs.Load()); len(received) != want || len(records) != want {
		r.Errorf("%s got %d jobs in %d records, want %d of each", member.ID, len(received), len(records), want)
	}
}
