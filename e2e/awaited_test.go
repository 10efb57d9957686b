package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// holder is a member that holds one record when ackproxy gets the signal to stop.
type holder struct {
	attack.Member
	*attack.Conn
	gate   *gateway.Gateway
	broker *kafka.Node
	topic  [16]byte
	offset int64
	ended  <-chan struct{} // closed when ackproxy has ended
}

// never is a drain.timeout that no test reaches. If ackproxy ends earlier, it did not wait for the timeout.
const never = "1h"

// TestAwaited: when ackproxy stops, it waits for a member that holds a record, but not longer than drain.timeout.
func TestAwaited(t *testing.T) {
	c := exclusiveCluster(t, secured) // it freezes and kills the broker
	t.Run("members", func(t *testing.T) {
		for _, w := range []wait{
			{name: "works for 5 s", lock: 30 * time.Second, timeout: never, do: works},
			{name: "works while new connections hang", lock: time.Minute, timeout: never, do: works, crowded: true},
			{name: "never acknowledges", lock: 3 * time.Second, timeout: never},
			{name: "never acknowledges, and its lock is long", lock: time.Minute, timeout: "2s", cut: true},
			{name: "renews for ever", lock: 10 * time.Second, timeout: "12s", do: renews, cut: true},
			{name: "a second signal", lock: time.Minute, timeout: never, do: signalled, cut: true, status: "exit status 1"},
		} {
			t.Run(w.name, func(t *testing.T) {
				t.Parallel()
				w.run(t, c)
			})
		}
	})
	for _, w := range []wait{
		{name: "the broker hangs", lock: time.Minute, timeout: "3s", do: stopped, cut: true},
		{name: "the broker is gone", lock: time.Minute, timeout: never, do: killed},
	} {
		t.Run(w.name, func(t *testing.T) { w.run(t, c) })
		if err := c.Ready(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
}

// wait is a case: what happens while ackproxy drains, and whether it has to cut off the member.
type wait struct {
	name    string
	lock    time.Duration // the lock duration of the record
	timeout string        // drain.timeout
	do      func(*testing.T, *holder)
	cut     bool
	crowded bool   // during the drain, the broker answers only on open connections
	status  string // the exit status of ackproxy; "": 0
}

func (w wait) run(t *testing.T, c *kafka.Cluster) {
	h := newHolder(t, c, w)
	done, stopped := make(chan struct{}), make(chan error, 1)
	h.ended = done
	go func() {
		stopped <- h.gate.Stop()
		close(done)
	}()
	if w.do != nil {
		w.do(t, h)
	}
	if err := <-stopped; (err != nil) != (w.status != "") || err != nil && !strings.Contains(err.Error(), w.status) {
		t.Errorf("ackproxy ended with %v", err)
	}
	if cut := strings.Contains(h.gate.Logs(1000), "still open at the end of the drain"); cut != w.cut {
		t.Errorf("cut off: %v", cut)
	}
}

// newHolder starts an ackproxy and has a member acquire a record through it.
func newHolder(t *testing.T, c *kafka.Cluster, w wait) *holder {
	name := "wait-" + strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, w.name)
	h := &holder{Member: attack.Member{Group: name, ID: "AAAAAAAAAAAAAAAAAAAAAA"}, broker: c.Nodes[0]}
	var err error
	if h.topic, err = c.CreateTopic(t.Context(), name, 1); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(c.ShareGroup(t.Context(), name, map[string]string{"share.record.lock.duration.ms": fmt.Sprint(w.lock.Milliseconds())}),
		c.Produce(t.Context(), name, 1, 1), c.Allow(t.Context(), kadm.NewACLs().Allow("User:"+alice).AllowHosts().
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead, kadm.OpDescribe).Topics(name).Groups(name))); err != nil {
		t.Fatal(err)
	}
	settings, upstream := "drain: {timeout: "+w.timeout+"}", c.Bootstrap()
	if w.crowded {
		var hangs atomic.Bool
		defer hangs.Store(true)
		settings += "\nupstream: {dial_timeout: 3s}"
		upstream = hangingRelay(t, upstream, &hangs)
	}
	h.gate = proxy(t, c, gateway.Options{Upstream: upstream, Args: attackConfig(t, c, settings, "")})
	if h.Conn, err = attack.Dial(h.gate.Bootstrap(), alice); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	if err := h.Join(h.Member, name); err != nil {
		t.Fatal(err)
	}
	if h.offset, err = h.Acquire(&h.Member, h.topic, 1); err != nil {
		t.Fatal(err)
	}
	return h
}

// hangingRelay returns the address of a relay to a broker. While hangs is set, new connections get no answer.
func hangingRelay(t *testing.T, broker string, hangs *atomic.Bool) string {
	relay, err := tap.Forward("127.0.0.1:0", broker, func(client, server *net.TCPConn) {
		if hangs.Load() {
			io.Copy(io.Discard, client)
			return
		}
		go func() {
			io.Copy(server, client)
			server.Close()
		}()
		io.Copy(client, server)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { relay.Close() })
	return relay.Addr().String()
}

// acknowledges acknowledges the record with a type and returns the broker's answer.
func (h *holder) acknowledges(kind int8) error {
	q := h.Acknowledge(attack.Ack{Topic: h.topic, First: h.offset, Last: h.offset, Types: []int8{kind}}).(*kmsg.ShareAcknowledgeRequest)
	q.IsRenewAck = kind == renew
	answer, err := h.Ask(q)
	if err != nil {
		return err
	}
	h.Epoch++
	if code := attack.Code(answer, h.topic); code != 0 {
		return fmt.Errorf("error code %d", code)
	}
	return nil
}

func works(t *testing.T, h *holder) {
	select {
	case <-time.After(5 * time.Second): // the time that the record's work takes
	case <-h.ended:
		t.Error("ackproxy did not wait")
	}
	if err := h.acknowledges(accept); err != nil {
		t.Error(err)
	}
}

func renews(_ *testing.T, h *holder) {
	for {
		select {
		case <-time.After(time.Second):
			_ = h.acknowledges(renew) // fails when the connection is cut
		case <-h.ended:
			return
		}
	}
}

func signalled(t *testing.T, h *holder) {
	testkit.Within(t, time.Minute, "the first signal to be taken", func() bool { return strings.Contains(h.gate.Logs(1000), `"message":"draining`) })
	time.Sleep(100 * time.Millisecond) // an earlier signal would count as the first one
	if err := syscall.Kill(h.gate.PID(), syscall.SIGTERM); err != nil {
		t.Error(err)
	}
}

// killed kills the broker. Its locks are gone.
func killed(t *testing.T, h *holder) {
	if err := h.broker.Kill(); err != nil {
		t.Error(err)
	}
	<-h.ended
	if err := h.broker.Start(); err != nil {
		t.Error(err)
	}
}

// stopped freezes the broker: its connections stay open, but it answers nothing.
func stopped(t *testing.T, h *holder) {
	if err := syscall.Kill(-h.broker.PID(), syscall.SIGSTOP); err != nil {
		t.Error(err)
	}
	testkit.Within(t, time.Minute, "no answer", func() bool { return h.acknowledges(renew) != nil }) // the threads of the broker stop one by one
	<-h.ended
	if err := syscall.Kill(-h.broker.PID(), syscall.SIGCONT); err != nil {
		t.Error(err)
	}
}
