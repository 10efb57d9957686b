package simulation

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
)

// This file describes what has really happened. Nothing in it comes from an audit log or from a reader. All durations
// that stand for a time count from truth.Start.

const (
	topic      = "orders"
	group      = "billing"
	dlqTopic   = "dlq.orders"
	auditTopic = "ackproxy.audit"
)

// truth is what has happened up to a time.
type truth struct {
	DeliveryLimit int
	Start         time.Time
	At            time.Duration
	IsFinal       bool       // all records are settled, and nothing has happened for a while
	Records       [][]record // by partition and offset
	Steps         []step     // the steps that have begun, with their real times
	Stalls        []stall
}

// recordState has kfake's numbers.
type recordState int64

const (
	stateWaiting recordState = iota
	stateHeld
	stateAccepted
	stateArchived
)

func (s recordState) String() string {
	return [...]string{"waiting", "held", "accepted", "archived"}[s]
}

// record is the truth about an offset. After a reset of the group, it keeps its state until it is delivered again.
type record struct {
	State         recordState
	ChangedAt     time.Duration
	SettledAt     time.Duration `json:",omitzero"`
	LastAck       string        `json:",omitzero"` // of the latest delivery
	HasFullLetter bool          `json:",omitzero"` // in the DLQ topic
	HasBareLetter bool          `json:",omitzero"`

	// ReplayedAt is the first delivery after the latest reset that found the record settled.
	ReplayedAt  time.Duration `json:",omitzero"`
	WasAccepted bool          `json:",omitzero"` // before a reset
	WasArchived bool          `json:",omitzero"` // before a reset

	History []change
}

// change is an entry in the history of a record.
type change struct {
	At    time.Duration
	What  string
	Count int64 `json:",omitzero"` // the broker's delivery count
}

func (c change) String() string { return fmt.Sprintf("%.3fs %s(%d)", c.At.Seconds(), c.What, c.Count) }

func (r *record) isSettled() bool { return r.State == stateAccepted || r.State == stateArchived }
func (r *record) isLost() bool    { return r.State == stateArchived && !r.HasFullLetter }

// summary names the kind of a record's history.
func (r *record) summary() string {
	parts := []string{r.State.String()}
	for text, applies := range map[string]bool{
		"after " + r.LastAck:      r.LastAck != "",
		"accepted before a reset": r.WasAccepted,
		"archived before a reset": r.WasArchived,
		"full dead letter":        r.HasFullLetter,
		"bare dead letter":        r.HasBareLetter,
	} {
		if applies {
			parts = append(parts, text)
		}
	}
	slices.Sort(parts[1:])
	return strings.Join(parts, ", ")
}

type recordID struct {
	Partition int
	Offset    int64
}

func (id recordID) String() string { return fmt.Sprintf("%s/%d/%d", topic, id.Partition, id.Offset) }

func (t *truth) allRecords() iter.Seq2[recordID, *record] {
	return func(yield func(recordID, *record) bool) {
		for partition, records := range t.Records {
			for offset := range records {
				if !yield(recordID{Partition: partition, Offset: int64(offset)}, &records[offset]) {
					return
				}
			}
		}
	}
}

func (t *truth) countRecords(matches func(*record) bool) (count int64) {
	for _, r := range t.allRecords() {
		if matches(r) {
			count++
		}
	}
	return count
}

// stall is a time in which a partition had waiting records, and no delivery.
type stall struct {
	Partition int
	// CutOffAt has each second of it in which a member ran, and its proxy could not reach the partition's leader.
	CutOffAt []time.Duration
}

// stepKind is an ordinary thing that happens to a queue.
type stepKind string

const (
	stepIdle     stepKind = "idle"     // nothing is produced
	stepBurst    stepKind = "burst"    // many records arrive at once
	stepLeave    stepKind = "leave"    // pods shut down gracefully, and return
	stepCrash    stepKind = "crash"    // pods die, and return
	stepReset    stepKind = "reset"    // all pods stop, the group's offsets are reset, and the pods return
	stepRestart  stepKind = "restart"  // proxies drain, and start again
	stepKill     stepKind = "kill"     // proxies die, and start again with their disks
	stepWipe     stepKind = "wipe"     // proxies die, and start again without their state directories
	stepOutage   stepKind = "outage"   // proxies cannot reach brokers
	stepCut      stepKind = "cut"      // connections are reset, every few seconds
	stepLeader   stepKind = "leader"   // partitions get another leader, which does not know their locks
	stepReboot   stepKind = "reboot"   // brokers are down for a while, and forget their locks
	stepRolling  stepKind = "rolling"  // the brokers shut down gracefully and return, one after the other
	stepDLQDown  stepKind = "dlqdown"  // the DLQ topic takes no records
	stepSlow     stepKind = "slow"     // members need far longer, but less than the lock
	stepHang     stepKind = "hang"     // members need longer than the lock for each batch
	stepStuck    stepKind = "stuck"    // members do nothing until the step ends
	stepReleases stepKind = "releases" // members release a share of the records
	stepRejects  stepKind = "rejects"  // members reject a share of the records
)

var (
	calmSteps = []stepKind{stepIdle, stepBurst}
	// pathFaults can keep an event from a log, or a response from a proxy. A pod that dies takes its connections along.
	pathFaults = []stepKind{stepCrash, stepRestart, stepKill, stepWipe, stepOutage, stepReboot, stepRolling, stepCut}
	// brokerOutages make a broker unreachable.
	brokerOutages = []stepKind{stepOutage, stepReboot, stepRolling}
)

// trigger is an event for which a step waits.
type trigger string

const (
	onLastDelivery trigger = "last-delivery" // a member holds a record for the last time
	onAck          trigger = "ack"           // the broker has an acknowledgement, and has not responded yet
	onReset        trigger = "reset"         // the group's offsets were just reset
	onReplay       trigger = "replay"        // a settled record is delivered again
	onJoin         trigger = "join"          // a pod is about to start
	onIdleStart    trigger = "idle-start"    // the last records have arrived
	onIdleEnd      trigger = "idle-end"      // records are about to arrive again
	onOutage       trigger = "outage"        // brokers have just become unreachable
)

// all stands for every pod, thread or broker.
const all = -1

type step struct {
	Kind    stepKind
	From    time.Duration
	Length  time.Duration
	Trigger trigger       `json:",omitzero"` // if it is set, the step begins with the first such event after From
	Delay   time.Duration `json:",omitzero"` // after the trigger

	Pod, Thread, Broker int     // a step of a proxy concerns the proxy of Pod
	Share               float64 // how severe it is, from 0.1 to 1
	IsSilent            bool    // an outage drops packets; only one end notices a cut; no run reports a wipe
	IsAtClients         bool    // the cut is between pod and proxy
	IsRenamed           bool    `json:",omitzero"` // after the wipe, the proxy has a new name, as in a Deployment
}

func (s step) end() time.Duration { return s.From + s.Length }

func (s step) String() string {
	return fmt.Sprintf("%s %.1fs-%.1fs trigger=%s pod=%d thread=%d broker=%d share=%.1f silent=%t clients=%t renamed=%t",
		s.Kind, s.From.Seconds(), s.end().Seconds(), s.Trigger, s.Pod, s.Thread, s.Broker, s.Share, s.IsSilent,
		s.IsAtClients, s.IsRenamed)
}

// hasStepDuring reports whether a step of one of some kinds overlaps a period.
func (t *truth) hasStepDuring(from, to time.Duration, kinds ...stepKind) bool {
	return slices.ContainsFunc(t.Steps, func(s step) bool {
		return slices.Contains(kinds, s.Kind) && s.From <= to && from <= s.end()
	})
}

func (t *truth) isCalm() bool {
	return !slices.ContainsFunc(t.Steps, func(s step) bool { return !slices.Contains(calmSteps, s.Kind) })
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// check panics, because most of a simulation runs in goroutines that have no test.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
