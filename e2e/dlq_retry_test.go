package e2e

import (
	"crypto/rand"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestRoundsFinishAJobAndGiveUpAnother(t *testing.T) {
	c := sharedCluster(t, kafka.Options{Version: kafka.Versions[0], Nodes: 1})
	dlqCases(t, c, map[string]func(*dlqFixture){
		"source": func(f *dlqFixture) { f.playRounds("source") },
		"topic":  func(f *dlqFixture) { f.playRounds("retry.{topic}", "retry."+f.topic) },
	})
}

func (f *dlqFixture) playRounds(to string, retryTopics ...string) {
	const rounds, attempts = 2, 2
	// The schedulers of other cases must not take these dead letters.
	f.start(fmt.Sprintf(`topic: %s, allowed_prefix: %[1]s, retry: {to: "%s", rounds: %d, backoff: 1s}`, f.dlq, to, rounds))
	name := group(f.T, f.cluster, "worker",
		keyValues([]string{"share.record.lock.duration.ms=60000", fmt.Sprint("share.delivery.count.limit=", attempts)}))
	f.create("barrier-" + rand.Text())

	member, err := kgo.NewClient(kgo.SeedBrokers(f.proxy.Bootstrap()), kgo.ShareGroup(name),
		kgo.ConsumeTopics(append(retryTopics, f.topic)...), kgo.FetchMaxWait(200*time.Millisecond))
	f.must(err)
	defer member.Close()
	f.produce(kgo.KeyStringRecord("late", ""), kgo.KeyStringRecord("never", ""), kgo.KeyStringRecord("invalid", ""))

	runs := map[string]int{}
	want := map[string]int{"late": attempts + 1, "never": attempts * (rounds + 1), "invalid": 1}
	for !maps.Equal(runs, want) {
		for _, record := range member.PollFetches(f.ctx).Records() {
			job := string(record.Key)
			runs[job]++
			switch {
			case job == "invalid":
				record.Ack(kgo.AckReject)
			case job == "late" && runs[job] > attempts:
				record.Ack(kgo.AckAccept)
			default:
				record.Ack(kgo.AckRelease)
			}
		}
		if err := member.FlushAcks(f.ctx); err != nil || f.ctx.Err() != nil {
			f.Fatalf("got the runs %v and %v, want %v\n%s", runs, err, want, f.proxy.Logs(30))
		}
	}

	f.read(f.dlq, 2)
	testkit.Within(f.T, time.Minute, "the end of all rounds", func() bool {
		return f.command("dlq inspect --letters -o json --filter state=scheduled -c "+f.config+" --topic "+f.dlq, 0) == ""
	})
	f.command("dlq inspect -o json --filter state=open -c "+f.config+" --topic "+f.dlq, 0,
		`"it has had all its rounds"`, `"max_rounds":2`, `"retry.after does not have reject"`)
}
