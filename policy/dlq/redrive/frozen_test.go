package redrive

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// This file has runs that stop after they have decided to send a copy, and go on when a rival has ended their intent.

// rivalsTime is enough to take over an intent, and to revoke it.
const rivalsTime = 20 * time.Second

// hookedConn calls beforeWrite with each request.
type hookedConn struct {
	net.Conn
	beforeWrite func(conn net.Conn, request []byte)
}

func (c *hookedConn) Write(request []byte) (int, error) {
	c.beforeWrite(c.Conn, request)
	return c.Conn.Write(request)
}

// startWithHooks begins a run, and returns when it is about to write its fourth copy.
func (r *virtualRig) startWithHooks(dialTime func() time.Duration, beforeFourthCopy func(net.Conn)) (wait func() error) {
	reached := make(chan struct{})
	isFourthCopy := breakAfterCopies(4, forever)
	beforeWrite := func(conn net.Conn, request []byte) {
		if isFourthCopy(request) > 0 {
			close(reached)
			beforeFourthCopy(conn)
		}
	}

	o := r.options()
	o.Client = []kgo.Opt{
		kgo.SeedBrokers(r.cluster.ListenAddrs()...),
		kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if err := contexts.Sleep(ctx, dialTime()); err != nil {
				return nil, err
			}
			conn, err := r.network.DialContext(ctx, network, address)
			return &hookedConn{Conn: conn, beforeWrite: beforeWrite}, err
		}),
	}
	done := make(chan error, 1)
	go func() {
		_, err := Run(r.t.Context(), o)
		done <- err
	}()

	<-reached
	return func() error { return <-done }
}

func dialAtOnce() time.Duration { return 0 }

func TestRivalWithAFilterUsesUpTheSequenceNumberOfAFrozenWrite(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		wait := r.startWithHooks(dialAtOnce, func(net.Conn) { time.Sleep(rivalsTime) })

		r.replay(r.options("offset.in=9,12"), 2)
		r.wantStates(map[string]int{stateReplayed: 5, stateOpen: 15})
		r.check(wait())
		r.wantEachOnce("orders", 20)
	})
}

func TestCopyThatHasWaitedForItsConnectionIsNotSentAfterARevocation(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		var isNextDialSlow atomic.Bool
		wait := r.startWithHooks(func() time.Duration {
			if isNextDialSlow.Swap(false) {
				return rivalsTime
			}
			return 0
		}, func(conn net.Conn) {
			isNextDialSlow.Store(true)
			conn.Close()
		})

		o := r.options()
		o.To = "retry"
		r.replay(o, 17)
		r.check(wait())
		r.wantEachOnce("orders", 3)
	})
}

func TestCopiesArriveAlthoughEachConnectionIsSlowToOpen(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		wait := r.startWithHooks(func() time.Duration { return 2 * lease }, func(conn net.Conn) { conn.Close() })
		r.check(wait())
		r.wantEachOnce("orders", 20)
	})
}

func TestFreezeIsNotTakenForAnOutage(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		wait := r.startWithHooks(dialAtOnce, func(net.Conn) {
			time.Sleep(2 * kafkaread.Timeout)
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotLeaderForPartition, Count: 1})
		})
		r.check(wait())
		r.wantEachOnce("orders", 20)
	})
}

func TestIntentsOfAllPartitionsAreRevokedTogether(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 18, 1)
		r.killAfter(r.options(), 1)
		time.Sleep(2 * abandonedAfter)

		o := r.options()
		o.To = "retry"
		began := time.Now()
		result, err := Run(r.t.Context(), o)
		if took := time.Since(began); err != nil || result.Unsettled() != 0 || took >= 2*revocationWait {
			r.t.Fatalf("got %+v, %v after %v of virtual time; want one wait of %v", result, err, took, revocationWait)
		}
		r.wantStates(map[string]int{stateReplayed: 18})
	})
}
