package e2e

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// attackMemory has strangers hold large, unfinished frames and keep them alive: first large ones, then smaller ones for
// the remaining memory. Alice must not notice.
func attackMemory(t *testing.T, r *attackRig) {
	var all sync.WaitGroup
	done := make(chan struct{})
	defer all.Wait()
	defer close(done)
	for _, size := range []int{1 << 20, 128 << 10, 80 << 10} {
		frame := (&attack.Conn{}).Frame(attack.Member{Group: r.group, ID: "x"}.Acknowledge(
			attack.Ack{Topic: r.id, Last: int64(size - 1), Types: attack.Repeat(size, 1)}))
		var sent sync.WaitGroup
		for range 20 {
			c, err := attack.Dial(r.Bootstrap(), stranger)
			if err != nil {
				t.Fatal(err)
			}
			sent.Add(1)
			all.Go(func() { hold(c, frame, sent.Done, done) })
		}
		sent.Wait()
	}
	r.served(t, "connections without credentials")
}

// hold sends a frame without its end, then single bytes at long intervals. The other side may stop reading.
func hold(c *attack.Conn, frame []byte, sent func(), done <-chan struct{}) {
	defer c.Close()
	const kept, patience = 1000, time.Second
	_ = c.SetWriteDeadline(time.Now().Add(patience))
	_, err := c.Write(frame[:len(frame)-kept])
	sent()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for i := len(frame) - kept; i < len(frame)-1 && err == nil; i++ {
		select {
		case <-tick.C:
			_ = c.SetWriteDeadline(time.Now().Add(patience))
			_, err = c.Write(frame[i : i+1])
		case <-done:
			return
		}
	}
}

// attackUnread requests large answers, as clients without rights, and does not read them.
func attackUnread(t *testing.T, r *attackRig) {
	const connections, answers = 5, 16
	names := kmsg.NewPtrMetadataRequest()
	names.Version = 12
	for i := range 1500 { // 0.3 MB
		name := largeName(i)
		names.Topics = append(names.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	frame := (&attack.Conn{}).Frame(names)
	var sending sync.WaitGroup
	for range connections {
		c, err := attack.Dial(r.Bootstrap(), nobody)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetReadBuffer(4096)
		_ = c.SetWriteDeadline(time.Now().Add(3 * time.Second))
		sending.Go(func() { _, _ = c.Write(slices.Repeat(frame, answers)) })
	}
	sending.Wait()
	r.served(t, "connections that do not read their answers")
}

// served has Alice request large Metadata answers, produce a record and reject one.
func (r *attackRig) served(t *testing.T, attackers string) {
	t.Helper()
	lost, slowest := 0, time.Duration(0)
	for range 20 {
		began := time.Now()
		if err := r.largeMetadata(); err != nil {
			lost++
			t.Logf("Alice's Metadata: %v", err)
		}
		slowest = max(slowest, time.Since(began))
	}
	t.Logf("the slowest answer took %v", slowest.Round(time.Millisecond))
	if lost > 0 {
		t.Errorf("%s have cut off %d of 20 of Alice's Metadata answers", attackers, lost)
	}
	r.works(t)
}

// largeMetadata has Alice request a Metadata answer as large as that of 4,000 partitions.
func (r *attackRig) largeMetadata() error {
	c, err := attack.Dial(r.Bootstrap(), alice)
	if err != nil {
		return err
	}
	defer c.Close()
	q := kmsg.NewPtrMetadataRequest()
	q.Version = 12
	const topics = 500
	for i := range topics { // they do not exist: the answer still has their names
		name := largeName(i)
		q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	answer, err := c.Ask(q)
	if err == nil && len(answer.(*kmsg.MetadataResponse).Topics) != topics {
		err = errors.New("topics are missing")
	}
	return err
}

// largeName is a legal name of 207 characters.
func largeName(i int) string { return fmt.Sprintf("orders-%0200d", i) }

// works has Alice produce a record and reject one, which must get its dead letter.
func (r *attackRig) works(t *testing.T) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.Bootstrap()), as(alice))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: r.topic, Value: []byte("one more")}).FirstErr(); err != nil {
		t.Errorf("Alice cannot produce: %v", err)
	}
	before := len(r.letters(t))
	r.rejects(t, 1)
	if got := len(r.awaitLetters(t, before+1)) - before; got != 1 {
		t.Errorf("Alice's Reject has %d letters", got)
	}
}

// unended opens connections that the broker closes because nobody authenticates. Their clients ignore that.
func (r *attackRig) unended(t *testing.T) {
	t.Helper()
	for range 10 {
		c, err := attack.Dial(r.Bootstrap(), stranger)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if err := c.Send(kmsg.NewPtrMetadataRequest()); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(make([]byte, 1)); n != 0 || err != io.EOF {
			t.Fatalf("the broker serves strangers: %d, %v", n, err)
		}
	}
}

// attackSockets waits until ackproxy ends connections whose clients ignore that the broker has closed.
func attackSockets(t *testing.T, r *attackRig) {
	for _, side := range []string{"client", "broker"} {
		testkit.Within(t, 80*time.Second, "ackproxy to give up "+side+" connections that their broker has closed", func() bool {
			text, err := r.Metrics(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return strings.Contains(text, `ackproxy_connections{side="`+side+`"} 0`+"\n")
		})
	}
}
