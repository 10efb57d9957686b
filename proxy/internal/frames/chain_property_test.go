package frames

import (
	"context"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

// decider is a policy made from a function.
type decider func(r *policy.Request) policy.Verdict

func (decider) Name() string { return "decider" }

func (decider) Traits() policy.Traits { return policy.Traits{} }

func (d decider) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	return d(r), nil
}

func chainOf(t *testing.T, d decider) *policy.Chain {
	t.Helper()
	c, err := policy.NewChain(policy.Member{Policy: d, OnFailure: policy.FailForward})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestChainAndRewriteAgree: every decision of a chain can be written, and reading the result gives the same decision.
// The chain and the rewrite code each read the request on their own. If they disagreed, a connection would be closed
// because of a policy.
func TestChainAndRewriteAgree(t *testing.T) {
	edited := 0
	seeds := testenv.Rounds(3000, 900)
	for seed := range uint64(seeds) {
		g := newGen(seed)
		frame, body := g.request()
		was := decodeRequest(g.carrier, frame[body:], g.version)
		if odd(was.topics) {
			continue
		}

		req := &policy.Request{}
		ReadRequest(req, g.carrier, frame, body, g.version)
		req.APIVersion, req.Frame = g.version, frame
		chain := chainOf(t, func(r *policy.Request) (v policy.Verdict) {
			for _, p := range r.Partitions {
				for _, a := range p.Ranges {
					if g.one(3) {
						continue
					}

					e := policy.Edit{
						TopicID:   p.TopicID,
						Partition: p.Index,
						First:     a.First,
						Last:      a.Last,
						Action:    policy.Action(g.IntN(2)),
						Type:      int8(1 + 2*g.IntN(2)),
					}

					if g.one(2) {
						e.Last = a.First + (a.Last-a.First)/2
					}
					v.Edits = append(v.Edits, e)
				}
			}

			return v
		})

		d := chain.Decide(context.Background(), req, nil)
		for _, step := range d.Trail {
			if step.Err != nil {
				t.Fatalf("seed %d: %v", seed, step.Err)
			}
		}

		out, err := RewriteRequest(frame, body, g.version, g.carrier, d)
		if err == nil {
			err = checkRequest(g, d, was, frame, out, body)
		}
		if err != nil {
			t.Fatalf("seed %d, %s v%d: %v\n%x\n%+v", seed, g.carrier, g.version, err, frame, d)
		}
		if d.Edited() {
			edited++
		}
	}

	if edited < seeds/3 {
		t.Errorf("edited requests: got %d, want at least %d", edited, seeds/3)
	}
}

// odd reports whether an offset is negative. The model treats such a batch as malformed, but policies do not.
func odd(topics codec.Array[codec.AckTopic]) bool {
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			for b := range p.Batches.All() {
				if b.FirstOffset < 0 {
					return true
				}
			}
		}
	}
	return false
}

// The two might disagree about an offset that two batches share, and about a later entry without batches.
func TestChainAndRewriteAtTheEdges(t *testing.T) {
	withhold := func(r *policy.Request) (v policy.Verdict) {
		for _, p := range r.Partitions {
			v.Edits = append(v.Edits, policy.Edit{
				TopicID:   p.TopicID,
				Partition: p.Index,
				First:     0,
				Last:      4,
				Action:    policy.Withhold,
			})
		}
		return v
	}

	for name, batches := range map[string][]codec.AckBatch{
		"shared offset":            {batchOf(0, 4, 1), batchOf(4, 9, 3)},
		"shared by three":          {batchOf(0, 4, 1), batchOf(4, 4, 2), batchOf(4, 9, 3)},
		"shared, type each offset": {batchOf(3, 4, 1, 2), batchOf(4, 6, 3, 3, 1)},
		"from -1":                  {batchOf(-1, 9, 1)},
	} {
		frame, body := acknowledge(batches...)
		req := &policy.Request{}
		ReadRequest(req, policy.ShareAcknowledge, frame, body, 2)
		req.APIVersion, req.Frame = 2, slices.Clone(frame)

		d := chainOf(t, withhold).Decide(context.Background(), req, nil)
		if !d.Edited() {
			t.Errorf("%s: not edited: %+v", name, d)
			continue
		}
		if _, err := RewriteRequest(frame, body, 2, policy.ShareAcknowledge, d); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
