package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

// variety makes outcomes and leases of every shape from a seed.
type variety struct {
	*rand.Rand
	t testing.TB
}

func (v variety) chance(in int) bool { return v.IntN(in) == 0 }

func (v variety) text() string {
	return []string{"", "plain", "with \"quotes\"\n", "caf\xe9", strings.Repeat("long ", 100)}[v.IntN(5)]
}

func (v variety) code() int16 { return []int16{0, 0, 0, 121, 6, 999}[v.IntN(6)] }

func (v variety) deliveries() (all []policy.Acquisition) {
	next := v.Int64N(5)
	for range 1 + v.IntN([]int{2, 8, 60}[v.IntN(3)]) {
		a := acquired(next, next+v.Int64N(40), int16(1+v.IntN(5)))
		a.Dense = v.chance(2)
		if v.chance(5) {
			a.LockUntil = time.Time{}
		} else if v.chance(5) {
			a.LockUntil = noon.Add(-time.Second)
		}
		all = append(all, a)
		next = a.Last + 1 + v.Int64N(2)
	}

	return all
}

func (v variety) batches() (all []codec.AckBatch) {
	next := v.Int64N(3)
	for range v.IntN([]int{2, 3, 12, 150}[v.IntN(4)]) {
		b := batch(next, next+v.Int64N(12), int8(v.IntN(5)))
		for v.chance(3) && int64(len(b.Types)) <= b.LastOffset-b.FirstOffset ||
			len(b.Types) > 1 && int64(len(b.Types)) <= b.LastOffset-b.FirstOffset {
			b.Types = append(b.Types, byte(v.IntN(5)))
		}
		if v.chance(60) {
			b.Types = [][]byte{nil, make([]byte, 90), {77}}[v.IntN(3)]
		}
		all = append(all, b)
		// a batch may begin with the last offset of the one before
		next = b.LastOffset + []int64{0, 1, 1, 1, 1, 1, 1, 2}[v.IntN(8)]
	}

	return all
}

func (v variety) outcome() *policy.Outcome {
	var parts []part
	for range v.IntN([]int{2, 4, 4, 24}[v.IntN(4)]) {
		parts = append(parts, part{[]codec.UUID{ordersID, otherID}[v.IntN(2)], v.Int32N(6), v.batches()})
	}

	o := claimed(share(v.t, parts...))
	r := &o.Request
	for _, topic := range []codec.UUID{ordersID, otherID} {
		for partition := range int32(6) {
			if v.chance(2) {
				r.Held = append(r.Held, policy.Held{TopicID: topic, Partition: partition, Acquired: v.deliveries()})
			}
			for rows := []int{0, 1, 1, 1, 2}[v.IntN(5)]; rows > 0; rows-- {
				o.Reply.Partitions = append(o.Reply.Partitions, policy.PartitionResult{
					TopicID:      topic,
					Partition:    partition,
					ErrorCode:    v.code(),
					ErrorMessage: v.text(),
				})
			}
		}
	}

	r.Carrier = policy.Carrier(v.IntN(3))
	if v.chance(4) {
		r.SessionEpoch, r.GroupID, r.Software, r.Principal.Claim, r.Conn.Certificate, r.Conn.LoadBalancer = -1,
			[]byte(v.text()), v.text(), v.text(), v.text(), v.text()
	}
	if v.chance(10) {
		r.Decode, r.Problem, o.Note = codec.Tolerated,
			&codec.Problem{Reason: v.text(), At: 7, Field: v.text()}, v.text()
	}
	if v.chance(20) {
		o.Kind = policy.Kind(v.IntN(5))
	}

	switch v.IntN(12) {
	case 0:
		o.Reply.State = policy.ReplyState(1 + v.IntN(2))
	case 1:
		o.Reply.ErrorCode, o.Reply.ErrorMessage = 122, v.text()
	case 2:
		o.Reply = policy.Reply{}
	}

	if v.chance(2) {
		v.decide(o)
	}
	return o
}

func (v variety) decide(o *policy.Outcome) {
	d := &policy.Decision{}
	if v.chance(2) {
		d = randomDecision(v.t, v.Rand, &o.Request, 1+v.IntN(4))
	}

	o.Decision = d
	for range v.IntN(3) {
		step := policy.Step{Policy: fmt.Sprint("policy-", v.IntN(3)), Reason: v.text(), Took: time.Millisecond}
		if v.chance(3) {
			step.Err, step.Failed = errors.New(v.text()), policy.FailureMode(v.IntN(3))
		}
		d.Trail = append(d.Trail, step)
	}

	for range v.IntN(3) {
		d.Replies = append(d.Replies, policy.ReplyEdit{
			TopLevel:  v.chance(4),
			TopicID:   ordersID,
			Partition: v.Int32N(6),
			ErrorCode: 56,
			Message:   v.text(),
		})
	}

	for offset := range int64(v.IntN(2) * v.IntN(200)) {
		d.DeadLetters = append(d.DeadLetters, policy.DeadLetter{
			TopicID:   ordersID,
			Partition: int32(offset / 70),
			First:     2 * offset,
			Last:      2*offset + v.Int64N(2),
			Topic:     "dlq",
			Spooled:   v.chance(20),
			Payload:   "full",
			Policy:    "dlq",
		})
	}

	if v.chance(5) {
		d.Close, d.Gone, d.Refused, d.DelayReply = policy.Close(v.IntN(5)), v.chance(3), v.chance(4),
			time.Duration(v.IntN(2))*time.Second
	}
}

func (v variety) tell(a *Auditor) {
	d := delivery(v.deliveries()...)
	switch v.IntN(8) {
	case 0:
		d.Markers = []int64{v.Int64N(50), v.Int64N(500)}
		a.Delivered(&d)
	case 1:
		a.Lapsed(&policy.Lapse{Delivery: d, Why: policy.LapseReason(v.IntN(7))})
	case 2:
		a.DeadLettered(policy.DeadLetterReport{
			Group:         v.text(),
			Member:        v.text(),
			SourceTopic:   v.text(),
			DeliveryCount: int16(v.IntN(3)),
			DeadLetter: policy.DeadLetter{
				TopicID:       ordersID,
				First:         7,
				Last:          9,
				Topic:         "dlq",
				Payload:       "unavailable",
				PayloadReason: v.text(),
			},
		})
	default:
		o := v.outcome()
		if o.Kind == policy.Acknowledgement && intend(a, o) == nil && v.chance(10) {
			o.Withhold("audit", errors.New("another journal is full")) // the decision changes after the intent
		}
		a.Observe(o)
	}
}

// TestLinesOfTheRelease: varied events have the same lines as in 603c00e, byte for byte, with and without a journal.
// That release has computed the hashes with this test. With -update, the test also leaves the lines in the temporary
// directory.
func TestLinesOfTheRelease(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	path := filepath.Join("testdata", "varied.sha256")
	want, _ := os.ReadFile(path)
	for _, journalled := range []bool{false, true} {
		var got strings.Builder
		for seed := range uint64(12) {
			cfg := Config{DeliveryLimit: 5}
			if journalled {
				cfg.StateDir = t.TempDir()
			}

			lines, _ := logged(t, cfg, func(a *Auditor) {
				v := variety{rand.New(rand.NewPCG(seed, 1)), t}
				for range 60 {
					v.tell(a)
				}
			})

			text := []byte(strings.Join(lines, "\n"))
			fmt.Fprintf(&got, "seed %d: %d lines, %x\n", seed, len(lines), sha256.Sum256(text))
			if *update {
				os.WriteFile(filepath.Join(os.TempDir(), fmt.Sprint("varied-", seed, ".jsonl")), text, 0o600)
			}
		}

		if *update {
			want = []byte(got.String())
			os.WriteFile(path, want, 0o644)
		}
		if got.String() != string(want) {
			t.Errorf("with a journal: %v; got\n%swant\n%s", journalled, &got, want)
		}
	}
}
