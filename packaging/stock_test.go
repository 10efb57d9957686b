//go:build dist

package packaging

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var booted *kafka.Cluster

// cluster is one real broker for all tests.
var cluster = sync.OnceValues(func() (c *kafka.Cluster, err error) {
	booted, err = kafka.Boot(context.Background(), kafka.Options{Version: "4.4.0", Nodes: 1})
	return booted, err
})

func TestMain(m *testing.M) {
	m.Run()
	if booted != nil {
		_ = booted.Close()
	}
}

// tryStockPlugins runs a program with the manual's configuration of the three stock plugins, and looks for the work of each.
func tryStockPlugins(t *testing.T, program string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := cluster() // before the time limit: the start of a broker has its own
	must(err)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testkit.Patience)
	defer cancel()
	name := filepath.Base(t.Name()) // of the topic and of the group
	_, err = c.CreateTopic(ctx, name, 1)
	must(err)
	must(c.ShareGroup(ctx, name, map[string]string{"share.auto.offset.reset": "earliest"}))
	must(c.Client().ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte("a bad order")}).FirstErr())

	_, section, _ := strings.Cut(run(t, "..", "cat", "docs/reference/policies.md"), "### Stock plugins")
	_, settings, _ := strings.Cut(section, "```yaml\n")
	settings, _, _ = strings.Cut(settings, "```")
	settings = strings.Replace(settings, "localhost:9092", c.Bootstrap(), 1)
	// On a busy machine, the plugin can miss the default of 2 s, and the client would get the usual addresses.
	settings = strings.Replace(settings, "plugin: {stock: endpoints}", "plugin: {stock: endpoints}\n    timeout: 5s", 1)
	dir := t.TempDir()
	file := filepath.Join(dir, "ackproxy.yaml")
	must(os.WriteFile(file, []byte(settings), 0o600))
	t.Chdir(dir)
	g, err := gateway.Start(ctx, gateway.Options{Program: program, Upstream: c.Bootstrap(), Brokers: 1, Dir: dir, Args: []string{"-c", file},
		Env: []string{"TMPDIR=/none"}}) // the image has no directory for temporary files
	must(err)
	defer func() {
		if err := g.Stop(); err != nil || t.Failed() {
			t.Error(err, g.Logs(40))
		}
	}()

	member, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.ShareGroup(name), kgo.ConsumeTopics(name))
	must(err)
	defer member.Close()
	fetches := member.PollRecords(ctx, 1)
	must(fetches.Err())
	fetches.Records()[0].Ack(kgo.AckReject)
	must(member.FlushAcks(ctx))

	testkit.Eventually(t, "the dead letter", func() bool {
		return strings.Contains(run(t, dir, program, "dlq", "inspect", "-c", file, "--filter", "group="+name), "client_reject")
	})
	testkit.Eventually(t, "the Reject in the plugin's audit log", func() bool {
		log, _ := os.ReadFile(filepath.Join(dir, "copy.jsonl"))
		return strings.Contains(string(log), `"reject"`) && strings.Contains(string(log), fmt.Sprintf("%q", name))
	})
	edge, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.ClientID("edge-1"))
	must(err)
	defer edge.Close()
	answer, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, edge.SeedBrokers()[0]) // the client dials only its seed
	must(err)
	if host := answer.Brokers[0].Host; host != "edge.example.com" {
		t.Errorf("the client edge-1 is sent to %s", host)
	}
}
