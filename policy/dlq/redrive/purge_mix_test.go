package redrive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// requestKiller ends a command after some requests.
type requestKiller struct {
	left atomic.Int64
	kill context.CancelFunc
}

func (k *requestKiller) OnBrokerWrite(kgo.BrokerMetadata, int16, int, time.Duration, time.Duration, error) {
	if k.left.Add(-1) == 0 {
		k.kill()
	}
}

// Each record has its fate from the start, by its number. Whatever overlaps or is killed, it must end up there.
func TestPurgesBesideEverythingElse(t *testing.T) {
	t.Parallel()
	fates := []string{stateOpen, stateReplayed, stateDiscarded, stateAccepted, stateUnconfirmed}
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			r := newPurgeRig(t)
			random := rand.New(rand.NewPCG(seed, 0))
			const rounds, perRound = 6, 20
			write := func(round int) {
				for n := round * perRound; n < (round+1)*perRound; n++ {
					fate := fates[n%len(fates)]
					record := dead(n, func(l *letter.Letter) {
						l.Source.Key = []byte(fate)
						l.LimitUnknown = fate == stateUnconfirmed
					})
					batch := []*kgo.Record{record}
					if fate == stateAccepted { // as in a proxy, the note is recent
						batch = append(batch, acceptNote(n, letter.AcceptedLater))
						batch[1].Timestamp = time.Now()
					}
					if err := r.client.ProduceSync(t.Context(), batch...).FirstErr(); err != nil {
						t.Error(err)
					}
				}
			}
			replay := Options{Client: r.opts, Topic: "dlq.orders", Filter: r.filter("key=" + stateReplayed)}
			discard := DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.filter("key=" + stateDiscarded)}

			for round := range rounds {
				var running sync.WaitGroup
				running.Go(func() { write(round) })
				running.Go(func() { Run(t.Context(), replay) }) // the last run must make up for an error
				running.Go(func() { Discard(t.Context(), discard) })
				for range 3 {
					o := r.options([]string{"key=*", "key=discarded", "key=accepted", "key!=accepted"}[random.IntN(4)])
					ctx, kill := context.WithCancel(t.Context())
					killer := &requestKiller{kill: kill}
					killer.left.Store(20 + random.Int64N(70))
					o.Client = append([]kgo.Opt{kgo.WithHooks(killer)}, r.opts...)
					running.Go(func() {
						defer kill()
						if _, err := Purge(ctx, o); err != nil && ctx.Err() == nil {
							t.Error(err)
						}
					})
				}
				running.Wait()
			}

			r.replay("key=" + stateReplayed)
			r.discard("key=" + stateDiscarded)
			r.purge()

			states := r.stateByRecord()
			copies := map[string]int{}
			for _, record := range all(t, r.opts, "orders") {
				copies[string(record.Value)]++
			}
			for n := range rounds * perRound {
				wantState, wantCopies := "", 0
				switch fate := fates[n%len(fates)]; fate {
				case stateOpen, stateUnconfirmed:
					wantState = fate
				case stateReplayed:
					wantCopies = 1
				}
				if got := copies[strconv.Itoa(n)]; states[int64(n)] != wantState || got != wantCopies {
					t.Errorf("record %d: got the state %q and %d copies, want %q and %d", n, states[int64(n)], got, wantState, wantCopies)
				}
			}
			if got := len(r.letters()); got != len(states) {
				t.Errorf("got %d dead letters of %d records, want no duplicate", got, len(states))
			}
		})
	}
}
