package tail

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// auditTopic stores lines in the topic audit, in their order, and returns the flag that reads it.
func auditTopic(t *testing.T, broker string, lines ...string) string {
	producer := audittopic.Producer{
		Topics:  audittopic.Topics{Name: "audit", Partitions: 1},
		Options: []kgo.Opt{kgo.SeedBrokers(broker)},
		Stream:  "a/0a1b2c3d",
		OnError: func(err error) { t.Log(err) },
	}
	defer producer.Close()

	if err := producer.Send(t.Context(), []byte(strings.Join(lines, ""))); err != nil {
		t.Fatal(err)
	}
	if err := producer.Heartbeat(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	return "--from=kafka://" + broker + "/audit"
}

// A line without the name of its topic matches by its id, wherever the line with the name is, and whatever the other
// filters say about that line.
func TestTopicOfUnnamedLines(t *testing.T) {
	p := &logtest.Proxy{Name: "a", Now: time.Now().Add(-time.Hour)}
	offset := int64(0)
	line := func(group, topic string, named bool) string {
		p.Group, p.Topic, p.Unnamed = group, topic, !named
		offset++
		return string(p.Acquire(nil, offset, offset, 1))
	}

	early, foreign := line("billing", "orders", false), line("billing", "refunds", false)
	named, foreignNamed := line("reports", "orders", true), line("billing", "refunds", true)
	log := []string{early, foreign, named, foreignNamed}
	for range 1000 { // more than a search of the audit topic reads in its first step
		log = append(log, line("billing", "refunds", true))
	}

	late := line("billing", "orders", false)
	ordersID := p.TopicID()
	neverNamed := line("billing", "invoices", false)

	log = append(log, late, neverNamed)

	text := strings.Join(log, "")
	for _, input := range []string{"-", clitest.ConfigFile(t, text), auditTopic(t, clitest.Cluster(t), log...)} {
		cases := map[string][]string{
			"--topic orders":                 {early, named, late},
			"--topic orders --since 2h":      {early, named, late},
			"--topic orders --group billing": {early, late},
			"--topic " + ordersID:            {early, named, late},
		}

		if input != "-" {
			cases["--topic orders -n 1"] = []string{late}
		}

		for args, want := range cases {
			r := clitest.RunWithStdin(text,
				append([]string{"tail", input}, strings.Fields("-o json --until 1m "+args)...)...)
			if r.Status != 0 || r.Out != strings.Join(want, "") {
				t.Errorf("%s %s: status %d, %d lines, want %d: %s",
					input, args, r.Status, strings.Count(r.Out, "\n"), len(want), r.Err)
			}

			warnings := 1
			if strings.Contains(args, ordersID) {
				warnings = 0
			}
			if strings.Count(r.Err, "("+p.TopicID()+")") != warnings {
				t.Errorf("%s %s: want %d warnings about the topic that no line names: %s", input, args, warnings, r.Err)
			}
		}
	}

	if r := clitest.RunWithStdin(text, "tail", "--topic", "orders"); strings.Count(r.Out, "orders/0") != 3 {
		t.Errorf("the text does not have the name:\n%s", r.Out)
	}
}

// If no line has the name, the cluster of the audit topic may know it.
func TestTopicIDFromTheCluster(t *testing.T) {
	broker := clitest.Cluster(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	created, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "shipments")
	if err != nil {
		t.Fatal(err)
	}

	p := &logtest.Proxy{Name: "a", Group: "billing", Topic: "shipments", Unnamed: true, Now: time.Now().Add(-time.Hour)}
	line := strings.Replace(string(p.Acquire(nil, 1, 1, 1)), p.TopicID(), codec.UUID(created.ID).String(), 1)
	args := []string{"tail", auditTopic(t, broker, line), "-o", "json", "--until", "1m", "--topic"}
	for topic, want := range map[string]string{"shipments": line, "another": ""} {
		if r := clitest.RunWithStdin("", slices.Concat(args, []string{topic})...); r.Status != 0 || r.Out != want {
			t.Errorf("%s: got %+v, want %q", topic, r, want)
		}
	}
}
