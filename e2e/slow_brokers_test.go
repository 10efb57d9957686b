//go:build slowbrokers

package e2e

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

func TestSlowBrokersAfterStall(t *testing.T) {
	t.Parallel()
	for _, consumers := range []int{5, 15} {
		t.Run(fmt.Sprint(consumers), func(t *testing.T) {
			r := newSlowRig(t, oneBroker)
			r.startConsumers(consumers, 0)
			direct := r.stall("direct", r.direct)
			for _, consumer := range r.direct { // the two kinds of consumers must not share the broker's queue
				noError(t, consumer.Kill())
			}

			r.relays[0].SetDelays(slowrelay.Delays{})
			r.startConsumers(0, consumers)
			stalledAt := time.Now()
			if proxied := r.stall("with sidecars", r.proxied); proxied > 2*direct {
				t.Errorf("consumers with sidecars recover after %v, want at most twice %v", proxied, direct)
			}
			r.awaitWrites(stalledAt.Add(20 * time.Second))
		})
	}
}

func (r *slowRig) stall(name string, consumers []*client.Client) time.Duration {
	relay := r.relays[0]
	stalledAt, before := time.Now(), relay.Connections()
	relay.SetDelays(slowrelay.Delays{StalledUntil: stalledAt.Add(20 * time.Second), Accept: 300 * time.Millisecond})
	relay.CloseConnections()

	recovery := r.awaitRecords(consumers, stalledAt)
	r.Logf("%s: back after %v and %d connections", name, recovery, relay.Connections()-before)
	return recovery
}

func TestSlowBrokersKeepWorking(t *testing.T) {
	t.Parallel()
	withSASL := threeBrokers
	withSASL.Users = "app"
	for name, c := range map[string]struct {
		shape  kafka.Options
		delays slowrelay.Delays
	}{
		"handshakes-7s":      {oneBroker, slowrelay.Delays{Handshake: 7 * time.Second}},
		"handshakes-7s-open": {oneBroker, slowrelay.Delays{Handshake: 7 * time.Second}},
		"responses-7s":       {oneBroker, slowrelay.Delays{Response: 7 * time.Second}},
		"responses-15s":      {oneBroker, slowrelay.Delays{Response: 15 * time.Second}},
		"one-of-three":       {withSASL, slowrelay.Delays{Response: 7 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSlowRig(t, c.shape)
			r.startConsumers(1, 1)
			relay := r.relays[0]
			defer relay.SetDelays(slowrelay.Delays{})

			faultAt, before := time.Now(), relay.Connections()
			directBefore, proxiedBefore := r.direct[0].Settled(), r.proxied[0].Settled()
			relay.SetDelays(c.delays)
			if name == "handshakes-7s" {
				relay.CloseConnections()
			}
			r.wantReadyFor(100 * time.Second)

			direct, proxied := r.direct[0].Settled()-directBefore, r.proxied[0].Settled()-proxiedBefore
			t.Logf("direct: %d records in 100 s, the first after %v", direct, r.awaitRecords(r.direct, faultAt))
			t.Logf("with a sidecar: %d records, the first after %v", proxied, r.awaitRecords(r.proxied, faultAt))
			t.Logf("%d connections", relay.Connections()-before)
			if 3*proxied < 2*direct {
				t.Errorf("got %d records with a sidecar, want at least two thirds of the direct %d", proxied, direct)
			}
			r.awaitWrites(faultAt.Add(3 * time.Second))
		})
	}
}

func TestSlowBrokersGetFewHandshakes(t *testing.T) {
	t.Parallel()
	for _, process := range []string{"proxy", "live"} {
		t.Run(process, func(t *testing.T) {
			r := newSlowRig(t, oneBroker)
			sidecar := r.startSidecar()
			time.Sleep(15 * time.Second) // the start has connections of its own
			if process == "live" {
				noError(t, sidecar.Stop())
				live := r.startLive()
				defer func() {
					if !live.Running() {
						t.Error("live has exited, want it to keep running")
					}
				}()
				time.Sleep(15 * time.Second)
			}

			relay := r.relays[0]
			for _, delays := range []slowrelay.Delays{
				{Handshake: time.Hour}, {Handshake: 7 * time.Second}, {Response: 15 * time.Second},
			} {
				relay.SetDelays(delays)
				relay.CloseConnections()
				time.Sleep(time.Minute)
				before := relay.Connections()
				time.Sleep(time.Minute)

				handshakes := relay.Connections() - before
				t.Logf("handshakes of %v, responses of %v: %d in the second minute", delays.Handshake, delays.Response, handshakes)
				if handshakes > 20 {
					t.Errorf("got %d handshakes, want at most 20", handshakes)
				}
			}
			relay.SetDelays(slowrelay.Delays{})
		})
	}
}

func (r *slowRig) startLive() *kafka.Process {
	program := *slowProgram
	if program == "" {
		var err error
		program, err = gateway.Program()
		noError(r.T, err)
	}
	args := []string{"live", "-c", r.config, "--from", "kafka:audit", "--admin", testkit.UnusedAddress(r)}
	live, err := kafka.Start(program, args, kafka.ProcessOptions{Output: io.Discard})
	noError(r.T, err)
	r.Cleanup(func() { live.Kill() })
	return live
}
