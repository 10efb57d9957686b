package explain

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func expectState(t *testing.T, want, log string, args ...string) {
	t.Helper()
	r := clitest.RunWithStdin(log, append([]string{"explain", "-o", "json"}, args...)...)
	var got struct{ State, Cause string }
	if err := json.NewDecoder(strings.NewReader(r.Out)).Decode(&got); err != nil {
		t.Fatalf("parsing the JSON of explain: %v: %+v", err, r)
	}
	if state := strings.TrimSpace(got.State + " " + got.Cause); state != want {
		t.Errorf("with %q, the state is %q, want %q", args, state, want)
	}
}

func TestRecordOfATopicThatIsGone(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	brokers := cluster.ListenAddrs()[0]
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 0, 1).Lapse(2, "session_closed")
	id := codec.UUID(cluster.TopicInfo("orders").TopicID).String()
	ofLiveTopic := strings.ReplaceAll(l.String(), logtest.TopicID("orders"), id)

	expectState(t, "lapsed", ofLiveTopic, "--upstream", brokers, "orders/0/0")
	expectState(t, "lapsed", ofLiveTopic, "--upstream", brokers, "--", id+"/0/0")
	expectState(t, "unknown topic_gone", l.String(), "--upstream", brokers, "orders/0/0") // the name has a new id
	deleted := strings.ReplaceAll(l.String(), `"topic":"orders"`, `"topic":"deleted"`)
	expectState(t, "unknown topic_gone", deleted, "--upstream", brokers, "deleted/0/0")
}

func TestFetchThatMayHaveTakenTheLastDelivery(t *testing.T) {
	for _, unanswered := range []func(m *logtest.Consumer){
		func(m *logtest.Consumer) { m.Unanswered(5, 6, 1) },
		func(m *logtest.Consumer) { m.Deliver(4, 7, 7, 1).Ack(5, "accept", logtest.NoAnswer) },
	} {
		m := new(logtest.Log).Member("pod-a")
		releases(&m, logtest.Limit-1)
		unanswered(&m)
		log := strings.ReplaceAll(m.String(), `"carrier":"share_acknowledge"`, `"carrier":"share_fetch"`)
		expectState(t, "unknown unanswered_fetch", log, "orders/0/0")
	}
}
