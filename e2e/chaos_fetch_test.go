package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// damageSegment overwrites the length of the first batch in partition 0 with zeros, until the test ends.
func damageSegment(t *testing.T, c *kafka.Cluster, topic string) {
	t.Helper()
	const lengthAt = 8
	segment, err := os.OpenFile(filepath.Join(c.Dir, "n1", "data", topic+"-0", "00000000000000000000.log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	length := make([]byte, 4)
	if _, err := segment.ReadAt(length, lengthAt); err != nil {
		t.Fatal(err)
	}
	write := func(value []byte) {
		if _, err := segment.WriteAt(value, lengthAt); err != nil {
			t.Error(err)
		}
	}
	write(make([]byte, len(length)))
	t.Cleanup(func() {
		write(length)
		segment.Close()
	})
}

// firstPollError waits for the first error that the application gets from a poll. It leaves out the name of the topic.
func firstPollError(t *testing.T, c *client.Client) string {
	t.Helper()
	at := -1
	testkit.Eventually(t, "an error from a poll", func() bool {
		at = slices.IndexFunc(c.Events(), func(e client.Event) bool { return e.Event == "poll_error" })
		return at >= 0
	})
	return strings.ReplaceAll(*c.Events()[at].Error, c.Topic, "TOPIC")
}

// TestChaosFetchError compares the fault fetch_error with a damaged segment, which a control group reads without a proxy.
func TestChaosFetchError(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka and three clients")
	const records = 60 // in each of two partitions
	c := sharedCluster(t, oneBroker)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, topic := range []string{"fetch-damaged", "fetch-intact"} {
		_, err := c.CreateTopic(t.Context(), topic, 2)
		check(err)
		check(c.Produce(t.Context(), topic, 2, records))
	}
	damageSegment(t, c, "fetch-damaged")

	g := proxy(t, c, gateway.Options{Args: []string{"--allow-chaos"}})
	scenario := filepath.Join(t.TempDir(), "corrupt.yaml")
	check(os.WriteFile(scenario, []byte("rules: [{name: corrupt, match: {api: ShareFetch, topic: fetch-intact, partitions: 0}, do: {fetch_error: CORRUPT_MESSAGE}}]"), 0o600))
	program, err := gateway.Program()
	check(err)
	chaos := func(t *testing.T, args ...string) {
		t.Helper()
		if err := kafka.Run(t.Context(), program, slices.Concat([]string{"chaos"}, args, []string{"--admin", g.Admin})...); err != nil {
			t.Fatal(err)
		}
	}

	for _, kind := range client.Kinds {
		t.Run(string(kind), func(t *testing.T) {
			// If the error is already buffered, Java's poll throws before it sends the pending acknowledgements.
			mode := client.Explicit
			if kind == client.Java {
				mode = client.ExplicitSync
			}
			consume := func(id, bootstrap, topic string) *client.Client {
				return start(t, client.Spec{
					Kind: kind, ID: id, Bootstrap: bootstrap, Topic: topic, Group: group(t, c, id, nil),
					Mode: mode, Work: time.Millisecond, MaxPoll: 10, RecordLimit: true, PollErrors: true,
				})
			}
			direct := consume("direct", c.Bootstrap(), "fetch-damaged")
			want := firstPollError(t, direct)
			direct.Kill()

			chaos(t, "arm", scenario, "--for", "30m", "--ratio", "1", "--times", "100000")
			proxied := consume("proxied", g.Bootstrap(), "fetch-intact")
			got := firstPollError(t, proxied)
			t.Logf("\ndamaged segment: %s\nfault:           %s", want, got)
			if got != want {
				t.Error("want the same error")
			}
			testkit.Eventually(t, "the last record of the other partition, while the fault is armed", func() bool {
				return slices.ContainsFunc(proxied.Events(), func(e client.Event) bool { return e.Event == "ack" && e.Partition == 1 && e.Offset == records-1 })
			})
			chaos(t, "off")
			testkit.Eventually(t, "all records to be accepted", func() bool { return proxied.Settled() == 2*records })
			for _, e := range proxied.Events() {
				if e.Event == "ack" && e.DeliveryCount != 1 || e.Event == "result" && e.Error != nil {
					t.Errorf("got %+v, want only first deliveries and successful acknowledgements", e)
				}
			}
		})
	}

	faults := map[string]int{}
	for _, e := range audited(t, g) {
		if slices.ContainsFunc(e.Policy, func(a event.Action) bool { return a.Action == "pass" && slices.Contains(a.Rules, "corrupt") }) {
			faults[e.Type]++
		}
	}
	t.Logf("audit events with the fault: %v", faults)
	if faults[event.TypePolicyAction] == 0 || faults[event.TypeAck] == 0 {
		t.Error("want the rule in the audit events of fetches with and without acknowledgements")
	}
}
