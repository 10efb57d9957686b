package e2e

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// number reads a number from an environment variable.
func number(t *testing.T, name string, otherwise int) int {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("%s is %q, want a whole number of at least 1", name, s)
	}
	return n
}

// redrive starts the program and returns the path of its log.
func redrive(t *testing.T, c *kafka.Cluster, topic string, further ...string) (p *kafka.Process, log string) {
	t.Helper()
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	out, err := os.CreateTemp(dir(t), "redrive-*.log")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Close() })
	args := append([]string{"dlq", "redrive", "--bootstrap", c.Bootstrap(), "--topic", topic}, further...)
	if p, err = kafka.Start(program, args, kafka.ProcessOptions{Output: out}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p, out.Name()
}

// onceBack checks the redriven records: each of n records is in its partition exactly once more, unchanged.
func onceBack(t *testing.T, ctx context.Context, c *kafka.Cluster, topic string, n int) {
	t.Helper()
	all, err := deadletter.Read(ctx, c.Bootstrap(), topic)
	if err != nil {
		t.Fatal(err)
	}
	back, ids := map[string]int{}, map[string]bool{}
	for _, r := range all {
		if id, is := deadletter.Header(r, "ackproxy.dlq.id"); is {
			back[fmt.Sprint(r.Partition, " ", string(r.Value))]++
			ids[id] = true
			if hops, _ := deadletter.Header(r, "ackproxy.dlq.hops"); hops != "1" || len(r.Headers) != 2 || r.Key != nil {
				t.Fatalf("a redriven record has key %q and headers %q", r.Key, r.Headers)
			}
		}
	}
	missing, more := 0, 0
	for _, r := range all[:len(all):len(all)] {
		if _, is := deadletter.Header(r, "ackproxy.dlq.id"); is {
			continue
		}
		switch times := back[fmt.Sprint(r.Partition, " ", string(r.Value))]; {
		case times == 0:
			missing++
		case times > 1:
			more += times - 1
		}
	}
	t.Logf("%d letters: %d are back, %d are not, %d too often", n, len(ids), missing, more)
	if len(all) != 2*n || len(ids) != n || missing > 0 || more > 0 {
		t.Errorf("%d records, want %d", len(all), 2*n)
	}
}

// twice checks the dead letters of records that were rejected, redriven and rejected again.
func twice(t *testing.T, ctx context.Context, c *kafka.Cluster, topic string) {
	t.Helper()
	all, err := deadletter.Read(ctx, c.Bootstrap(), "dlq."+topic)
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, r := range all {
		hops, _ := deadletter.Header(r, "ackproxy.dlq.hops")
		if hops == "1" {
			continue
		}
		seen++
		names := map[string]bool{}
		for _, h := range r.Headers {
			if names[h.Key] {
				t.Fatalf("%s stands there twice: %q", h.Key, r.Headers)
			}
			names[h.Key] = true
		}
		if at, _ := deadletter.Header(r, "__dlq.errors.offset"); hops != "2" || at == "" {
			t.Fatalf("hops %s, offset %q", hops, at)
		}
	}
	if seen < 100 {
		t.Errorf("%d letters of records that were redriven, want 100", seen)
	}
}

// deadLetters returns the flags of a proxy that writes dead letters to the same cluster.
func deadLetters(t *testing.T, c *kafka.Cluster, keepRecords string, further map[string]any) []string {
	t.Helper()
	args, err := deadletter.Configure(dir(t), c.Bootstrap(), keepRecords, further)
	if err != nil {
		t.Fatal(err)
	}
	return args
}

// TestRedriveTwice: two redrives at the same time both succeed, and each record comes back once. If it is rejected again,
// its dead letter has one set of headers, and one more hop.
func TestRedriveTwice(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	ctx := within(t, time.Minute)
	name, _ := topic(t, c)
	if _, err := c.CreateTopic(ctx, "dlq."+name, partitions); err != nil {
		t.Fatal(err)
	}
	const each = 200
	if err := c.Produce(ctx, name, partitions, each); err != nil {
		t.Fatal(err)
	}
	p := proxy(t, c, gateway.Options{Args: deadLetters(t, c, "", nil)})
	reject := deadletter.Consumer{Bootstrap: p.Bootstrap(), Group: group(t, c, "g", nil), Topic: name}
	if _, err := reject.Settle(ctx, partitions*each); err != nil {
		t.Fatal(err)
	}
	slow, slowLog := redrive(t, c, "dlq."+name, "--rate", "50")
	testkit.Eventually(t, "the first redrive to have begun", func() bool {
		all, err := deadletter.Read(ctx, c.Bootstrap(), name)
		return err == nil && len(all) > partitions*each
	})
	fast, fastLog := redrive(t, c, "dlq."+name)
	if err := fast.Wait(ctx); err != nil {
		t.Errorf("the second redrive: %v\n%s", err, kafka.Tail(fastLog, 5))
	}
	if err := slow.Wait(ctx); err != nil {
		t.Errorf("the first redrive: %v\n%s", err, kafka.Tail(slowLog, 5))
	}
	onceBack(t, ctx, c, name, partitions*each)

	reject.Poll = 50
	if _, err := reject.Settle(ctx, 100); err != nil {
		t.Fatal(err)
	}
	twice(t, ctx, c, name)
}

// TestRedriveOlder repeats a redrive with a minimum age while records are rejected. Each record reaches the other topic
// once. No dead letter is skipped for good because it was too young.
func TestRedriveOlder(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	ctx := within(t, time.Minute)
	name, _ := topic(t, c)
	for _, other := range []string{"dlq." + name, name + ".again"} {
		if _, err := c.CreateTopic(ctx, other, partitions); err != nil {
			t.Fatal(err)
		}
	}
	const each, rounds = 50, 4
	p := proxy(t, c, gateway.Options{Args: deadLetters(t, c, "", nil)})
	reject := deadletter.Consumer{Bootstrap: p.Bootstrap(), Group: group(t, c, "g", nil), Topic: name}
	again := func() string {
		r, log := redrive(t, c, "dlq."+name, "--filter", "older=2s", "--to", name+".again", "--ignore-groups")
		if err := r.Wait(ctx); err != nil {
			t.Fatalf("redrive: %v\n%s", err, kafka.Tail(log, 5))
		}
		return kafka.Tail(log, 20)
	}
	stayed := false
	var said []string
	for range rounds {
		if err := c.Produce(ctx, name, partitions, each); err != nil {
			t.Fatal(err)
		}
		if _, err := reject.Settle(ctx, partitions*each); err != nil {
			t.Fatal(err)
		}
		said = append(said, again())
		stayed = stayed || strings.Contains(said[len(said)-1], "left for a later run")
	}
	if !stayed {
		t.Errorf("no letter was too young: %q", said)
	}
	for strings.Contains(again(), "left for a later run") { // until all are old enough
	}
	back, err := deadletter.Read(ctx, c.Bootstrap(), name+".again")
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for _, r := range back {
		id, _ := deadletter.Header(r, "ackproxy.dlq.id")
		ids[id] = true
	}
	if n := rounds * partitions * each; len(back) != n || len(ids) != n {
		t.Errorf("%d records of %d letters came, want %d", len(back), len(ids), n)
	}
}

// TestRedriveAgain: a redrive right after another one finds nothing to do, and does not wait for the records that the
// first one brought back.
func TestRedriveAgain(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	ctx := within(t, 2*time.Minute)
	name, _ := topic(t, c)
	if _, err := c.CreateTopic(ctx, "dlq."+name, partitions); err != nil {
		t.Fatal(err)
	}
	const rounds, each = 10, 18
	for round := range rounds {
		var letters []*kgo.Record
		for i := range each {
			letters = append(letters, &kgo.Record{Topic: "dlq." + name, Partition: int32(i % partitions), Value: []byte(strconv.Itoa(round*each + i)),
				Headers: []kgo.RecordHeader{{Key: "__dlq.errors.topic", Value: []byte(name)}}})
		}
		if err := c.Client().ProduceSync(ctx, letters...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{each, 0} {
			r, log := redrive(t, c, "dlq."+name)
			if err := r.Wait(ctx); err != nil || !strings.Contains(kafka.Tail(log, 20), fmt.Sprintf("Replayed %d ", want)) {
				t.Fatalf("round %d, %d to bring back: %v\n%s", round, want, err, kafka.Tail(log, 5))
			}
		}
	}
	if all, err := deadletter.Read(ctx, c.Bootstrap(), name); err != nil || len(all) != rounds*each {
		t.Errorf("%d records are back, want %d: %v", len(all), rounds*each, err)
	}
}
