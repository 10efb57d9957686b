//go:build rules

package e2e

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const lockSetting = "share.record.lock.duration.ms"

// TestAdvice stages each trouble for which the report has a command, pastes the first one that it prints, and compares the outcome
// with that of a group without it.
func TestAdvice(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	cases := map[string]func(*testing.T){}
	for name, run := range map[string]func(*testing.T, *kafka.Cluster){
		"all-work-fails": adviceForOutage, "members-crash": adviceForCrashes, "bad-pod": adviceForBadPod, "large-batches": adviceForLargeBatches,
		"holds-grow": adviceForGrowingHolds, "batches-alike": adviceForEqualBatches, "full-window": adviceForFullWindow, "java-hangs": adviceForHangingJava,
	} {
		cases[name] = func(t *testing.T) { run(t, c) }
	}
	sideBySide(t, cases)
}

// pauseAndRepair follows the advice to pause, repairs the cause after a while, and compares the records that are lost.
func (r *adviceRig) pauseAndRepair(stop func() int, repair func()) {
	paused := r.follow(r.advice("", "ackproxy pause "+r.treated))
	stop()
	const records = 60
	for range records / 10 {
		r.produceTo(10, 0)
		time.Sleep(4 * time.Second)
	}
	repair()
	r.follow("ackproxy resume " + r.treated)
	r.awaitSettled(r.treated)
	r.awaitSettled(r.control)
	r.compare("records lost", func(group string) int { return max(records-r.accepted(group, paused), 0) })
}

func adviceForOutage(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 2, 1, nil)
	var down atomic.Bool
	for pod := range r.pods {
		r.member(pod, func(*kgo.Record) kgo.AckStatus {
			if down.Load() {
				return kgo.AckReject
			}
			return kgo.AckAccept
		})
	}
	stop := r.warmUp(5, 100)
	down.Store(true)
	r.pauseAndRepair(stop, func() { down.Store(false) })
}

func adviceForCrashes(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 1, 1, map[string]string{"share.delivery.count.limit": "2"})
	r.member(0, takes(0))
	stop := r.warmUp(5, 50)
	r.crashing.Store(r.treated, true)
	r.crashing.Store(r.control, true)
	r.pauseAndRepair(stop, r.crashing.Clear)
}

func adviceForBadPod(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 3, 3, nil)
	r.member(0, func(*kgo.Record) kgo.AckStatus { return kgo.AckRelease })
	r.member(1, takes(0))
	r.member(2, takes(0))
	stop := r.warmUp(9, 50)
	out := r.follow(r.advice("", "ackproxy pause "+r.treated, "--pod pod-0"))
	time.Sleep(20 * time.Second)
	stop()
	r.awaitSettled(r.treated)
	r.awaitSettled(r.control)
	most := r.accepted(r.treated, out)
	r.compare("failed deliveries", func(group string) int { return len(r.jobsOf(group, out)) - r.accepted(group, out) })
	if control := r.accepted(r.control, out); most < control {
		t.Errorf("%d records were accepted with the advice, want at least the %d without", most, control)
	}
}

func adviceForLargeBatches(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 4, 1, map[string]string{lockSetting: "30000"})
	const work = 60 * time.Millisecond
	r.member(0, takes(work))
	for pod := 1; pod < len(r.pods); pod++ {
		r.member(pod, takes(work), kgo.ShareMaxRecords(2), kgo.ShareMaxRecordsStrict())
	}
	r.warmUp(2, 20)()
	stop := r.bursts(200, 15*time.Second)
	capped := r.follow(r.advice("", "max_records", `proxy: "pod-0"`))
	time.Sleep(45 * time.Second)
	stop()
	r.awaitSettled(r.control)
	r.compare("milliseconds until a record is done", func(group string) int {
		var sum time.Duration
		jobs := r.jobsOf(group, capped)
		for _, j := range jobs {
			sum += j.ended.Sub(j.produced)
		}
		return int(sum.Milliseconds()) / max(len(jobs), 1)
	})
}

func adviceForGrowingHolds(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 1, 1, map[string]string{lockSetting: "5000"})
	r.member(0, takes(50*time.Millisecond))
	r.warmUp(4, 60)()
	r.outlastTheLock("fit_lock: true")
}

func adviceForEqualBatches(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 1, 1, map[string]string{lockSetting: "5000"})
	r.member(0, takes(50*time.Millisecond))
	r.outlastTheLock("max_records")
}

// outlastTheLock compares the work that is repeated or undone for one batch that comes after the advice.
func (r *adviceRig) outlastTheLock(advice string) {
	const records = 160
	stop := r.bursts(records, 45*time.Second)
	capped := r.follow(r.advice("", "rules add", advice))
	stop()
	time.Sleep(2 * time.Second) // a fetch from before the rule may still wait at the broker
	r.produceTo(records, 0)
	r.awaitSettled(r.treated)
	r.awaitSettled(r.control)
	r.compare("jobs beyond one for each record", func(group string) int { return len(r.jobsOf(group, capped)) - r.accepted(group, capped) })
	if done := r.accepted(r.treated, capped); done != records {
		r.Errorf("%d records were done, want all %d", done, records)
	}
}

// hangingJava starts a member of each group that renews one record for ever.
func (r *adviceRig) hangingJava(pod, offset int) (byGroup map[string]*client.Client) {
	byGroup = map[string]*client.Client{}
	for _, group := range []string{r.treated, r.control} {
		byGroup[group] = r.hangingMember(pod, group, fmt.Sprint("java-", len(byGroup)), offset)
	}
	return byGroup
}

func (r *adviceRig) hangingMember(pod int, group, id string, offset int) *client.Client {
	return start(r.T, client.Spec{Kind: client.Java, Bootstrap: r.pods[pod].Bootstrap(), Topic: r.topic, Group: group,
		ID: id, Mode: client.Explicit, Defaults: true, Work: time.Millisecond, Hang: offset})
}

// undone compares the records that wait some time after the advice.
func (r *adviceRig) undone(stop func() int) {
	time.Sleep(20 * time.Second)
	stop()
	time.Sleep(10 * time.Second)
	r.compare("records that wait", func(group string) int {
		lag, err := r.cluster.ShareLag(r.Context(), group, r.topic, r.partitions)
		noError(r, err)
		return int(lag)
	})
}

func adviceForFullWindow(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 2, 1, map[string]string{lockSetting: "5000", sharelag.Window: "100"})
	const stuckOffset = 10
	stuckMembers := r.hangingJava(0, stuckOffset)
	for group, java := range stuckMembers {
		r.produceTo(20, 0)
		testkit.Within(t, 3*time.Minute, "a Renew in "+group, func() bool { return hasRenewed(java) })
	}
	r.member(1, takes(0))
	stop := r.warmUp(10, 20)

	r.follow(strings.Replace(r.advice("blocked", "change: reject"), ", dry_run: true", "", 1) + " --allow-loss") // as the advice says
	testkit.Within(t, time.Minute, "the rule alone to move the start offset past the record", func() bool {
		startOffsets, _, err := r.cluster.ShareOffsets(t.Context(), r.treated, r.topic, r.partitions)
		noError(t, err)
		return startOffsets[0] > stuckOffset
	})

	// The advice also names a restart. Until then, the member may win the whole window again and again, and let it
	// lapse. The member of the control group keeps its record, which is the harm that is compared.
	noError(t, stuckMembers[r.treated].Kill())
	r.hangingMember(0, r.treated, "java-restarted", stuckOffset)
	r.undone(stop)
}

func hasRenewed(m *client.Client) bool {
	for _, e := range m.Events() {
		if e.Type == "renew" {
			return true
		}
	}
	return false
}

func adviceForHangingJava(t *testing.T, c *kafka.Cluster) {
	r := newAdviceRig(t, c, 2, 2, map[string]string{lockSetting: "5000"})
	r.hangingJava(0, 30)
	r.member(1, takes(20*time.Millisecond))
	r.awaitMembers(r.treated, 2)
	r.awaitMembers(r.control, 2)
	stop := r.warmUp(10, 40)
	r.follow(r.advice("blocked", "pause: true", `proxy: "pod-0"`, "}}' '{name: "))
	r.undone(stop)
}
