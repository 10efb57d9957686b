//go:build rules

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The backlog of each partition takes 42 s, so one batch without a limit outlasts the default lock.
const (
	backlogJob          = 700 * time.Millisecond
	backlogPerPartition = 60
	backlogRecords      = 3 * backlogPerPartition
)

// TestRulesSlowStart ends incidents in the ways that can flood a group. No record may run twice.
func TestRulesSlowStart(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	sideBySide(t, map[string]func(*testing.T){
		"resume": func(t *testing.T) { deployAfterPause(t, c, "resume") },
		"for":    func(t *testing.T) { deployAfterPause(t, c, "pause", "--for=10s") },
	})
	sideBySide(t, map[string]func(*testing.T){
		"rate":            func(t *testing.T) { endOfRateLimit(t, c) },
		"last-deliveries": func(t *testing.T) { backlogOfLastDeliveries(t, c) },
		"early-resume":    func(t *testing.T) { resumeBeforeRecovery(t, c) },
	})
}

// slowStartTrial has a group for each client library.
type slowStartTrial struct {
	*rulesRig
	groups [][]*client.Client
	outage string
}

// newSlowStartTrial starts one member of each group under a pause.
func newSlowStartTrial(t *testing.T, c *kafka.Cluster) *slowStartTrial {
	s := &slowStartTrial{rulesRig: newWideRulesRig(t, c, "rules: []", false, 3), outage: filepath.Join(dir(t), "outage")}
	for _, kind := range client.Kinds {
		spec := s.worker(kind, group(t, c, string(kind), kafkaDefaults), 0)
		spec.Work = backlogJob
		spec.Outage = s.outage
		spec.FailFast = true
		s.edit("pause", spec.Group, "--force")
		s.groups = append(s.groups, []*client.Client{start(t, spec)})
	}
	for _, members := range s.groups {
		s.awaitLimit(event.KindLimited, event.ReasonRule, members[0].Group)
	}
	return s
}

// edit runs a command that changes the rules file, and returns when the proxy has the change.
func (r *rulesRig) edit(args ...string) {
	program, err := gateway.PlainProgram()
	noError(r, err)
	args = append(args, "--rules", r.file, "--admin", r.proxy.Admin, "--timeout=1m")
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		r.Fatalf("%v: %v, want success:\n%s", args, err, out)
	}
}

func (s *slowStartTrial) editEach(args ...string) {
	for _, members := range s.groups {
		s.edit(append(args, members[0].Group)...)
	}
}

func (s *slowStartTrial) awaitAcceptedByEach(records int) {
	for _, members := range s.groups {
		what := fmt.Sprint(records, " accepted records of ", members[0].Group)
		testkit.Within(s, 5*time.Minute, what, func() bool { return len(acceptances(members...)) >= records })
	}
}

func (s *slowStartTrial) wantEachOnce(records int) {
	s.awaitAcceptedByEach(records)
	for _, members := range s.groups {
		s.awaitSettled(members[0].Group)
		jobs := 0
		for _, times := range acceptances(members...) {
			jobs += times
		}
		s.Logf("%s: %d jobs for %d records", members[0].Group, jobs, records)
		if jobs != records {
			s.Errorf("%s: want each record once", members[0].Group)
		}
	}
}

// While the backlog drains, the proxy restarts. Then a second member joins behind a proxy with an empty state directory.
func deployAfterPause(t *testing.T, c *kafka.Cluster, endPause ...string) {
	const perPartition = backlogPerPartition + 20 // some are done before the restart
	s := newSlowStartTrial(t, c)
	s.produceTo(perPartition, 0, 1, 2)
	s.editEach(endPause...)
	s.awaitAcceptedByEach(1)
	noError(t, s.proxy.Stop())
	noError(t, s.proxy.Restart(t.Context()))
	second := proxy(t, c, gateway.Options{Args: []string{"--rules", s.file}})
	for i, members := range s.groups {
		spec := members[0].Spec
		spec.Bootstrap = second.Bootstrap()
		spec.ID = "pod-1"
		spec.Log = ""
		s.groups[i] = append(members, start(t, spec))
	}
	s.wantEachOnce(3 * perPartition)
	for _, members := range s.groups {
		if len(acceptances(members[1])) == 0 {
			t.Errorf("%s: the new member has got no record, want a part of the backlog", members[1].Group)
		}
	}
}

func endOfRateLimit(t *testing.T, c *kafka.Cluster) {
	s := newSlowStartTrial(t, c)
	s.edit("rules", "add", `{name: slowly, match: {group: "*", type: fetch}, do: {rate_per_member: 0.5}}`)
	s.editEach("resume", "--no-ease")
	s.produceTo(backlogPerPartition, 0, 1, 2)
	s.awaitAcceptedByEach(3)
	s.edit("rules", "remove", "slowly")
	s.wantEachOnce(backlogRecords)
}

// Brokers send last deliveries singly, so the responses are short for longer than a lock duration.
func backlogOfLastDeliveries(t *testing.T, c *kafka.Cluster) {
	const failed = 20 // in each partition
	s := newSlowStartTrial(t, c)
	s.produceTo(failed, 0, 1, 2)
	for _, members := range s.groups {
		for partition := range s.partitions {
			s.releaseUntilLastDelivery(members[0].Group, partition, failed)
		}
	}
	s.produceTo(backlogPerPartition, 0, 1, 2)
	s.editEach("resume")
	s.wantEachOnce(3*failed + backlogRecords)
	for _, members := range s.groups {
		last := slices.DeleteFunc(acks(time.Time{}, members...), func(e client.Event) bool { return e.DeliveryCount != defaultDeliveryLimit })
		if len(last) != 3*failed {
			t.Errorf("%s has had %d last deliveries, want %d", members[0].Group, len(last), 3*failed)
		}
	}
}

const defaultDeliveryLimit = 5

// releaseUntilLastDelivery goes straight to the broker. The partition must have just so many records.
func (r *rulesRig) releaseUntilLastDelivery(group string, partition int32, records int64) {
	topics, err := r.cluster.Admin().ListTopics(r.Context(), r.topic)
	noError(r, err)
	id := [16]byte(topics[r.topic].ID)
	conn, err := attack.Dial(r.cluster.Nodes[topics[r.topic].Partitions[partition].Leader-1].Client(), "")
	noError(r, err)
	defer conn.Close()
	m := attack.Member{Group: group, ID: fmt.Sprint(partition, "AAAAAAAAAAAAAAAAAAAAg")}
	for range defaultDeliveryLimit - 1 {
		var held int64
		testkit.Within(r, time.Minute, "all records of a partition", func() bool {
			response, err := conn.Ask(m.Fetch(int32(records), attack.Ack{Topic: id, Partition: partition, Last: -1}))
			noError(r, err)
			m.Epoch++
			for _, topic := range response.(*kmsg.ShareFetchResponse).Topics {
				for _, acquired := range topic.Partitions[0].AcquiredRecords {
					held += acquired.LastOffset - acquired.FirstOffset + 1
				}
			}
			return held >= records
		})
		_, err = conn.Ask(m.Acknowledge(attack.Ack{Topic: id, Partition: partition, Last: records - 1, Types: []int8{policy.Release}}))
		noError(r, err)
		m.Epoch++
	}
}

// All work fails at once for a while after the pause. Those Rejects raise the batch size, so the manual advises max_records.
func resumeBeforeRecovery(t *testing.T, c *kafka.Cluster) {
	s := newSlowStartTrial(t, c)
	s.edit("rules", "add", `{name: small, match: {group: "*", type: fetch}, do: {max_records: 3}}`)
	noError(t, os.WriteFile(s.outage, nil, 0o600))
	s.produceTo(backlogPerPartition, 0, 1, 2)
	s.editEach("resume")
	for _, members := range s.groups {
		what := "a Reject of each record by " + members[0].Group
		testkit.Within(t, 3*time.Minute, what, func() bool { return len(acks(time.Time{}, members...)) >= backlogRecords })
	}
	noError(t, os.Remove(s.outage))
	s.produceTo(backlogPerPartition, 0, 1, 2)
	s.wantEachOnce(backlogRecords)
}

// TestRulesSlowStartWithoutBacklog compares groups late in the hour of slow start with groups that no rule has matched.
func TestRulesSlowStartWithoutBacklog(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	t.Run("throughput", func(t *testing.T) { throughputWithoutBacklog(t, c) })
	t.Run("quota", func(t *testing.T) { quotaWithoutBacklog(t, c) })
}

// lightTraffic is the number of records that each member of caughtUpPairs has had.
const lightTraffic = 3

// caughtUpPairs starts two members of each library: one in slow start, and its control. byteRate is their quota, or 0.
func caughtUpPairs(t *testing.T, c *kafka.Cluster, byteRate float64) (r *rulesRig, members []*client.Client) {
	ended := time.Now().Add(-10 * time.Minute).Format(time.RFC3339)
	r = newWideRulesRig(t, c, `rules: [{name: pause, match: {group: "*-paused", type: fetch}, do: {pause: true}, until: "`+ended+`"}]`, false, 3)
	for _, kind := range client.Kinds {
		for _, way := range []string{afterPause, control} {
			spec := r.worker(kind, group(t, c, string(kind)+"-"+way, kafkaDefaults), 0)
			spec.ID = spec.Group
			spec.Mode = client.Implicit
			spec.Work = 0
			if byteRate > 0 {
				r.setByteQuota(spec.ID, byteRate)
			}
			members = append(members, start(t, spec))
		}
	}
	r.produceTo(1, 0, 1, 2)
	for _, m := range members {
		r.awaitAccepted(m, lightTraffic)
	}
	time.Sleep(10 * time.Second) // without a backlog
	return r, members
}

func (r *rulesRig) setByteQuota(clientID string, perSecond float64) {
	quota := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &clientID}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: perSecond}}}
	responses, err := r.cluster.Admin().AlterClientQuotas(r.Context(), []kadm.AlterClientQuotaEntry{quota})
	noError(r, err)
	noError(r, responses[0].Err)
}

// produceLargeBatch writes one batch of 0.9 MB to the first partition.
func (r *rulesRig) produceLargeBatch(records int) {
	cl := r.producer(kgo.ManualFlushing(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range records {
		cl.Produce(r.Context(), kgo.SliceRecord(bytes.Repeat([]byte{'x'}, 900_000/records)), nil)
	}
	noError(r, cl.Flush(r.Context()))
}

// The number of responses stands for the throughput, because times depend on the load of the machine.
func throughputWithoutBacklog(t *testing.T, c *kafka.Cluster) {
	const batches, extraResponses = 20, 30
	r, members := caughtUpPairs(t, c, 0)
	for round := 1; round <= 2; round++ {
		began := time.Now()
		r.produceBatches(batches)
		for _, m := range members {
			r.awaitSettled(m.Group)
		}
		for _, m := range members {
			r.awaitAccepted(m, lightTraffic+round*3*500*batches)
			all := acks(began, m)
			t.Logf("%s: burst %d of %d records takes %v", m.Group, round, len(all), all[len(all)-1].At.Sub(began).Round(100*time.Millisecond))
		}
	}
	noError(t, r.proxy.Stop())
	for pair := range slices.Chunk(members, 2) {
		got, usual := len(r.deliveries(pair[0].Group)), len(r.deliveries(pair[1].Group))
		t.Logf("%s: %d responses, and %d for its control", pair[0].Group, got, usual)
		if got > usual+extraResponses {
			t.Errorf("%s: want at most %d more", pair[0].Group, extraResponses)
		}
	}
}

// The traffic takes 60 % of the quota.
func quotaWithoutBacklog(t *testing.T, c *kafka.Cluster) {
	const batches, records = 20, 200
	r, members := caughtUpPairs(t, c, 1<<20)
	for range batches {
		r.produceLargeBatch(records)
		time.Sleep(1430 * time.Millisecond)
	}
	redelivered := func(m *client.Client) int {
		r.awaitAccepted(m, lightTraffic+batches*records)
		return len(slices.DeleteFunc(acks(time.Time{}, m), func(e client.Event) bool { return e.DeliveryCount == 1 }))
	}
	for pair := range slices.Chunk(members, 2) {
		got, usual := redelivered(pair[0]), redelivered(pair[1])
		t.Logf("%s: %d records were delivered again, and %d of its control; %d responses and %d", pair[0].Group, got, usual,
			len(r.deliveries(pair[0].Group)), len(r.deliveries(pair[1].Group)))
		if got > usual {
			t.Errorf("%s: want no more redeliveries than its control", pair[0].Group)
		}
		if found := r.report(pair[0].Group).Findings; len(found) > 0 {
			t.Errorf("%s has the findings %+v, want none", pair[0].Group, found)
		}
	}
	if status := string(r.read("status")); !strings.Contains(status, "is applying slow start") {
		t.Errorf("want slow start in the status:\n%s", status)
	}
}
